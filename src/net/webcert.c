/* SPDX-License-Identifier: Apache-2.0 */
/* Both files are looked at before they are read, so what changes meanwhile is seen the next time; a pair that is half
 * new does not fit together and is tried again the next time too. */
#include "net/webcert.h"

#include "base/arena.h"
#include "base/host_name.h"
#include "base/job.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/own.h"
#include "ca/key.h"
#include "net/tls.h"

#include <ctype.h>
#include <errno.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum { CHAIN_MAX = 16 };

struct seen { /* of a file */
	struct timespec changed;
	off_t size;
	ino_t inode;
};

struct webcert {
	const char *of, *host;
	char *cert_path, *key_path;
	struct seen cert_seen, key_seen;
	struct identity *identity;
};

static enum code look(const char *path, struct seen *out, struct err *err)
{
	struct stat at;

	if (stat(path, &at) != 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "stat", path);
	memset(out, 0, sizeof *out);
	out->changed = at.st_mtim;
	out->size = at.st_size;
	out->inode = at.st_ino;
	return CODE_OK;
}

enum code webcert_identity_of(const struct certs *certs, const char *certs_name, EVP_PKEY *key, const char *key_name,
			      struct identity **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span chain[CHAIN_MAX];

	if (certs->n == 0 || certs->n > CHAIN_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s contains %zu certificates; expected a leaf certificate and at most %d intermediates",
			       certs_name, certs->n, CHAIN_MAX - 1);
	for (size_t i = 0; i < certs->n; i++)
		chain[i] = cert_der(certs->list[i], arena);
	if (identity_new(key, chain, certs->n, out, err) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the private key in %s does not match the first certificate in %s", key_name,
			       certs_name);
	return CODE_OK;
}

/* What a worker thread reads, while the loop keeps using the present identity. */
struct reading {
	const char *cert_path, *key_path;
	const struct webcert *known; /* NULL: read the files in any case */
	struct seen cert, key;
	struct identity *identity; /* NULL: the files are unchanged */
};

static enum code check_fitness(X509 *leaf, const char *host, struct err *err)
{
	char name[HOST_NAME_MAX_BYTES];

	if ((X509_get_extended_key_usage(leaf) & (XKU_SSL_SERVER | XKU_ANYEKU)) == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "its extended key usage lacks serverAuth, so clients reject it");
	if (X509_get_ext_by_NID(leaf, NID_subject_alt_name, -1) < 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "it has no subject alternative name, so clients reject it");
	if (host != NULL && X509_check_ip_asc(leaf, host_canonical(host, name), 0) != 1 &&
	    X509_check_host(leaf, name, 0, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, NULL) != 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "it lacks the name %s, which clients use", name);
	return CODE_OK;
}

static enum code read_pair(struct reading *r, struct err *err)
{
	OWN(EVP_PKEY) key = NULL;
	OWN_CERTS certs = { 0 };
	OWN_BUF subject = { 0 };
	struct err why = { 0 };

	TRY(key_load_pem(r->key_path, &key, err));
	TRY(certs_load(r->cert_path, &certs, err));
	TRY(webcert_identity_of(&certs, r->cert_path, key, r->key_path, &r->identity, err));
	if (r->known == NULL)
		return CODE_OK;
	certs_report(&certs, CERTS_CHAIN, PROBLEM_CERTIFICATE, r->cert_path);
	buf_printf(&subject, "of the %s", r->known->of);
	job_report(PROBLEM_CERTIFICATE, buf_text(&subject), check_fitness(certs.list[0], r->known->host, &why),
		   why.text);
	return CODE_OK;
}

static enum code read_if_changed(void *ctx, struct err *err)
{
	struct reading *r = ctx;

	if (r->known != NULL) {
		TRY(look(r->cert_path, &r->cert, err));
		TRY(look(r->key_path, &r->key, err));
		if (r->known->identity != NULL && memcmp(&r->cert, &r->known->cert_seen, sizeof r->cert) == 0 &&
		    memcmp(&r->key, &r->known->key_seen, sizeof r->key) == 0)
			return CODE_OK;
	}
	return read_pair(r, err);
}

enum code webcert_read(const char *cert_path, const char *key_path, struct identity **out, struct err *err)
{
	struct reading r = { .cert_path = cert_path, .key_path = key_path };

	TRY(offload_call(read_if_changed, &r, err));
	*out = r.identity;
	return CODE_OK;
}

enum code webcert_sync(struct webcert *w, struct err *err)
{
	struct reading r = { .cert_path = w->cert_path, .key_path = w->key_path, .known = w };
	OWN_BUF text = { 0 };

	TRY(offload_call(read_if_changed, &r, err));
	if (r.identity == NULL)
		return CODE_OK;
	if (w->identity != NULL) {
		buf_printf(&text, "%c%s certificate reloaded", toupper((unsigned char)w->of[0]), w->of + 1);
		log_info(buf_text(&text), KV("path", w->cert_path), KV("subsystem_name", "endpoints"));
	}
	identity_unref(w->identity);
	w->identity = r.identity;
	w->cert_seen = r.cert;
	w->key_seen = r.key;
	return CODE_OK;
}

enum code webcert_open(const char *of, const char *host, const char *cert_path, const char *key_path,
		       struct webcert **out, struct err *err)
{
	struct webcert *w = xcalloc(1, sizeof *w);

	*out = w;
	w->of = of;
	w->host = host;
	w->cert_path = xstrdup(cert_path);
	w->key_path = xstrdup(key_path);
	if (webcert_sync(w, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to load the %s's serving certificate", of);
	return CODE_OK;
}

void webcert_free(struct webcert *w)
{
	if (w == NULL)
		return;
	identity_unref(w->identity);
	free(w->cert_path);
	free(w->key_path);
	free(w);
}

struct identity *webcert_identity(struct webcert *w)
{
	return w->identity != NULL ? identity_ref(w->identity) : NULL;
}
