/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which SVIDs the agent may keep: those that verify against the current bundle and are valid now. The rules
 * apply when an SVID arrives, when the bundle changes, when the cache is loaded, and when the clock steps backward.
 * The agent may miss a taint mark, so it never relies on having seen one.
 *
 *   The SVID's authority is          X509-SVID            JWT-SVID    The agent's own SVID
 *   tainted                          served, and renewed  not cached  renewed
 *   not in the bundle                removed              removed     renewed */
#include "agent/sync/inside.h"

#include "agent/cache/cert_fields.h"
#include "base/clock.h"
#include "base/sum.h"
#include "bundle/jws.h"
#include "ca/chain.h"
#include "ca/der.h"

#include <openssl/err.h>

enum { RETRY_S = 5, REFETCH_EVERY_MS = 1000 };

static struct bundle *own_bundle(const struct agent *agent)
{
	return cache_bundle(agent->cache, agent->config->trust_domain);
}

/* --- the leaf certificate --- */

struct leaf {
	int64_t not_before_s;
	uint64_t issuer_sum; /* of the issuer's name, the authority key ID and the intermediate certificates */
};

static struct leaf read_leaf(struct span chain)
{
	const struct cert_fields cert = cert_fields_next(&chain);
	uint64_t sum = sum_add(0, cert.issuer.data, cert.issuer.len);

	sum = sum_add(sum, cert.authority_key_id.data, cert.authority_key_id.len);
	return (struct leaf){ .not_before_s = cert.not_before_s, .issuer_sum = sum_add(sum, chain.data, chain.len) };
}

/* --- roots --- */

static void parse_all(struct span certs, struct certs *out)
{
	struct der_item item;
	X509 *cert;

	while (certs.len > 0 && der_next(&certs, &item, NULL) == CODE_OK)
		if ((cert = d2i_X509(NULL, &item.whole.data, (long)item.whole.len)) != NULL)
			certs_add(out, cert);
}

/* Checks no times and no constraints. So the result is constant for a bundle, and the agent rejects no SVID that a
 * workload would accept. */
static bool is_signed_by_root(struct span chain, const struct bundle *bundle)
{
	OWN_CERTS certs = { 0 };
	OWN_CERTS roots = { 0 };
	bool found = false;

	parse_all(chain, &certs);
	parse_all(bundle->roots, &roots);
	for (size_t i = 0; i < certs.n && !found; i++)
		for (size_t j = 0; j < roots.n && !found; j++)
			found = X509_NAME_cmp(X509_get_issuer_name(certs.list[i]),
					      X509_get_subject_name(roots.list[j])) == 0 &&
				X509_verify(certs.list[i], X509_get0_pubkey(roots.list[j])) == 1;
	ERR_clear_error();
	return found;
}

/* Verifies one signature for each issuer and bundle. */
static bool leads_to_root(struct span chain, const struct leaf *leaf, struct bundle *bundle)
{
	size_t slot;

	for (size_t i = 0; i < bundle->n_issuers && i < BUNDLE_ISSUERS; i++)
		if (bundle->issuers[i].sum == leaf->issuer_sum)
			return bundle->issuers[i].is_trusted;
	slot = bundle->n_issuers++ % BUNDLE_ISSUERS;
	bundle->issuers[slot].sum = leaf->issuer_sum;
	bundle->issuers[slot].is_trusted = is_signed_by_root(chain, bundle);
	return bundle->issuers[slot].is_trusted;
}

/* A certificate names the key ID of its issuer, so a chain that contains those bytes depends on that CA. */
static bool holds(struct span chain, struct span key_id)
{
	return key_id.len > 0 && memmem(chain.data, chain.len, key_id.data, key_id.len) != NULL;
}

bool is_tainted(const struct agent *agent, struct span chain)
{
	const struct bundle *own = own_bundle(agent);

	for (size_t i = 0; own != NULL && i < own->n_tainted; i++)
		if (holds(chain, own->tainted[i]))
			return true;
	return false;
}

/* --- cached SVIDs --- */

static void log_tainted_roots(const struct bundle *own)
{
	OWN_BUF ids = { 0 };

	for (size_t i = 0; i < own->n_tainted; i++) {
		buf_append(&ids, ",", i > 0);
		buf_hex(&ids, own->tainted[i].data, own->tainted[i].len);
	}
	log_debug("New tainted X.509 authorities found", MANAGER, KV("subject_key_ids", buf_text(&ids)));
}

static void revalidate_own(struct agent *agent, struct bundle *own)
{
	OWN_BUF chain = { 0 };
	struct leaf leaf;

	if (agent->own.n_chain == 0 || agent->own.renew_at_s == 0)
		return;
	for (size_t i = 0; i < agent->own.n_chain; i++)
		buf_append(&chain, agent->own.chain[i].data, agent->own.chain[i].len);
	leaf = read_leaf(buf_span(&chain));
	if (is_tainted(agent, buf_span(&chain))) {
		log_info("Agent SVID is tainted by a root authority, forcing rotation", MANAGER);
		agent->own.renew_at_s = 0;
	} else if (!leads_to_root(buf_span(&chain), &leaf, own)) {
		log_warn("The CA of the agent's SVID is not in the trust bundle; forcing rotation", MANAGER,
			 KV("remedy", "if the agent gets no new SVID and used a join token, give it a new token"));
		agent->own.renew_at_s = 0;
	}
}

static void revalidate_x509(struct agent *agent, struct bundle *own)
{
	int64_t n_tainted = 0, n_removed = 0;

	RECORDS_FOR (record, &agent->cache->active) {
		struct svid *svid = record->svid;
		struct leaf leaf;

		if (svid == NULL)
			continue;
		leaf = read_leaf(svid->chain);
		if (svid->valid_from_s == 0) { /* loaded from the cache file */
			svid->valid_from_s = leaf.not_before_s;
			warn_if_too_short(agent, record->spiffe_id, record->id, svid->not_after_s - leaf.not_before_s);
		}
		if (!leads_to_root(svid->chain, &leaf, own)) {
			cache_set_svid(agent->cache, record, NULL);
			n_removed++;
		} else if (is_tainted(agent, svid->chain)) {
			svid->renew_at_s = 0;
			n_tainted++;
		}
	}
	if (n_removed > 0)
		log_info("Removed X509-SVIDs whose CA is not in the trust bundle", MANAGER, KV_NUM("count", n_removed));
	if (n_tainted == 0)
		return;
	log_debug("Scheduled rotation for SVID entries due to tainted X.509 authorities", MANAGER,
		  KV_NUM("count", n_tainted));
	log_info("Tainted X.509 SVIDs", MANAGER, KV_NUM("tainted_x509_svids", n_tainted));
	metric_observe(metric_get(METRIC_SUMMARY, "cache_manager_tainted_x509_svids_workload", NULL),
		       (double)n_tainted);
}

static const Pb__JWTKey *signing_key(const struct agent *agent, const char *token)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct bundle *own = own_bundle(agent);
	struct jws jws;

	return own != NULL && jws_read(token, arena, &jws, NULL) == CODE_OK ? bundle_jwt_key(own, jws.kid) : NULL;
}

bool jwt_may_be_cached(const struct agent *agent, const char *token)
{
	const Pb__JWTKey *key = signing_key(agent, token);

	return key != NULL && !key->tainted;
}

static void revalidate_jwts(struct agent *agent)
{
	int64_t n = 0;

	LIST_FOR_SAFE (item, &agent->cache->jwts) {
		struct jwt *jwt = LIST_ITEM(item, struct jwt, link);

		if (!jwt_may_be_cached(agent, jwt->token)) {
			cache_remove_jwt(agent->cache, jwt);
			n++;
		}
	}
	if (n > 0)
		log_info("JWT-SVIDs were removed from the JWT cache because they were issued by a tainted authority",
			 MANAGER, KV_NUM("count_jwt_svids", n));
}

void revalidate_svids(struct agent *agent)
{
	struct bundle *own = own_bundle(agent);

	if (own == NULL)
		return;
	if (own->n_tainted > 0)
		log_tainted_roots(own);
	if (own->n_tainted > 0 && agent->switch_due_ms != 0) /* the connection's SVID may be tainted */
		agent->switch_due_ms = clock_mono_ms();
	revalidate_own(agent, own);
	revalidate_x509(agent, own);
	revalidate_jwts(agent);
	agent->sign_due_s = 0;
}

static void renew_own_if_early(struct agent *agent)
{
	if (agent->own.renew_at_s == 0 || clock_wall_s() >= agent->own.not_before_s)
		return;
	log_warn("The agent's SVID is not yet valid according to this machine's clock; forcing rotation", MANAGER,
		 KV_TIME("not_before", agent->own.not_before_s));
	agent->own.renew_at_s = 0;
}

void watch_clock(struct agent *agent)
{
	int64_t now_s = clock_wall_s();

	if (agent->last_wall_s == 0 || now_s < agent->last_wall_s) { /* 0: a step may have preceded the start */
		renew_own_if_early(agent);
		agent->sign_due_s = 0;   /* tidy_svids then removes the X509-SVIDs that are not yet valid */
		agent->cache->changes++; /* a caller may be waiting for an SVID that has become valid again */
	}
	agent->last_wall_s = now_s;
}

/* The bundle is public, so the agent can fetch it without a client certificate. */
void recheck_own_svid(struct agent *agent)
{
	struct err ignored;

	renew_own_if_early(agent);
	sync_own_bundle(agent, agent->stranger, &ignored);
	channel_disconnect(uplink_channel(agent->stranger), CHANNEL_RECONNECT);
}

/* --- new SVIDs --- */

/* An SVID that is not yet valid on arrival is served, because this machine's clock may be the wrong one. If the
 * server's clock is wrong, it may be corrected, so the agent asks again with growing pauses. */
static int64_t next_request_s(const struct agent *agent, const struct svid *svid, int64_t not_before_s)
{
	int64_t now_s = clock_wall_s(), age_s = now_s - svid->valid_from_s;
	int64_t retry_s = now_s + (age_s > RETRY_S ? age_s : RETRY_S);

	if (is_tainted(agent, svid->chain))
		return now_s + RETRY_S;
	return retry_s + CLOCK_LEEWAY_S < not_before_s ? retry_s : renewal_time_s(agent, now_s, svid->not_after_s);
}

/* If the clocks still differ, the cached SVID becomes valid before the new one. */
static bool keep_earlier(const struct agent *agent, struct record *record, int64_t new_not_before_s)
{
	struct svid *held = record->svid;
	int64_t not_before_s;

	if (new_not_before_s <= clock_wall_s() || record_svid(record) == NULL || held->renew_at_s == 0 ||
	    is_tainted(agent, held->chain))
		return false;
	not_before_s = read_leaf(held->chain).not_before_s;
	if (not_before_s <= clock_wall_s() || not_before_s > new_not_before_s)
		return false;
	held->renew_at_s = next_request_s(agent, held, not_before_s);
	return true;
}

bool accept_x509_svid(struct agent *agent, struct record *record, struct svid svid)
{
	const struct leaf leaf = read_leaf(svid.chain);
	struct err ignored;
	int64_t now_s;

	/* The server may have activated a CA since the last sync. */
	if (!leads_to_root(svid.chain, &leaf, own_bundle(agent)) && clock_mono_ms() >= agent->bundle_refetch_ms) {
		sync_own_bundle(agent, agent->uplink, &ignored);
		agent->bundle_refetch_ms = clock_mono_ms() + REFETCH_EVERY_MS;
	}
	if (!leads_to_root(svid.chain, &leaf, own_bundle(agent)))
		return false;
	if (keep_earlier(agent, record, leaf.not_before_s))
		return true;
	now_s = clock_wall_s();
	if (leaf.not_before_s > now_s + CLOCK_LEEWAY_S)
		log_warn("New X509-SVID is not yet valid; check the clocks of this machine and of the servers", MANAGER,
			 KV("entry_id", record->id), KV_TIME("not_before", leaf.not_before_s));
	svid.valid_from_s = leaf.not_before_s < now_s ? leaf.not_before_s : now_s;
	svid.renew_at_s = next_request_s(agent, &svid, leaf.not_before_s);
	warn_if_too_short(agent, record->spiffe_id, record->id, svid.not_after_s - now_s);
	cache_set_svid(agent->cache, record, &svid);
	return true;
}

enum code await_jwt_key(struct agent *agent, const char *token, struct err *err)
{
	if (signing_key(agent, token) != NULL)
		return CODE_OK;
	sync_soon(agent); /* the server may have activated a key since the last sync */
	await_sync(agent, agent->syncs_begun + 1, CALL_TIMEOUT_MS);
	return signing_key(agent, token) != NULL
		       ? CODE_OK
		       : err_set(err, CODE_UNAVAILABLE,
				 "the key that signed the new JWT-SVID is not in the trust bundle");
}
