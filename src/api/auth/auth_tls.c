/* SPDX-License-Identifier: Apache-2.0 */
/* A client's certificate at the handshake (spire-api.md section 3). The authorities that it must lead to are
 * those of its trust domain's bundle, tainted ones too, parsed once a change: the cache below compares versions at each
 * handshake. It holds the own trust domain and those of `admin_ids`: others are refused before it is asked, so it does
 * not grow.
 *
 * An agent's record names a serial number that is bound to one key (ca/serial.h). The holder of that key has the
 * agent's rights whatever its chain says, because an agent must be able to renew after its CA is revoked. So the
 * handshake of such an agent skips the chain. auth.c verifies the chain before the first decision that needs it. */
#include "api/auth/auth.h"

#include "api/auth/auth_login.h"
#include "api/auth/leaderless_svid.h"
#include "api/auth/signers.h"
#include "base/clock.h"
#include "base/id.h"
#include "base/limits.h"
#include "base/own.h"
#include "ca/crypto.h"
#include "ca/leaf.h"
#include "ca/login_keys.h"
#include "ca/serial.h"
#include "server/server.h"
#include "store/read_cache.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

OWNABLE(X509, X509_free)
OWNABLE(BIGNUM, BN_free)

/* --- authorities --- */

struct trust {
	char *td;
	uint64_t version; /* view_bundle_version */
	X509_STORE *roots;
	X509_STORE **each; /* every root alone, for those that cannot be told apart by name */
	struct anchor {
		uint8_t sha256[AUTH_ANCHOR_LEN];
		bool tainted;
	} * anchors; /* of each */
	size_t n_each;
	int64_t looked_ms; /* clock_mono_ms of the last look at the version */
	struct trust *next;
};

struct trust_cache {
	struct trust *first;
	struct signers *signers;
	X509_STORE_CTX *verify; /* used again and again */
};

struct trust_cache *trust_cache_new(void)
{
	struct trust_cache *cache = xcalloc(1, sizeof *cache);

	cache->signers = signers_new();
	cache->verify = X509_STORE_CTX_new();
	if (cache->verify == NULL)
		abort();
	return cache;
}

static void drop_roots(struct trust *trust)
{
	X509_STORE_free(trust->roots);
	for (size_t i = 0; i < trust->n_each; i++)
		X509_STORE_free(trust->each[i]);
	free(trust->each);
	free(trust->anchors);
	trust->roots = NULL;
	trust->each = NULL;
	trust->anchors = NULL;
	trust->n_each = 0;
}

void trust_cache_free(struct trust_cache *cache)
{
	if (cache == NULL)
		return;
	while (cache->first != NULL) {
		struct trust *trust = cache->first;

		cache->first = trust->next;
		drop_roots(trust);
		free(trust->td);
		free(trust);
	}
	signers_free(cache->signers);
	X509_STORE_CTX_free(cache->verify);
	free(cache);
}

struct signers *trust_signers(struct trust_cache *cache)
{
	return cache->signers;
}

static X509_STORE *new_store(void)
{
	X509_STORE *store = X509_STORE_new();

	if (store == NULL)
		abort();
	return store;
}

static void fingerprint(X509 *cert, uint8_t out[AUTH_ANCHOR_LEN])
{
	if (X509_digest(cert, EVP_sha256(), out, NULL) != 1)
		out_of_memory(0);
}

static void add_root(struct trust *trust, X509 *cert, bool tainted)
{
	trust->anchors = xrealloc(trust->anchors, (trust->n_each + 1) * sizeof *trust->anchors);
	fingerprint(cert, trust->anchors[trust->n_each].sha256);
	trust->anchors[trust->n_each].tainted = tainted;
	X509_STORE_add_cert(trust->roots, cert);
	trust->each = xrealloc(trust->each, (trust->n_each + 1) * sizeof(X509_STORE *));
	trust->each[trust->n_each] = new_store();
	X509_STORE_add_cert(trust->each[trust->n_each++], cert);
}

/* Every certificate of the bundle that can be read: one element may hold several, or what is none (federated bundles
 * come from people); those are passed over. */
static void parse_roots(struct trust *trust, const Pb__Bundle *bundle)
{
	drop_roots(trust);
	trust->roots = new_store();
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		const uint8_t *at = bundle->x509_authorities[i]->asn1.data;
		const uint8_t *end = at + bundle->x509_authorities[i]->asn1.len;

		while (at != end) {
			OWN(X509) cert = d2i_X509(NULL, &at, end - at);

			if (cert == NULL)
				break;
			add_root(trust, cert, bundle->x509_authorities[i]->tainted);
		}
	}
	ERR_clear_error();
}

static struct trust *find_trust(struct trust_cache *cache, const char *td)
{
	struct trust *trust;

	for (trust = cache->first; trust != NULL; trust = trust->next)
		if (strcmp(trust->td, td) == 0)
			return trust;
	trust = xcalloc(1, sizeof *trust);
	trust->td = xstrdup(td);
	trust->next = cache->first;
	cache->first = trust;
	return trust;
}

static enum code current_trust(struct api_loop *api, const char *td, struct arena *arena, struct trust **out,
			       struct err *err)
{
	struct trust *trust = find_trust(api->trust, td);
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *bundle;
	uint64_t version;

	trust->looked_ms = clock_mono_ms();
	TRY(view_open(api->reader, &view, err));
	TRY(view_bundle_version(view, td, &version, err));
	if (version == 0)
		return err_set(err, CODE_NOT_FOUND, "no X.509 bundle found for trust domain: \"%s\"", td);
	if (trust->roots == NULL || trust->version != version) {
		TRY(view_bundle(view, td, arena, &bundle, err));
		parse_roots(trust, bundle);
		trust->version = version;
	}
	*out = trust;
	return CODE_OK;
}

enum { LOOK_MS = 250 };

enum auth_standing auth_standing(struct api_loop *api, const char *id, const uint8_t anchor[AUTH_ANCHOR_LEN])
{
	const char *td = id + strlen("spiffe://");
	OWN_STRUCT(arena) arena = arena_new();
	struct trust *trust = find_trust(api->trust, arena_strndup(arena, td, strcspn(td, "/")));

	if (trust->roots == NULL || clock_mono_ms() - trust->looked_ms >= LOOK_MS) {
		enum code rc = current_trust(api, trust->td, arena, &trust, NULL);

		if (rc != CODE_OK)
			return rc == CODE_NOT_FOUND ? AUTH_GONE
						    : AUTH_GOOD; /* the state cannot be read: that is told elsewhere */
	}
	for (size_t i = 0; i < trust->n_each; i++)
		if (memcmp(trust->anchors[i].sha256, anchor, AUTH_ANCHOR_LEN) == 0)
			return trust->anchors[i].tainted ? AUTH_TAINTED : AUTH_GOOD;
	return AUTH_GONE;
}

bool auth_is_of(const char *id, const char *td)
{
	const char *name = id + strlen("spiffe://");
	size_t len = strlen(td);

	return strncmp(name, td, len) == 0 && (name[len] == '/' || name[len] == '\0');
}

/* --- the chain --- */

/* OpenSSL takes an intermediate without basicConstraints if its key usage says keyCertSign; SPIRE's verifier does not.
 */
static enum code check_intermediates(X509_STORE_CTX *verify, struct err *err)
{
	STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(verify);

	for (int i = 1; i < sk_X509_num(chain) - 1; i++) {
		uint32_t flags = X509_get_extension_flags(sk_X509_value(chain, i));

		if (!(flags & EXFLAG_BCONS) || !(flags & EXFLAG_CA))
			return err_set(err, CODE_UNAUTHENTICATED, "intermediate certificate is not a CA certificate");
	}
	return CODE_OK;
}

static void note_signers(STACK_OF(X509) * chain, struct auth_peer *peer)
{
	int most = sizeof peer->signers / sizeof peer->signers[0];

	peer->n_signers = 0;
	for (int i = 1; i < sk_X509_num(chain) && i <= most; i++)
		if (X509_pubkey_digest(sk_X509_value(chain, i), EVP_sha256(), peer->signers[peer->n_signers++], NULL) !=
		    1)
			out_of_memory(0);
	if (peer->n_signers < 2)
		return;
	peer->signer_not_before_s = cert_time(X509_get0_notBefore(sk_X509_value(chain, 1)));
	if (X509_NAME_digest(X509_get_issuer_name(sk_X509_value(chain, 1)), digest_md(DIGEST_SHA256),
			     peer->signer_issuer, NULL) != 1)
		out_of_memory(0);
}

/* *same_name: it fails at a signature, so that another root of that name might have made it. */
static enum code check_with(X509_STORE_CTX *verify, X509_STORE *roots, X509 *leaf, STACK_OF(X509) * chain,
			    int64_t now_s, bool *same_name, struct auth_peer *peer, struct err *err)
{
	X509_VERIFY_PARAM *param;
	enum code rc;
	int why;

	if (X509_STORE_CTX_init(verify, roots, leaf, chain) != 1)
		return err_set(err, CODE_INTERNAL, "cannot initialize certificate verification");
	param = X509_STORE_CTX_get0_param(verify);
	X509_VERIFY_PARAM_set_flags(param,
				    X509_V_FLAG_PARTIAL_CHAIN); /* a root is what the bundle says, self-signed or not */
	X509_VERIFY_PARAM_set_depth(param, LIMIT_CHAIN);
	X509_VERIFY_PARAM_set_time(param, (time_t)now_s);
	if (X509_verify_cert(verify) == 1) {
		STACK_OF(X509) *built = X509_STORE_CTX_get0_chain(verify);

		fingerprint(sk_X509_value(built, sk_X509_num(built) - 1), peer->anchor);
		note_signers(built, peer);
		rc = check_intermediates(verify, err);
	} else {
		why = X509_STORE_CTX_get_error(verify);
		*same_name = why == X509_V_ERR_CERT_SIGNATURE_FAILURE;
		rc = err_set(err, CODE_UNAUTHENTICATED, "x509: %s", X509_verify_cert_error_string(why));
	}
	X509_STORE_CTX_cleanup(verify);
	ERR_clear_error();
	return rc;
}

/* OpenSSL takes the first root that the issuer's name (and key id, if the leaf has one) fits; SPIRE's verifier tries
 * all. */
static enum code check_chain(X509_STORE_CTX *verify, const struct trust *trust, X509 *leaf, STACK_OF(X509) * chain,
			     int64_t now_s, struct auth_peer *peer, struct err *err)
{
	bool same_name = false, ignored;
	enum code rc = check_with(verify, trust->roots, leaf, chain, now_s, &same_name, peer, err);

	if (rc == CODE_OK || !same_name || trust->n_each < 2)
		return rc;
	for (size_t i = 0; i < trust->n_each; i++)
		if (check_with(verify, trust->each[i], leaf, chain, now_s, &ignored, peer, NULL) == CODE_OK)
			return CODE_OK;
	return rc;
}

/* --- all together --- */

static void read_key(X509 *leaf, struct auth_peer *peer)
{
	uint8_t *der = NULL;
	int len = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(leaf), &der);

	if (len > 0)
		digest_of(DIGEST_SHA256, der, (size_t)len, peer->key);
	peer->bound = len > 0 && serial_is_for_digest(peer->serial, peer->not_before_s, peer->key);
	OPENSSL_free(der);
}

static enum code read_leaf(X509 *leaf, struct auth_peer *out, struct err *err)
{
	OWN(BIGNUM) serial = ASN1_INTEGER_to_BN(X509_get0_serialNumber(leaf), NULL);
	char *text;

	if (serial == NULL || BN_num_bits(serial) > 200) /* RFC 5280: 20 octets; fits into out->serial */
		return err_set(err, CODE_UNAUTHENTICATED, "certificate has an oversized serial number");
	text = BN_bn2dec(serial);
	if (text == NULL)
		abort();
	snprintf(out->serial, sizeof out->serial, "%s", text);
	OPENSSL_free(text);
	out->not_before_s = cert_time(X509_get0_notBefore(leaf));
	out->not_after_s = cert_time(X509_get0_notAfter(leaf));
	read_key(leaf, out);
	return CODE_OK;
}

/* Members of our trust domain, and who is named. */
static bool is_welcome(const struct server *server, const struct strings *others, const struct spiffe_id *id)
{
	return strcmp(id->td, server->td) == 0 || strings_have(others, id->text);
}

bool auth_is_over(const struct server *server, int64_t end_s)
{
	return replica_now_ms(server->replica) > end_s * 1000 && replica_steady_ms(server->replica) > end_s * 1000;
}

/* V13: what is valid by the cluster's time, or by that of before a jump, is not refused because this node's clock is
 * wrong. */
static enum code check_at_last(struct api_loop *api, const struct trust *trust, X509 *leaf, STACK_OF(X509) * chain,
			       struct auth_peer *peer, struct err *err)
{
	int64_t now_s = peer->handshake_s, others_s[2];
	enum code rc = check_chain(api->trust->verify, trust, leaf, chain, now_s, peer, err);

	if (rc == CODE_OK)
		return rc;
	others_s[0] = replica_median_ms(api->server->replica) / 1000;
	others_s[1] = replica_steady_ms(api->server->replica) / 1000;
	for (int i = 0; i < 2; i++)
		if (others_s[i] != now_s &&
		    check_chain(api->trust->verify, trust, leaf, chain, others_s[i], peer, NULL) == CODE_OK)
			return CODE_OK;
	return rc;
}

/* Does the agent's record name an SVID for the peer's key? *end_s: when that SVID expires, by the record. */
static bool is_on_record(struct api_loop *api, const struct spiffe_id *id, struct agent_cache **cache,
			 struct arena *arena, const struct auth_peer *peer, int64_t *end_s)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_record agent;
	bool renewed;

	if (!peer->bound || strcmp(id->td, api->server->td) != 0 ||
	    cached_agent(api->reader, &view, cache, id->text, arena, &agent, NULL) != CODE_OK)
		return false;
	renewed = strcmp(agent.new_serial, peer->serial) == 0;
	if (agent.serial[0] == '\0' || (!renewed && strcmp(agent.serial, peer->serial) != 0))
		return false;
	*end_s = renewed ? agent.new_not_after : agent.not_after;
	return !auth_is_over(api->server, *end_s);
}

/* After a failure, the peer has no signers and no anchor. */
static enum code check_peer(struct api_loop *api, const struct trust *trust, X509 *leaf, STACK_OF(X509) * chain,
			    struct auth_peer *peer, struct err *err)
{
	enum code rc = check_at_last(api, trust, leaf, chain, peer, err);

	if (rc != CODE_OK) {
		memset(peer->anchor, 0, sizeof peer->anchor);
		peer->n_signers = 0;
	}
	for (size_t i = 0; i < trust->n_each; i++)
		peer->tainted |= trust->anchors[i].tainted &&
				 memcmp(trust->anchors[i].sha256, peer->anchor, AUTH_ANCHOR_LEN) == 0;
	return rc;
}

static enum code identify(struct api_loop *api, const struct spiffe_id *id, X509 *leaf, STACK_OF(X509) * chain,
			  struct agent_cache **cache, struct arena *arena, struct auth_peer *peer, struct err *err)
{
	int64_t end_s = 0;
	bool on_record = is_on_record(api, id, cache, arena, peer, &end_s);
	struct trust *trust;
	enum code rc;

	/* The serial number does not cover notAfter, so the record has to confirm it. */
	if (on_record && end_s == peer->not_after_s && sk_X509_value(chain, 0) == leaf) {
		peer->deferred = X509_chain_up_ref(chain);
		if (peer->deferred == NULL)
			out_of_memory(0);
		return CODE_OK;
	}
	TRY(leaf_check(leaf, err));
	TRY(current_trust(api, id->td, arena, &trust, err));
	rc = check_peer(api, trust, leaf, chain, peer, err);
	peer->has_recorded_key = !on_record && (rc != CODE_OK || peer->tainted) &&
				 leaderless_svid_has_recorded_key(api, id->text, leaf, peer);
	if (rc == CODE_OK || !on_record)
		return peer->has_recorded_key ? CODE_OK : rc;
	peer->not_after_s = end_s;
	return CODE_OK;
}

enum code auth_verify_client(struct api_loop *api, const struct strings *others, X509 *leaf, STACK_OF(X509) * chain,
			     struct agent_cache **cache, struct arena *arena, struct auth_peer *out, struct err *err)
{
	struct auth_peer peer = { .handshake_s = clock_wall_s() };
	struct spiffe_id id;
	enum code rc;

	if (sk_X509_num(chain) > LIMIT_CHAIN)
		return err_set(err, CODE_UNAUTHENTICATED, "certificate chain has more than %d certificates",
			       LIMIT_CHAIN);
	rc = leaf_id(leaf, arena, &id, err);
	if (rc != CODE_OK) {
		const char *login = login_certificate_id(leaf, arena);

		return login != NULL ? auth_login_identify(api, login, leaf, arena, out, err) : rc;
	}
	if (!is_welcome(api->server, others, &id))
		return err_set(err, CODE_UNAUTHENTICATED, "unexpected ID \"%s\"", id.text);
	TRY(read_leaf(leaf, &peer, err));
	TRY(identify(api, &id, leaf, chain, cache, arena, &peer, err));
	peer.id = id.text;
	*out = peer;
	return CODE_OK;
}

enum code auth_verify_deferred(struct api_loop *api, struct auth_peer *peer, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	X509 *leaf = sk_X509_value(peer->deferred, 0);
	struct trust *trust;

	TRY(current_trust(api, api->server->td, arena, &trust, err));
	if (leaf_check(leaf, NULL) == CODE_OK)
		check_peer(api, trust, leaf, peer->deferred, peer, NULL);
	auth_peer_done(peer);
	return CODE_OK;
}

void auth_peer_done(struct auth_peer *peer)
{
	sk_X509_pop_free(TAKE(peer->deferred), X509_free);
}
