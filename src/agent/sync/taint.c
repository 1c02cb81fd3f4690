/* SPDX-License-Identifier: Apache-2.0 */
/* An admin taints an authority to have all replaced that it has signed. A certificate names the key id of its signer, so a chain that holds
 * those bytes stands below it. */
#include "agent/sync/inside.h"

#include "bundle/jws.h"

static bool holds(struct span chain, struct span key_id)
{
	return key_id.len > 0 && memmem(chain.data, chain.len, key_id.data, key_id.len) != NULL;
}

bool is_tainted(const struct agent *agent, struct span chain)
{
	const struct bundle *own = cache_bundle(agent->cache, agent->config->trust_domain);

	for (size_t i = 0; own != NULL && i < own->n_tainted; i++)
		if (holds(chain, own->tainted[i]))
			return true;
	return false;
}

static void say_tainted(const struct bundle *own)
{
	OWN_BUF ids = { 0 };

	for (size_t i = 0; i < own->n_tainted; i++) {
		buf_append(&ids, ",", i > 0);
		buf_hex(&ids, own->tainted[i].data, own->tainted[i].len);
	}
	log_debug("New tainted X.509 authorities found", MANAGER, KV("subject_key_ids", buf_text(&ids)));
}

static void leave_x509(struct agent *agent)
{
	size_t bucket, n = 0;

	for (size_t i = 0; i < agent->own.n_chain && agent->own.renew_at_s != 0; i++)
		if (is_tainted(agent, agent->own.chain[i])) {
			log_info("Agent SVID is tainted by a root authority, forcing rotation", MANAGER);
			agent->own.renew_at_s = 0;
		}
	CACHE_FOR (record, bucket, agent->cache)
		if (record->svid != NULL && is_tainted(agent, record->svid->chain)) {
			record->svid->renew_at_s = 0;
			n++;
		}
	if (n == 0)
		return;
	log_debug("Scheduled rotation for SVID entries due to tainted X.509 authorities", MANAGER, KV_NUM("count", (int64_t)n));
	log_info("Tainted X.509 SVIDs", MANAGER, KV_NUM("tainted_x509_svids", (int64_t)n));
	metric_observe(metric_get(METRIC_SUMMARY, "cache_manager_tainted_x509_svids_workload", NULL), (double)n);
}

/* Also those whose key has left the bundle: nobody would take them. */
static void leave_jwts(struct cache *cache, const Pb__Bundle *bundle)
{
	int64_t n = 0;

	LIST_FOR_SAFE (item, &cache->jwts) {
		struct jwt *jwt = LIST_ITEM(item, struct jwt, link);
		OWN_STRUCT(arena) arena = arena_new();
		struct jws jws;
		const Pb__JWTKey *key = jws_read(jwt->token, arena, &jws, NULL) == CODE_OK ? bundle_jwt_key(bundle, jws.kid) : NULL;

		if (key == NULL || key->tainted) {
			cache_remove_jwt(cache, jwt);
			n++;
		}
	}
	if (n > 0)
		log_info("JWT-SVIDs were removed from the JWT cache because they were issued by a tainted authority", MANAGER, KV_NUM("count_jwt_svids", n));
}

void leave_tainted(struct agent *agent)
{
	const struct bundle *own = cache_bundle(agent->cache, agent->config->trust_domain);

	if (own == NULL)
		return;
	if (own->n_tainted > 0) {
		say_tainted(own);
		leave_x509(agent);
	}
	leave_jwts(agent->cache, own->message);
}
