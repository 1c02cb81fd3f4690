/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/cache/cache.h"

#include "agent/cache/cert_fields.h"
#include "agent/cache/kept.h"
#include "base/clock.h"
#include "base/json_writer.h"
#include "base/log.h"
#include "base/sum.h"
#include "bundle/bundle_filter.h"
#include "bundle/jwks.h"
#include "ca/der.h"
#include "ca/trust_check.h"
#include "ca/x509.h"
#include "proto/pb.h"

struct bundle *cache_bundle(const struct cache *cache, const char *name)
{
	struct bundle *bundle = cache->bundles;

	while (bundle != NULL && strcmp(bundle->message->trust_domain, name) != 0)
		bundle = bundle->next;
	return bundle;
}

/* -> where one of that name belongs; `name` may be its own. */
static struct bundle **take_out(struct cache *cache, const char *name)
{
	struct bundle **at = &cache->bundles, *old;

	while (*at != NULL && strcmp((*at)->message->trust_domain, name) < 0)
		at = &(*at)->next;
	old = *at;
	if (old != NULL && strcmp(old->message->trust_domain, name) == 0) {
		*at = old->next;
		arena_free(old->arena);
	}
	cache->changes++;
	return at;
}

static struct span copy(const struct buf *bytes, struct arena *arena)
{
	return (struct span){ arena_memdup(arena, bytes->data, bytes->len), bytes->len };
}

static void list_tainted(struct bundle *bundle, struct arena *arena)
{
	Pb__X509Certificate *const *roots = bundle->message->x509_authorities;
	struct x509_facts facts;

	bundle->tainted = arena_alloc(arena, bundle->message->n_x509_authorities * sizeof *bundle->tainted);
	for (size_t i = 0; i < bundle->message->n_x509_authorities; i++)
		if (roots[i]->tainted && x509_read(pb_span(roots[i]->asn1), arena, &facts, NULL) == CODE_OK)
			bundle->tainted[bundle->n_tainted++] = facts.key_id;
}

static bool is_unexpired(const struct bundle *bundle, const Pb__JWTKey *key)
{
	int64_t end_s = jwt_key_end_s(key, bundle->expires_at_s);

	return end_s == 0 || clock_wall_s() < end_s;
}

const Pb__JWTKey *bundle_jwt_key(const struct bundle *bundle, const char *kid)
{
	Pb__JWTKey *const *keys = bundle->message->jwt_authorities;

	for (size_t i = 0; i < bundle->message->n_jwt_authorities; i++)
		if (strcmp(keys[i]->key_id, kid) == 0 && is_unexpired(bundle, keys[i]))
			return keys[i];
	return NULL;
}

static uint64_t sum_jwt_keys(const struct bundle *bundle)
{
	uint64_t sum = sum_add(0, bundle->id, strlen(bundle->id));

	for (size_t i = 0; i < bundle->message->n_jwt_authorities; i++) {
		const Pb__JWTKey *key = bundle->message->jwt_authorities[i];

		if (!is_unexpired(bundle, key))
			continue;
		sum = sum_add(sum, key->key_id, strlen(key->key_id));
		sum = sum_add(sum, key->public_key.data, key->public_key.len);
	}
	return sum;
}

/* Some verifiers, such as Java's, ignore the expiry of a root. */
static bool has_valid_ca(const struct bundle *bundle)
{
	return bundle->roots.len > 0 && (bundle->expires_at_s == 0 || clock_wall_s() <= bundle->expires_at_s);
}

static int64_t last_expiry_s(struct span roots)
{
	int64_t last_s = 0;

	while (roots.len > 0) {
		int64_t not_after_s = cert_fields_next(&roots).not_after_s;

		last_s = not_after_s > last_s ? not_after_s : last_s;
	}
	return last_s;
}

bool cache_put_bundle(struct cache *cache, const Pb__Bundle *message)
{
	struct bundle *bundle = cache_bundle(cache, message->trust_domain), **at;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF bytes = { 0 };

	pb_encode(message, &bytes);
	if (bundle != NULL && span_is(bundle->encoded, bytes.data, bytes.len))
		return false;
	bundle = arena_zalloc(arena, sizeof *bundle);
	bundle->encoded = copy(&bytes, arena);
	if (pb_parse(&pb__bundle__descriptor, bundle->encoded, arena, (void **)&bundle->message, NULL) != CODE_OK)
		return false;
	bundle->id = arena_printf(arena, "spiffe://%s", message->trust_domain);
	bytes.len = 0;
	for (size_t i = 0; i < message->n_x509_authorities; i++)
		buf_append(&bytes, message->x509_authorities[i]->asn1.data, message->x509_authorities[i]->asn1.len);
	bundle->roots = copy(&bytes, arena);
	bundle->expires_at_s = last_expiry_s(bundle->roots);
	bundle->has_valid_ca = has_valid_ca(bundle);
	bundle->jwt_sum = sum_jwt_keys(bundle);
	bundle->x509_sum = sum_add(sum_add(0, bundle->id, strlen(bundle->id)), bytes.data, bytes.len);
	list_tainted(bundle, arena);
	bundle->arena = TAKE(arena);
	at = take_out(cache, message->trust_domain);
	bundle->next = *at;
	*at = bundle;
	kept_bundle(cache->kept, bundle);
	return true;
}

void cache_remove_bundle(struct cache *cache, const char *name)
{
	if (cache_bundle(cache, name) == NULL)
		return;
	kept_gone(cache->kept, "", name);
	take_out(cache, name);
}

void cache_check_bundle_expiry(struct cache *cache)
{
	for (struct bundle *bundle = cache->bundles; bundle != NULL; bundle = bundle->next) {
		uint64_t jwt_sum = sum_jwt_keys(bundle);

		if (bundle->has_valid_ca == has_valid_ca(bundle) && bundle->jwt_sum == jwt_sum)
			continue;
		bundle->has_valid_ca = has_valid_ca(bundle);
		bundle->jwt_sum = jwt_sum;
		bundle->jwks.len = 0;
		cache->changes++;
	}
}

struct bundle *bundle_new_empty(const char *name, struct arena *arena)
{
	struct bundle *bundle = arena_zalloc(arena, sizeof *bundle);
	Pb__Bundle *message = pb_new(&pb__bundle__descriptor, arena);

	message->trust_domain = name;
	bundle->message = message;
	bundle->id = arena_printf(arena, "spiffe://%s", name);
	bundle->x509_sum = sum_add(0, bundle->id, strlen(bundle->id));
	return bundle;
}

/* A SPIRE server can send a key for which a workload would reject the JWT bundles of all trust domains. */
static bool is_servable(const struct bundle *bundle, const Pb__JWTKey *key)
{
	struct err err = { 0 };

	if (trust_check_key(pb_span(key->public_key), &err) == CODE_OK)
		return true;
	log_warn("Skipped an unusable JWT key in a bundle", KV("trust_domain_id", bundle->id), KV("kid", key->key_id),
		 KV("error", err.text));
	return false;
}

struct span bundle_jwks(struct bundle *bundle)
{
	Pb__Bundle keys = *bundle->message;
	OWN_BUF text = { 0 };
	struct err err;

	if (bundle->jwks.len > 0)
		return bundle->jwks;
	keys.n_x509_authorities = keys.n_jwt_authorities = 0;
	keys.jwt_authorities = NULL;
	for (size_t i = 0; i < bundle->message->n_jwt_authorities; i++)
		if (is_unexpired(bundle, bundle->message->jwt_authorities[i]) &&
		    is_servable(bundle, bundle->message->jwt_authorities[i]))
			ARENA_PUSH(bundle->arena, keys.jwt_authorities, keys.n_jwt_authorities,
				   bundle->message->jwt_authorities[i]);
	if (jwks_write(&keys, JWKS_PLAIN, &text, &err) != CODE_OK) { /* the bundles of others are served all the same */
		log_error("Failed to encode the JWT keys of a bundle; serving an empty key set",
			  KV("trust_domain_id", bundle->id), KV("error", err.text));
		json_write_object(&text, J_ARRAY("keys"));
	}
	bundle->jwks = copy(&text, bundle->arena);
	return bundle->jwks;
}
