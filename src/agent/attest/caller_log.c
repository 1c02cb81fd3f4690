/* SPDX-License-Identifier: Apache-2.0 */
/* The limits are in a fixed hash table and not in the callers' accounts, so a caller gains nothing by reconnecting.
 * Callers whose hashes collide share a limit. */
#include "agent/attest/caller_log.h"

#include "base/clock.h"
#include "base/sum.h"

#include <string.h>

enum { LIMITS = 64, BURST = 50, INTERVAL_MS = 1000, QUIET_MS = 60 * 1000 };
enum { TENANT_FACTOR = 4 }; /* all users of a tenant together get this many times as much */

struct limit {
	int64_t written_ms, exceeded_ms;
	uint32_t burst, dropped;
};

static struct limit *limit_of(const struct owner *owner, size_t levels, const char *msg)
{
	static struct limit limits[2][LIMITS];
	uint64_t sum = sum_add(sum_add(0, owner->keys, levels * sizeof owner->keys[0]), msg, strlen(msg));

	return &limits[levels - 1][(sum ^ sum >> 32) % LIMITS];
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
