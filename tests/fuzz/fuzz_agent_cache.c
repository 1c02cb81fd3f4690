/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's persisted cache. Each part of the input (see input_part) is a message of kept.proto. The target adds the
 * lengths and checksums, so that mutations reach the content. An input that begins with "RAW" is the rest of the file.
 *
 * A rejected file leaves the cache empty. An accepted file gives a consistent cache, which is the same after the agent
 * has rewritten the file and read it again. Another owner's file, or one with a damaged message, is rejected. */
#include "agent/cache/kept.h"
#include "base/clock.h"
#include "base/log.h"
#include "fuzz/input.h"
#include "proto/pb.h"

#include <glob.h>

#define OWNER "the agent's SVID"
enum { JWTS_MAX = 4 };

OWNABLE_STRUCT(cache, cache_free)

static struct cache *load(const char *owner)
{
	struct cache *cache = cache_new(JWTS_MAX);

	kept_open(cache, test_dir(), input_text(owner));
	return cache;
}

/* The name of the directory contains a hash, so the agent creates it once. */
static void write_cache(const struct buf *file)
{
	static char directory[128];

	if (directory[0] == '\0') {
		OWN_STRUCT(cache) cache = load(OWNER);
		OWN_BUF pattern = { 0 };
		glob_t found;

		cache->is_known = true;
		kept_flush(cache);
		buf_printf(&pattern, "%s/*", test_dir());
		assert(glob(buf_text(&pattern), 0, NULL, &found) == 0);
		snprintf(directory, sizeof directory, "%s", strrchr(found.gl_pathv[0], '/') + 1);
		globfree(&found);
	}
	input_write(directory, "cache", buf_span(file));
}

static void put_message(struct buf *file, struct span message)
{
	const uint32_t head[2] = { (uint32_t)message.len, (uint32_t)sum_add(0, message.data, message.len) };

	buf_append(file, head, sizeof head);
	buf_append(file, message.data, message.len);
}

static bool is_empty(const struct cache *cache)
{
	return !cache->is_known && cache->n_records + cache->n_svids + cache->n_jwts == 0 && cache->bundles == NULL;
}

static bool is_matched(const struct cache *cache, const struct record *record, struct arena *arena)
{
	struct record **matches;

	for (size_t n = cache_match(cache, record->selectors, arena, &matches); n > 0; n--)
		if (matches[n - 1] == record)
			return true;
	return false;
}

/* Returns a checksum of the content that does not depend on the order of the records. */
static uint64_t check_content(const struct cache *cache)
{
	OWN_STRUCT(arena) arena = arena_new();
	size_t bucket, records = 0, svids = 0, jwts = 0;
	uint64_t sum = 0;

	CACHE_FOR (record, bucket, cache) {
		const struct svid *svid = record_svid(record);
		OWN_BUF bytes = { 0 };

		assert(cache_find(cache, record->id) == record &&
		       is_matched(cache, record, arena) == !record->is_stored);
		records++;
		svids += record->svid != NULL;
		pb_encode(record_entry(record, arena), &bytes);
		if (svid != NULL) {
			buf_printf(&bytes, "%lld %lld", (long long)svid->not_after_s, (long long)svid->renew_at_s);
			buf_append(&bytes, svid->chain.data, svid->chain.len);
			buf_append(&bytes, svid->key.data, svid->key.len);
		}
		sum += sum_add(0, bytes.data, bytes.len);
	}
	for (const struct bundle *bundle = cache->bundles; bundle != NULL; bundle = bundle->next) {
		assert(cache_bundle(cache, bundle->message->trust_domain) == bundle);
		sum = sum_add(sum, bundle->encoded.data, bundle->encoded.len);
	}
	LIST_FOR (item, &cache->jwts) {
		const struct jwt *jwt = LIST_ITEM(item, struct jwt, link);

		sum = sum_add(sum_add(sum, jwt->key, JWT_KEY_LEN), jwt->token, strlen(jwt->token));
		sum = sum_add(sum, &jwt->not_after_s, sizeof jwt->not_after_s);
		jwts++;
	}
	assert(records == cache->n_records && svids == cache->n_svids && jwts == cache->n_jwts && jwts <= JWTS_MAX);
	return sum;
}

static void check_round_trip(struct cache *cache)
{
	const int64_t began_s = clock_wall_s();
	const uint64_t sum = check_content(cache);
	OWN_STRUCT(cache) again = NULL;

	kept_flush(cache);
	again = load(OWNER);
	assert(again->is_known);
	assert(check_content(again) == sum || clock_wall_s() != began_s); /* an SVID may have expired */
}

static void check_rejected(const struct buf *file, const char *owner)
{
	OWN_STRUCT(cache) cache = NULL;

	write_cache(file);
	cache = load(owner);
	assert(is_empty(cache));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const bool is_raw = size >= 3 && memcmp(data, "RAW", 3) == 0;
	struct span rest = { data, size }, last = { 0 };
	OWN_STRUCT(cache) cache = NULL;
	OWN_BUF file = { 0 }, stranger = { 0 };

	setenv("RUNTIME_DIRECTORY", test_dir(), 1);
	log_set_level(LOG_FATAL);
	put_message(&file, input_text("\x0a\x10" OWNER));
	if (is_raw)
		buf_append(&file, data + 3, size - 3);
	while (!is_raw && rest.len > 0)
		put_message(&file, last = input_part(&rest));
	write_cache(&file);
	cache = load(OWNER);
	if (!cache->is_known) {
		assert(is_empty(cache));
		return 0;
	}
	check_round_trip(cache);
	if (size % 2 == 0) {
		buf_printf(&stranger, "%*s", (int)size + 1, ""); /* too long to occur in the input */
		check_rejected(&file, buf_text(&stranger));
	} else if (last.len > 0) {
		file.data[file.len - 1] ^= 1;
		check_rejected(&file, OWNER);
	}
	return 0;
}
