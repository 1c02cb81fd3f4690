/* SPDX-License-Identifier: Apache-2.0 */
/* A kubeconfig is read for each request, and parsing a key costs more than the request does. So the recent results are
 * cached by the digest of their input. */
#include "kube/kube_pem.h"

#include "base/job.h"
#include "base/log.h"
#include "base/secret.h"
#include "ca/chain.h"
#include "ca/crypto.h"
#include "ca/key.h"
#include "net/roots.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <pthread.h>
#include <string.h>

enum { CACHED = 256 };

struct result {
	uint8_t digests[2][EVP_MAX_MD_SIZE]; /* of the input: the certificates, and the key or zeros */
	struct buf certs, key;
	struct certs_validity validity;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct result cache[CACHED];
static size_t n_results; /* ever stored */

static struct span copy_span(struct span bytes, struct arena *arena)
{
	return bytes.len == 0 ? (struct span){ 0 }
			      : (struct span){ arena_memdup(arena, bytes.data, bytes.len), bytes.len };
}

struct fetch_tls kube_tls_copy(const struct fetch_tls *tls, struct arena *arena)
{
	return (struct fetch_tls){ .roots = copy_span(tls->roots, arena),
				   .cert = copy_span(tls->cert, arena),
				   .key = copy_span(tls->key, arena),
				   .dial = tls->dial != NULL ? arena_strdup(arena, tls->dial) : NULL };
}

/* Appends `cert`, or else `key`. */
static void write_pem(X509 *cert, EVP_PKEY *key, struct buf *out)
{
	BIO *bio = BIO_new(BIO_s_mem());
	char *data;
	long len;

	if (bio == NULL || (cert != NULL ? PEM_write_bio_X509(bio, cert)
					 : PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL)) != 1)
		out_of_memory(0);
	len = BIO_get_mem_data(bio, &data);
	buf_append(out, data, (size_t)len);
	BIO_free(bio);
}

static enum code convert_key(const struct kube_pem *pem, X509 *leaf, struct buf *out, struct err *err)
{
	EVP_PKEY *key;
	bool matches;

	TRY(key_parse_pem(pem->text, pem->name, &key, err));
	matches = X509_check_private_key(leaf, key) == 1;
	ERR_clear_error();
	if (matches)
		write_pem(NULL, key, out);
	EVP_PKEY_free(key);
	if (!matches)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the private key in \"%s\" does not match the client certificate", pem->name);
	return CODE_OK;
}

/* As in client-go, an invalid certificate does not spoil the other CAs. `err` says what is invalid. */
static enum code keep_valid_roots(const struct kube_pem *pem, struct result *out, struct err *err)
{
	X509_STORE *store = roots_read(pem->text);
	int n = roots_count(store);

	X509_STORE_free(store);
	if (n <= 0)
		return CODE_INVALID_ARGUMENT;
	log_warn("Skipped invalid certificates in the CA of a kubeconfig", KV("error", err->text));
	buf_append(&out->certs, pem->text.data, pem->text.len);
	return CODE_OK;
}

static enum code convert(const struct kube_pem *pem, const struct kube_pem *key, struct result *out, struct err *err)
{
	OWN_CERTS certs = { 0 };

	if (certs_read(pem->text, pem->name, &certs, err) != CODE_OK)
		return key == NULL ? keep_valid_roots(pem, out, err)
				   : err_wrap(err, CODE_INVALID_ARGUMENT, "client certificate");
	if (key != NULL)
		TRY(convert_key(key, certs.list[0], &out->key, err));
	for (size_t i = 0; i < certs.n; i++)
		write_pem(certs.list[i], NULL, &out->certs);
	out->validity = certs_validity(&certs, key != NULL ? CERTS_CHAIN : CERTS_ROOTS);
	return CODE_OK;
}

static bool find_cached(struct result *wanted, struct arena *arena, struct span *certs, struct span *key)
{
	bool found = false;

	pthread_mutex_lock(&lock);
	for (size_t i = 0; !found && i < n_results && i < CACHED; i++) {
		found = memcmp(cache[i].digests, wanted->digests, sizeof wanted->digests) == 0;
		if (found) {
			wanted->validity = cache[i].validity;
			*certs = copy_span(buf_span(&cache[i].certs), arena);
			*key = copy_span(buf_span(&cache[i].key), arena);
		}
	}
	pthread_mutex_unlock(&lock);
	return found;
}

/* Takes over the buffers of `result`. */
static void store(const struct result *result)
{
	struct result *oldest;

	pthread_mutex_lock(&lock);
	oldest = &cache[n_results++ % CACHED];
	buf_done(&oldest->certs);
	secret_done(&oldest->key);
	*oldest = *result;
	pthread_mutex_unlock(&lock);
}

static enum code read_cached(const struct kube_pem *certs, const struct kube_pem *key, struct arena *arena,
			     struct span *certs_out, struct span *key_out, struct err *err)
{
	struct result result = { 0 };

	digest_of(DIGEST_SHA256, certs->text.data, certs->text.len, result.digests[0]);
	if (key != NULL)
		digest_of(DIGEST_SHA256, key->text.data, key->text.len, result.digests[1]);
	if (!find_cached(&result, arena, certs_out, key_out)) {
		TRY(convert(certs, key, &result, err));
		*certs_out = copy_span(buf_span(&result.certs), arena);
		*key_out = copy_span(buf_span(&result.key), arena);
		store(&result);
	}
	if (certs->subject != NULL && result.validity.until_s != 0)
		job_valid(PROBLEM_CERTIFICATE, certs->subject, result.validity.from_s, result.validity.until_s);
	return CODE_OK;
}

enum code kube_pem_roots(const struct kube_pem *roots, struct arena *arena, struct fetch_tls *out, struct err *err)
{
	return read_cached(roots, NULL, arena, &out->roots, &(struct span){ 0 }, err);
}

enum code kube_pem_pair(const struct kube_pem *cert, const struct kube_pem *key, struct arena *arena,
			struct fetch_tls *out, struct err *err)
{
	return read_cached(cert, key, arena, &out->cert, &out->key, err);
}
