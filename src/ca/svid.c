/* SPDX-License-Identifier: Apache-2.0 */
/* X509-SVID validation (section 5 of the SPIFFE X509-SVID standard) for every client that authenticates a server. Host
 * names play no part. The API server checks its clients in api/auth/auth_tls.c, with the same leaf rules but with
 * cached roots and the cluster's clock. */
#include "ca/svid.h"

#include "base/reason.h"
#include "ca/chain.h"
#include "ca/leaf.h"

#include <openssl/err.h>
#include <string.h>

/* An authority that an operator has stored may hold several certificates, or none. */
static void add_roots(struct certs *roots, const uint8_t *der, size_t len)
{
	const uint8_t *at = der;
	X509 *root;

	while (len > 0 && at < der + len && (root = d2i_X509(NULL, &at, der + len - at)) != NULL)
		certs_add(roots, root);
	ERR_clear_error();
}

static enum code verify_chain(const struct svid_trust *trust, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	const Pb__Bundle *bundle = trust->bundle;
	OWN_CERTS roots = { 0 };

	for (size_t i = 0; bundle != NULL && i < bundle->n_x509_authorities; i++)
		add_roots(&roots, bundle->x509_authorities[i]->asn1.data, bundle->x509_authorities[i]->asn1.len);
	for (size_t i = 0; i < trust->n_roots; i++)
		add_roots(&roots, trust->roots[i].data, trust->roots[i].len);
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

	if (leaf_id(leaf, arena, &id, err) != CODE_OK)
		return err_wrap(err, CODE_PERMISSION_DENIED, "x509svid: could not get leaf SPIFFE ID");
	if (leaf_check(leaf, err) != CODE_OK)
		return err_wrap(err, CODE_PERMISSION_DENIED, "x509svid");
	if (trust->id != NULL && strcmp(id.text, trust->id) != 0)
		return err_set(err, CODE_PERMISSION_DENIED, "unexpected ID \"%s\"%s%s", id.text,
			       hint != NULL ? ": " : "", hint != NULL ? hint : "");
	return trust->insecure ? CODE_OK : verify_chain(trust, leaf, chain, err);
}
