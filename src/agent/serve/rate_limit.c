/* SPDX-License-Identifier: Apache-2.0 */
/* A bucket is stored as the time at which it is full again, and only until then. So the list holds at most the selector
 * sets that have called within the last second. */
#include "agent/serve/rate_limit.h"

#include "agent/cache/texts.h"
#include "agent/serve/attestation.h"
#include "agent/serve/sockets.h"
#include "base/clock.h"
#include "base/string_list.h"

#include <openssl/sha.h>

enum { SECOND_US = 1000 * 1000 };

struct bucket {
	uint8_t key[SHA256_DIGEST_LENGTH]; /* of the method and the selectors, which a workload can influence */
	int64_t full_at_us;
};

static int64_t limit_of(const struct rpc_call *call)
{
	static const char methods[RATE_LIMITS][20] = {
		[RATE_X509_SVID] = "FetchX509SVID",       [RATE_JWT_SVID] = "FetchJWTSVID",
		[RATE_X509_BUNDLES] = "FetchX509Bundles", [RATE_JWT_BUNDLES] = "FetchJWTBundles",
		[RATE_STREAM_SECRETS] = "StreamSecrets",  [RATE_FETCH_SECRETS] = "FetchSecrets",
	};
	const int64_t *limits = call->agent->config->agent->rate_limits;

	for (size_t i = 0; i < RATE_LIMITS; i++)
		if (limits[i] > 0 && strcmp(methods[i], call->method->name) == 0)
			return limits[i];
	return 0;
}

/* An attestor may return the same selectors in any order. */
static void make_key(const char *method, const char *selectors, struct arena *arena, uint8_t *key)
{
	const char **sorted = NULL;
	OWN_BUF text = { 0 };
	size_t n = 0;

	TEXTS_FOR (selector, selectors) {
		ARENA_PUSH(arena, sorted, n, selector);
	}
	if (n > 0)
		strings_sort(sorted, n);
	buf_append(&text, method, strlen(method) + 1);
	for (size_t i = 0; i < n; i++)
		buf_append(&text, sorted[i], strlen(sorted[i]) + 1);
	SHA256(text.data, text.len, key);
}

/* Removes the full buckets, and returns the bucket with the key of `fresh`, which is added if necessary. */
static struct bucket *find_bucket(struct buf *list, const struct bucket *fresh, int64_t now_us)
{
	struct bucket *buckets = (void *)list->data;
	size_t n = list->len / sizeof *buckets, kept = 0;

	for (size_t i = 0; i < n; i++)
		if (buckets[i].full_at_us > now_us)
			buckets[kept++] = buckets[i];
	list->len = kept * sizeof *buckets;
	for (size_t i = 0; i < kept; i++)
		if (memcmp(buckets[i].key, fresh->key, sizeof fresh->key) == 0)
			return &buckets[i];
	buf_append(list, fresh, sizeof *fresh);
	buckets = (void *)list->data;
	return &buckets[kept];
}

enum code rate_limit_check(const struct rpc_call *call, struct err *err)
{
	int64_t limit = limit_of(call), now_us, cost_us;
	OWN_STRUCT(arena) arena = NULL;
	struct bucket fresh, *bucket;
	const char *path;

	if (limit == 0)
		return CODE_OK;
	arena = arena_new();
	fresh.full_at_us = now_us = clock_mono_us();
	cost_us = SECOND_US / limit;
	make_key(call->method->name, call->attestation->selectors, arena, fresh.key);
	bucket = find_bucket(&call->agent->sockets->rate_buckets, &fresh, now_us);
	if (bucket->full_at_us + cost_us <= now_us + SECOND_US) {
		bucket->full_at_us += cost_us;
		return CODE_OK;
	}
	path = arena_printf(arena, "/%s/%s", call->service->name, call->method->name);
	if (call->agent->config->metrics_enabled)
		metric_add(metric_get(METRIC_COUNTER, "workload_api_rate_limit_exceeded",
				      METRIC_LABELS({ "method", path })),
			   1);
	return err_set(err, CODE_UNAVAILABLE, "rate limit exceeded for %s", path);
}
