/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AVAILABILITY_RENEWALS_H
#define AVAILABILITY_RENEWALS_H

#include "base/arena.h"
#include "base/err.h"
#include "base/own.h"
#include "command.pb-c.h"
#include "store/view.h"

/* What this node has given out to agents while it heard no leader (availability.md V4): renewed SVIDs, and their first
 * use. It stands in a journal (data_dir/node/renewals) before the agent is told, and is replayed, as one command for
 * each agent, once a leader is heard. Until then it lies over the records of the state. Thread-safe; what is noted or
 * settled blocks on the disk. */
struct renewals;
#define RENEWALS_FILE "node/renewals" /* in data_dir */

enum code renewals_open(const char *path, const char *owner, struct renewals **out, struct err *err);
void renewals_close(struct renewals *renewals); /* NULL is fine */
OWNABLE_STRUCT(renewals, renewals_close)

/* Is there anything that has not been replayed? Cheap. NULL: no. */
bool renewals_pending(struct renewals *renewals);

/* The record as this node has moved it on; false: it has not, or the state has gone another way since (a ban, another
 * attestation, a renewal elsewhere), and the record stays what it is. Strings are in the arena. */
bool renewals_overlay(struct renewals *renewals, struct agent_record *record, struct arena *arena);

/* `record` is the state's. A renewal of the SVID that was presented; the first use of a renewed one (nothing is noted
 * if the presented one is the current one already). FAILED_PRECONDITION: `presented` is neither the current nor the
 * renewed one; UNAVAILABLE, RESOURCE_EXHAUSTED: it cannot be noted, and so nothing has happened. */
enum code renewals_note_renewal(struct renewals *renewals, const struct agent_record *record, const char *presented,
				const Pb__AgentSvid *svid, struct err *err);
enum code renewals_note_use(struct renewals *renewals, const struct agent_record *record, const char *presented,
			    struct err *err);

/* Up to `max` of what is to be replayed, in the arena; -> how many. */
struct renewal {
	const Pb__AgentReplay *message;
	uint64_t number; /* of what it says: it may be said anew meanwhile */
};
size_t renewals_list(struct renewals *renewals, size_t max, struct arena *arena, struct renewal **out);

/* Replayed, or dropped: these are done. What has been noted of such an agent meanwhile goes on from there. */
enum code renewals_settle(struct renewals *renewals, const struct renewal *done, size_t n, struct err *err);

#endif
