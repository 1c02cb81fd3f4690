/* SPDX-License-Identifier: Apache-2.0 */
/* The limits are in a fixed table and not in the callers' accounts, so a caller gains nothing by reconnecting.
 * A caller shares a limit with another only while all limits are in use. */
#include "agent/attest/caller_log.h"

#include "base/clock.h"
#include "base/sum.h"

#include <string.h>

enum { LIMITS = 256, BURST = 50, INTERVAL_MS = 1000, QUIET_MS = 60 * 1000 };
enum { TENANT_FACTOR = 4 }; /* all users of a tenant together get this many times as much */

struct limit {
	uint64_t key;
	int64_t written_ms, exceeded_ms;
	uint32_t burst, dropped;
};

static struct limit *limit_of(const struct owner *owner, size_t levels, const char *msg)
{
	static struct limit limits[2][LIMITS];
	struct limit *table = limits[levels - 1], *oldest = table;
	uint64_t key = sum_add(sum_add(0, owner->keys, levels * sizeof owner->keys[0]), msg, strlen(msg));

	for (struct limit *at = table; at < table + LIMITS; at++) {
		if (at->key == key)
			return at;
		oldest = at->written_ms < oldest->written_ms ? at : oldest;
	}
	if (oldest->burst > 0 && clock_mono_ms() - oldest->written_ms < QUIET_MS)
		return &table[(key ^ key >> 32) % LIMITS];
	*oldest = (struct limit){ .key = key };
	return oldest;
}

static bool allows(struct limit *limit, unsigned factor)
{
	int64_t now_ms = clock_mono_ms();

	if (limit->burst == BURST * factor && now_ms - limit->exceeded_ms >= QUIET_MS)
		limit->burst = 0;
	if (limit->burst < BURST * factor) {
		limit->burst++;
		limit->written_ms = limit->exceeded_ms = now_ms;
		return true;
	}
	if (log_is_due(&limit->written_ms, INTERVAL_MS / factor))
		return true;
	limit->exceeded_ms = now_ms;
	return false;
}

bool caller_log_is_due(struct owner owner, const char *msg, int64_t *dropped)
{
	struct limit *user = limit_of(&owner, 2, msg);

	if (!allows(user, 1) || !allows(limit_of(&owner, 1, msg), TENANT_FACTOR)) {
		user->dropped++;
		return false;
	}
	*dropped = user->dropped;
	user->dropped = 0;
	return true;
}

uint64_t caller_user_key(struct owner owner)
{
	return sum_add(0, owner.keys, 2 * sizeof owner.keys[0]);
}
