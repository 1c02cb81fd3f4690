/* SPDX-License-Identifier: Apache-2.0 */
/* X509-SVID validation (section 5 of the SPIFFE X509-SVID standard) for every client that authenticates a server. Host
 * names play no part. The API server checks its clients in api/auth/auth_tls.c, with the same leaf rules but with
 * cached roots and the cluster's clock. */
#include "ca/svid.h"

#include "base/reason.h"
#include "base/span_text.h"
#include "ca/chain.h"
#include "ca/leaf.h"
#include "proto/pb.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <string.h>

OWNABLE(X509, X509_free)

/* No other root can be part of a chain. */
static bool is_named_by(const X509 *root, const X509 *leaf, STACK_OF(X509) * chain)
{
	const X509_NAME *name = X509_get_subject_name(root);

	for (int i = 0; i < sk_X509_num(chain); i++)
		if (X509_NAME_cmp(name, X509_get_issuer_name(sk_X509_value(chain, i))) == 0)
			return true;
	return X509_NAME_cmp(name, X509_get_issuer_name(leaf)) == 0 ||
	       X509_NAME_cmp(name, X509_get_subject_name(leaf)) == 0;
}

/* Returns a reference, or NULL. The last root is kept, because a series of SVIDs usually has the same one. */
static X509 *root_with_key(struct span der)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static struct buf last_der;
	static X509 *last;
	X509 *root;

	pthread_mutex_lock(&lock);
	if (!span_equal(der, buf_span(&last_der))) {
		last_der.len = 0;
		buf_append(&last_der, der.data, der.len);
		X509_free(last);
		last = d2i_X509(NULL, &der.data, (long)der.len);
		if (last != NULL)
			X509_check_purpose(last, -1, 0); /* reads the extensions before threads share it */
	}
	root = last != NULL && X509_up_ref(last) == 1 ? last : NULL;
	pthread_mutex_unlock(&lock);
	return root;
}

/* An authority that an operator has stored may hold several certificates, or none. Building a root's key is the
 * expensive step, so it is done only for candidates. */
static void add_roots(struct certs *roots, struct span der, const X509 *leaf, STACK_OF(X509) * chain)
{
	for (;;) {
		struct span from = der;
		OWN(X509) keyless = cert_decode_keyless(&der);
		X509 *root;

		if (keyless == NULL)
			break;
		from.len -= der.len;
		if (is_named_by(keyless, leaf, chain) && (root = root_with_key(from)) != NULL)
			certs_add(roots, root);
	}
	ERR_clear_error();
}

static enum code verify_chain(const struct svid_trust *trust, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	const Pb__Bundle *bundle = trust->bundle;
	OWN_CERTS roots = { 0 };

	for (size_t i = 0; bundle != NULL && i < bundle->n_x509_authorities; i++)
		add_roots(&roots, pb_span(bundle->x509_authorities[i]->asn1), leaf, chain);
	for (size_t i = 0; i < trust->n_roots; i++)
		add_roots(&roots, trust->roots[i], leaf, chain);
	if (chain_verify_presented(leaf, chain, &roots, err) == CODE_OK)
		return CODE_OK;
	err_reason(err, REASON_UNVERIFIED);
	return err_wrap(err, CODE_PERMISSION_DENIED, "x509svid: could not verify leaf certificate");
}

enum code svid_verify(const struct svid_trust *trust, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *hint = trust->id_hint;
	struct spiffe_id id;

	if (leaf_id(leaf, arena, &id, err) != CODE_OK) {
		err_reason(err, REASON_OTHER_SERVER);
		return err_wrap(err, CODE_PERMISSION_DENIED, "x509svid: could not get leaf SPIFFE ID");
	}
	if (leaf_check(leaf, err) != CODE_OK)
		return err_wrap(err, CODE_PERMISSION_DENIED, "x509svid");
	if (trust->id != NULL && strcmp(id.text, trust->id) != 0)
		return err_set(err, CODE_PERMISSION_DENIED, "unexpected ID \"%s\"%s%s", id.text,
			       hint != NULL ? ": " : "", hint != NULL ? hint : "");
	return trust->insecure ? CODE_OK : verify_chain(trust, leaf, chain, err);
}
