/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_REMOTE_VALUE_H
#define AGENT_ATTEST_REMOTE_VALUE_H

#include "base/arena.h"
#include "base/condition.h"

#include <stdbool.h>

/* A value that an attestor fetches from another service. All callers share one request. While the service fails or
 * hangs, the last value stays usable for an hour. */
struct remote_value {
	/* Set by the owner; the other fields begin as zeros. */
	const char *name; /* for the log */
	/* Builds the value in `arena`, and may wait. NOT_FOUND discards the last value; other errors keep it. */
	enum code (*fetch)(struct remote_value *remote, struct arena *arena, const void **out, struct err *err);
	int64_t hold_ms, failure_hold_ms; /* how long callers share a result */
	int64_t refresh_ms;               /* between requests while there are no callers */
	/* Optional. Frees the struct after `idle_ms` without a caller, or if there is no value to keep. */
	void (*release)(struct remote_value *remote);
	int64_t idle_ms;

	bool is_changing;   /* set by a caller that expects a change, so that the next refresh comes early */
	int64_t fetched_ms; /* when the request for the last value began */

	/* Private. */
	enum { REMOTE_STOPPED, REMOTE_FETCHING, REMOTE_HOLDING, REMOTE_IDLE } state;
	struct condition changed;
	struct arena *arena;
	const void *value;
	struct err error; /* of the last request */
	int64_t requested_ms, used_ms, warned_ms;
};

/* OK: the value is current. A caller that can do without a current value waits only for the first second of a request,
 * and not at all after a failed request. After CANCELLED, `remote` may have been released. */
enum code remote_value_update(struct remote_value *remote, bool needs_current, struct err *err);

/* The last value, valid until the next wait. NULL: there is none, or it is too old. */
const void *remote_value_last(const struct remote_value *remote);

#endif
