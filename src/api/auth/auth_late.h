/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_AUTH_LATE_H
#define API_AUTH_AUTH_LATE_H

#include "api/call/call.h"
#include "store/view.h"

/* The rules by which a record adopts an SVID that it does not name (availability.md V4). The thief of a CA key can
 * forge such an SVID, so each rule applies only while its cause exists. The security model states each of them. */
enum late_rule {
	LATE_NONE,
	LATE_LEADERLESS, /* a member has renewed it without a leader, and cannot replay the renewal */
	LATE_OVERTAKEN,  /* a renewal that the agent had abandoned was committed later, and has replaced it */
	LATE_OLD_DISK,   /* the only server has issued it before this start, and its data directory is an older copy */
	LATE_RESTORED,   /* the record was restored, and is older than the SVID */
	LATE_LOST_CA,    /* the same, and the SVID's CA is in no journal (auth_upstream.h) */
};

struct late {
	enum late_rule rule;
	const char *elsewhere; /* the issuer, if it may still replay the renewal: the caller must not be denied */
};
enum code auth_late(struct call *call, struct view *view, const struct agent_record *record, struct late *out);

static inline bool late_is_possible(const struct late *late)
{
	return late->rule != LATE_NONE || late->elsewhere != NULL;
}

/* Makes the record adopt the caller's SVID. *is_adopted is false if the record has changed since it was read. */
enum code auth_adopt(struct call *call, const struct agent_record *record, enum late_rule rule, bool *is_adopted);

/* Before a denial with this reason, on which SPIRE's agent deletes its SVID. UNAVAILABLE: the agent could not replace
 * the SVID, and the server cannot be sure. It may have started with no data, with old data or with a wrong clock. */
enum code auth_check_denial(struct call *call, int reason);

/* Whether the peer has the key of one of the record's SVIDs. A CA key alone cannot forge that. */
bool auth_has_recorded_key(const struct agent_record *record, const struct auth_peer *peer);

#endif
