/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/offline_root.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "ca/chain.h"
#include "ca/name.h"
#include "ca/upstream.h"
#include "cli/terminal.h"
#include "cmd/admin/root_key.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

enum {
	BACKDATE_S = 3600, /* the clock of an offline machine is not synchronized, and may be ahead */
	TRIAL_TTL_S = 3600,
	CAS_BELOW_ROOT = 2, /* the intermediate CA and a node's CA */
};

void offline_ca_done(struct offline_ca *ca)
{
	EVP_PKEY_free(ca->key);
	*ca = (struct offline_ca){ 0 };
}

/* RFC 5280 limits a common name to 64 characters. */
static const char *common_name(const char *trust_domain, const char *role, struct arena *arena)
{
	return arena_printf(arena, "%.48s %s CA", trust_domain, role);
}

enum code offline_root_create(const struct offline_ca_request *request, struct arena *arena, struct offline_ca *out,
			      struct err *err)
{
	const struct x509_ca_subject subject = { .common_name = common_name(request->trust_domain, "root", arena) };
	OWN_STRUCT(key) signer = NULL;
	struct x509_svid made;

	TRY(key_generate(request->key_type, &out->key, err));
	TRY(key_of_pair(out->key, &signer, err));
	TRY(x509_self_sign(signer, &subject, request->trust_domain, request->ttl_s + BACKDATE_S,
			   clock_wall_s() - BACKDATE_S, arena, &made, err));
	out->cert = made.cert;
	return x509_read(out->cert, arena, &out->facts, err);
}

static enum code check_root(X509 *cert, const struct x509_facts *facts, const char *path, struct err *err)
{
	long path_len = X509_get_pathlen(cert);
	int64_t now_s = clock_wall_s();
	char when[GO_TIME_MAX];

	if (!facts->is_ca || (X509_get_key_usage(cert) & KU_KEY_CERT_SIGN) == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%s\" is not a CA certificate: it needs the basic constraint CA:TRUE and the key "
			       "usage keyCertSign",
			       path);
	if (X509_self_signed(cert, 0) != 1)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%s\" is not self-signed; pass the files of the root CA, not of an intermediate CA",
			       path);
	if (facts->not_after_s <= now_s)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the root CA in \"%s\" expired at %s; create a new root with `" NAME
			       " upstreamauthority init`",
			       path, go_time_rfc3339(facts->not_after_s, when));
	if (facts->not_before_s > now_s)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the root CA in \"%s\" is not valid until %s; check this machine's clock", path,
			       go_time_rfc3339(facts->not_before_s, when));
	if (path_len >= 0 && path_len < CAS_BELOW_ROOT)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the root CA in \"%s\" limits the path length to %ld, but an intermediate CA and a "
			       "node's CA need %d; use another root",
			       path, path_len, CAS_BELOW_ROOT);
	if (path_len == CAS_BELOW_ROOT)
		terminal_say("Warning: the root CA limits the path length to %d, so nested servers cannot be used",
			     CAS_BELOW_ROOT);
	if (facts->subject_key_id[0] == '\0')
		terminal_say("Warning: the root CA has no subject key identifier, so you cannot taint or revoke it "
			     "after a theft; prefer a root from `" NAME " upstreamauthority init`");
	return CODE_OK;
}

enum code offline_root_load(const char *cert_path, const char *key_path, struct span passphrase, struct arena *arena,
			    struct offline_ca *out, struct err *err)
{
	OWN_CERTS certs = { 0 };
	X509 *cert = NULL;

	if (certs_load(cert_path, &certs, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot load the root certificate");
	if (root_key_load(key_path, passphrase, &out->key, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot load the root key");
	for (size_t i = 0; i < certs.n && cert == NULL; i++)
		if (X509_check_private_key(certs.list[i], out->key) == 1)
			cert = certs.list[i];
	ERR_clear_error();
	if (cert == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "the key in \"%s\" does not match the certificate in \"%s\"",
			       key_path, cert_path);
	out->cert = cert_der(cert, arena);
	TRY(x509_read(out->cert, arena, &out->facts, err));
	return check_root(cert, &out->facts, cert_path, err);
}

/* Generates a key and has `issuer` certify it. */
static enum code issue(const struct offline_ca *issuer, const char *role, const struct offline_ca_request *request,
		       struct arena *arena, struct offline_ca *out, struct err *err)
{
	OWN_STRUCT(key) signer = NULL;
	struct name subject = { 0 };
	OWN_BUF spki = { 0 };
	struct x509_svid made;

	TRY(key_of_pair(issuer->key, &signer, err));
	TRY(key_generate(request->key_type, &out->key, err));
	TRY(key_public_der(out->key, &spki, err));
	name_add(&subject, NAME_COMMON_NAME, common_name(request->trust_domain, role, arena), arena);
	TRY(x509_sign_intermediate(signer, issuer->cert, name_encode(&subject, arena), buf_span(&spki),
				   arena_printf(arena, "spiffe://%s", request->trust_domain),
				   request->ttl_s + BACKDATE_S, clock_wall_s() - BACKDATE_S, arena, &made, err));
	out->cert = made.cert;
	return x509_read(out->cert, arena, &out->facts, err);
}

/* Does what a node will do. This reveals a root whose name constraints exclude the trust domain. */
static enum code try_node_ca(const struct offline_ca *root, const struct offline_ca *intermediate,
			     const char *trust_domain, struct arena *arena, struct err *err)
{
	const struct offline_ca_request request = { trust_domain, KEY_EC_P256, TRIAL_TTL_S };
	OWN_OFFLINE_CA node = { 0 };
	OWN_STRUCT(key) key = NULL;

	TRY(issue(intermediate, "node", &request, arena, &node, err));
	TRY(key_of_pair(node.key, &key, err));
	return upstream_check(key, (struct span[]){ node.cert, intermediate->cert }, 2, &root->cert, 1, trust_domain,
			      clock_wall_s(), err);
}

/* All intermediate CAs of a trust domain have the same subject. A restored server relies on that to recognize one that
 * was issued after its backup (api/auth/auth_upstream.h). */
enum code offline_root_issue(const struct offline_ca *root, const struct offline_ca_request *request,
			     struct arena *arena, struct offline_ca *out, struct err *err)
{
	TRY(issue(root, "intermediate", request, arena, out, err));
	if (try_node_ca(root, out, request->trust_domain, arena, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "the root CA cannot be used for trust domain \"%s\"",
				request->trust_domain);
	return CODE_OK;
}
