/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_NAMES_H
#define AGENT_ATTEST_NAMES_H

#include "base/arena.h"
#include "base/err.h"

#include <stdbool.h>

struct names_query {
	bool group;
	bool everywhere; /* asks NSS for IDs that the file lacks, which loads its modules and may be slow */
	const unsigned *ids;
	size_t n;
};

/* Sets names[i] to the name of user or group ids[i], or to NULL if it has none. Reads /etc/passwd or /etc/group at most
 * once, on a worker thread, and caches a few names for 2 s. UNAVAILABLE: a lookup failed, and `names` has the names
 * that were found. CANCELLED: the task was cancelled. */
enum code names_of_ids(const struct names_query *query, struct arena *arena, const char **names, struct err *err);

#endif
