/* SPDX-License-Identifier: Apache-2.0 */
/* Chains are searched depth first, from the leaf up: whose subject is the issuer that I name, and whose key made my
 * signature? Each complete one is then handed to OpenSSL alone, with its anchor as the only trusted certificate, for
 * everything else (validity, basic constraints, key usage, path lengths, name constraints, critical extensions).
 * OpenSSL by itself would stop at the first chain; SPIRE makes selectors of all. */

#include "ca/chain.h"

#include "base/clock.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/job.h"
#include "base/limits.h"
#include "base/text_file.h"
#include "ca/crypto.h"
#include "ca/pem_file.h"

#include <openssl/objects.h>
#include <openssl/x509_vfy.h>
#include <openssl/x509v3.h>

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
	DEPTH_MAX = 16,
	SIGNATURES_MAX = 100,
};

OWNABLE(X509, X509_free)
OWNABLE(X509_STORE_CTX, X509_STORE_CTX_free)

/* ---- sets of certificates ---- */

void certs_done(struct certs *certs)
{
	for (size_t i = 0; i < certs->n; i++)
		X509_free(certs->list[i]);
	free(certs->list);
	*certs = (struct certs){ 0 };
}

void certs_add(struct certs *certs, X509 *cert)
{
	certs->list = xrealloc(certs->list, (certs->n + 1) * sizeof(X509 *));
	certs->list[certs->n++] = cert;
}

static bool certs_have(const struct certs *certs, const X509 *cert)
{
	for (size_t i = 0; i < certs->n; i++)
		if (X509_cmp(certs->list[i], cert) == 0)
			return true;
	return false;
}

enum code certs_parse(const struct span *ders, size_t n, struct certs *out, struct err *err)
{
	for (size_t i = 0; i < n; i++) {
		X509 *cert;

		TRY(cert_parse(ders[i], &cert, err));
		certs_add(out, cert);
	}
	return CODE_OK;
}

/* Keys and their parameters are ordinary in a certificate file. */
static bool belongs_to_key(const struct pem_block *block)
{
	return pem_is_private_key(block) || strstr(block->type, "PARAMETERS") != NULL;
}

static enum code read_blocks(struct pem_file *file, struct certs *out, struct err *err)
{
	for (size_t i = 0; i < file->n; i++) {
		const struct pem_block *block = &file->blocks[i];
		struct err why = { 0 };
		X509 *cert;

		if (!pem_is_cert(block))
			continue;
		if (cert_parse(block->der, &cert, &why) == CODE_OK)
			certs_add(out, cert);
		else if (block->irregular) /* SPIRE does not see this block, and starts */
			pem_skip(&file->skipped, block->line, true, "%s", why.text);
		else
			return err_set(err, why.code, "%s, line %zu: unable to parse certificate in block %zu: %s",
				       file->name, block->line, i, why.text);
	}
	return CODE_OK;
}

enum code certs_read(struct span pem, const char *name, struct certs *out, struct err *err)
{
	OWN_PEM_FILE file = { 0 };
	size_t before = out->n;

	TRY(pem_file_parse(pem, name, &file, err));
	TRY(read_blocks(&file, out, err));
	if (out->n == before)
		return err_set(err, CODE_INVALID_ARGUMENT, "no certificates found in file (%s)",
			       pem_file_explain(&file));
	for (size_t i = 0; i < file.n; i++)
		if (!pem_is_cert(&file.blocks[i]) && !belongs_to_key(&file.blocks[i]))
			pem_skip(&file.skipped, file.blocks[i].line, false, "a block of type %s is not a certificate",
				 file.blocks[i].type);
	pem_file_warn(&file, out->n - before);
	return CODE_OK;
}

enum code certs_load_within(const char *path, size_t max_bytes, struct certs *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err why = { 0 };
	struct span text;
	enum code rc;

	if (text_file_read(path, max_bytes, arena, &text, &why) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", why.text);
	rc = certs_read(text, path, out, err);
	OPENSSL_cleanse((void *)text.data, text.len); /* the file may also hold the private key */
	return rc;
}

enum code certs_load(const char *path, struct certs *out, struct err *err)
{
	return certs_load_within(path, LIMIT_INPUT, out, err);
}

/* ---- the search ---- */

struct search {
	const struct certs *intermediates, *roots;
	int64_t now_s;
	struct certs *issuers;
	int signatures;
	bool handles_critical; /* see chain_verify_leaf */
	bool found;
	struct err *err; /* why the last complete chain did not hold */
	bool told;
	const char *hint; /* why the first candidate with the right name was none; with the candidate */
	X509 *hinted;
	X509 *path[DEPTH_MAX];  /* the leaf and those above it */
	size_t next[DEPTH_MAX]; /* which candidate to try as its issuer: roots first, then intermediates */
};

static enum code check_validity(const X509 *cert, int64_t now_s, struct err *err)
{
	int64_t not_before_s = cert_time(X509_get0_notBefore(cert)), not_after_s = cert_time(X509_get0_notAfter(cert));
	char now[GO_TIME_MAX], limit[GO_TIME_MAX];

	if (now_s >= not_before_s && now_s <= not_after_s)
		return CODE_OK;
	return err_set(err, CODE_PERMISSION_DENIED,
		       "x509: certificate has expired or is not yet valid: current time %s is %s %s",
		       go_time_rfc3339(now_s, now), now_s < not_before_s ? "before" : "after",
		       go_time_rfc3339(now_s < not_before_s ? not_before_s : not_after_s, limit));
}

static void tell(struct search *search, X509_STORE_CTX *ctx)
{
	int error = X509_STORE_CTX_get_error(ctx);
	X509 *cert = X509_STORE_CTX_get_current_cert(ctx);

	search->told = true;
	if (error == X509_V_ERR_PATH_LENGTH_EXCEEDED)
		err_set(search->err, CODE_PERMISSION_DENIED, "x509: too many intermediates for path length constraint");
	else if (cert == NULL || check_validity(cert, search->now_s, search->err) == CODE_OK)
		err_set(search->err, CODE_PERMISSION_DENIED, "x509: %s", X509_verify_cert_error_string(error));
}

static int accept_critical_in_leaf(int good, X509_STORE_CTX *ctx)
{
	return good || (X509_STORE_CTX_get_error(ctx) == X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION &&
			X509_STORE_CTX_get_error_depth(ctx) == 0);
}

/* path[0 .. depth] and `anchor` (NULL: path[depth] is the anchor itself), by OpenSSL. */
static bool holds(struct search *search, size_t depth, X509 *anchor)
{
	OWN(X509_STORE_CTX) ctx = X509_STORE_CTX_new();
	STACK_OF(X509) *trusted = sk_X509_new_null(), *untrusted = sk_X509_new_null();
	X509_VERIFY_PARAM *param;
	bool good = false;

	for (size_t i = 1; i <= depth; i++)
		sk_X509_push(untrusted, search->path[i]);
	sk_X509_push(trusted, anchor == NULL ? search->path[depth] : anchor);
	if (X509_STORE_CTX_init(ctx, NULL, search->path[0], untrusted) == 1) {
		X509_STORE_CTX_set0_trusted_stack(ctx, trusted);
		param = X509_STORE_CTX_get0_param(ctx);
		X509_VERIFY_PARAM_set_time(param, (time_t)search->now_s);
		X509_VERIFY_PARAM_set_flags(param, X509_V_FLAG_PARTIAL_CHAIN);
		X509_VERIFY_PARAM_set_depth(param, DEPTH_MAX);
		if (search->handles_critical)
			X509_STORE_CTX_set_verify_cb(ctx, accept_critical_in_leaf);
		good = X509_verify_cert(ctx) == 1;
		if (!good)
			tell(search, ctx);
	}
	err_crypto(NULL, CODE_PERMISSION_DENIED, "drain");
	sk_X509_free(trusted);
	sk_X509_free(untrusted);
	return good;
}

static void keep(struct search *search, X509 *cert)
{
	if (certs_have(search->issuers, cert))
		return;
	X509_up_ref(cert);
	certs_add(search->issuers, cert);
}

/* The same subject and key are the same issuer: going through it again leads nowhere new. */
static bool in_path(const struct search *search, size_t depth, const X509 *cert)
{
	for (size_t i = 0; i <= depth; i++)
		if (X509_cmp(search->path[i], cert) == 0 ||
		    (X509_NAME_cmp(X509_get_subject_name(search->path[i]), X509_get_subject_name(cert)) == 0 &&
		     EVP_PKEY_eq(X509_get0_pubkey(search->path[i]), X509_get0_pubkey(cert)) == 1))
			return true;
	return false;
}

/* NULL: the digest of its signature is strong enough. */
static const char *weak_signature(const X509 *cert)
{
	int digest = NID_undef, key = NID_undef;

	if (OBJ_find_sigid_algs(X509_get_signature_nid(cert), &digest, &key) != 1)
		return NULL; /* no digest of its own, as Ed25519 */
	if (digest == NID_sha1)
		return key == NID_X9_62_id_ecPublicKey ? "x509: cannot verify signature: insecure algorithm ECDSA-SHA1"
						       : "x509: cannot verify signature: insecure algorithm SHA1-RSA";
	if (digest == NID_md5 || digest == NID_md5_sha1 || digest == NID_md4 || digest == NID_md2)
		return "x509: cannot verify signature: insecure algorithm MD5-RSA";
	return NULL;
}

static const char *bad_signature(X509 *issuer)
{
	switch (EVP_PKEY_get_base_id(X509_get0_pubkey(issuer))) {
	case EVP_PKEY_RSA:
		return "crypto/rsa: verification error";
	case EVP_PKEY_ED25519:
		return "x509: Ed25519 verification failure";
	default:
		return "x509: ECDSA verification failure";
	}
}

/* Why `issuer`, whose name is right, did not sign `cert`; NULL: it did. A version 3 issuer has to say that it is a CA:
 * OpenSSL would let some pass that do not. */
static const char *why_not(X509 *cert, X509 *issuer)
{
	uint32_t flags = X509_get_extension_flags(issuer);
	const char *weak = weak_signature(cert);
	bool good;

	if ((X509_get_version(issuer) == X509_VERSION_3 && !(flags & EXFLAG_CA)) ||
	    ((flags & EXFLAG_KUSAGE) && !(X509_get_key_usage(issuer) & KU_KEY_CERT_SIGN)))
		return "x509: invalid signature: parent certificate cannot sign this kind of certificate";
	if (weak != NULL)
		return weak;
	if (X509_get0_pubkey(issuer) == NULL)
		return "x509: cannot verify signature: algorithm unimplemented";
	good = X509_verify(cert, X509_get0_pubkey(issuer)) == 1;
	err_crypto(NULL, CODE_PERMISSION_DENIED, "drain");
	return good ? NULL : bad_signature(issuer);
}

static bool issued(struct search *search, X509 *cert, X509 *issuer)
{
	const char *why;

	if (X509_NAME_cmp(X509_get_issuer_name(cert), X509_get_subject_name(issuer)) != 0 ||
	    search->signatures++ >= SIGNATURES_MAX)
		return false;
	why = why_not(cert, issuer);
	if (why != NULL && search->hint == NULL) {
		search->hint = why;
		search->hinted = issuer;
	}
	return why == NULL;
}

static void try_root(struct search *search, size_t depth, X509 *root)
{
	if (in_path(search, depth, root) || !issued(search, search->path[depth], root) || !holds(search, depth, root))
		return;
	search->found = true;
	for (size_t i = 1; i <= depth; i++)
		keep(search, search->path[i]);
	keep(search, root);
}

static void search_all(struct search *search)
{
	size_t depth = 0;

	for (;;) {
		size_t candidate = search->next[depth]++;

		if (candidate < search->roots->n) {
			try_root(search, depth, search->roots->list[candidate]);
		} else if (candidate < search->roots->n + search->intermediates->n) {
			X509 *issuer = search->intermediates->list[candidate - search->roots->n];

			if (depth + 1 < DEPTH_MAX && !in_path(search, depth, issuer) &&
			    issued(search, search->path[depth], issuer)) {
				search->path[++depth] = issuer;
				search->next[depth] = 0;
			}
		} else if (depth-- == 0) {
			return;
		}
	}
}

static enum code tell_unknown(struct search *search)
{
	static const char text[] = "x509: certificate signed by unknown authority";
	OWN_BUF quoted = { 0 };
	char name[256] = "";

	if (search->hinted == NULL)
		return err_set(search->err, CODE_PERMISSION_DENIED, "%s", text);
	if (!cert_subject_text(search->hinted, NID_commonName, name, sizeof name))
		cert_subject_text(search->hinted, NID_organizationName, name, sizeof name);
	go_quote(&quoted, name);
	return err_set(search->err, CODE_PERMISSION_DENIED,
		       "%s (possibly because of \"%s\" while trying to verify candidate authority certificate %s)",
		       text, search->hint, buf_text(&quoted));
}

enum code chain_verify(X509 *leaf, const struct certs *intermediates, const struct certs *roots, int64_t now_s,
		       struct certs *issuers, struct err *err)
{
	return chain_verify_leaf(leaf, false, intermediates, roots, now_s, issuers, err);
}

enum code chain_verify_leaf(X509 *leaf, bool handles_critical, const struct certs *intermediates,
			    const struct certs *roots, int64_t now_s, struct certs *issuers, struct err *err)
{
	struct search search = { .intermediates = intermediates,
				 .handles_critical = handles_critical,
				 .roots = roots,
				 .now_s = now_s,
				 .issuers = issuers,
				 .err = err,
				 .path = { leaf } };

	TRY(check_validity(leaf, now_s, err));
	if (certs_have(roots, leaf) && holds(&search, 0, NULL))
		return CODE_OK; /* trusted by itself: a chain of one */
	search_all(&search);
	if (search.found)
		return CODE_OK;
	return search.told ? CODE_PERMISSION_DENIED : tell_unknown(&search);
}

enum code chain_verify_presented(X509 *leaf, STACK_OF(X509) * chain, const struct certs *roots, struct err *err)
{
	OWN_CERTS intermediates = { 0 };
	OWN_CERTS issuers = { 0 };

	for (int i = 0; i < sk_X509_num(chain); i++)
		if (sk_X509_value(chain, i) != leaf && X509_up_ref(sk_X509_value(chain, i)) == 1)
			certs_add(&intermediates, sk_X509_value(chain, i));
	return chain_verify(leaf, &intermediates, roots, clock_wall_s(), &issuers, err);
}

struct certs_validity certs_validity(const struct certs *certs, enum certs_use use)
{
	struct certs_validity out = { 0 };

	for (size_t i = 0; i < certs->n; i++) {
		int64_t end_s = cert_time(X509_get0_notAfter(certs->list[i]));

		if (i == 0 || (use == CERTS_CHAIN ? end_s < out.until_s : end_s > out.until_s))
			out = (struct certs_validity){ cert_time(X509_get0_notBefore(certs->list[i])), end_s };
	}
	return out;
}

void certs_report(const struct certs *certs, enum certs_use use, enum problem_kind kind, const char *subject)
{
	const struct certs_validity validity = certs_validity(certs, use);

	if (certs->n > 0)
		job_valid(kind, subject, validity.from_s, validity.until_s);
}
