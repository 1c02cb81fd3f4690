/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_AUTH_LATE_H
#define API_AUTH_AUTH_LATE_H

#include "api/call/call.h"
#include "store/view.h"

/* An agent presents an SVID that its record does not know, but that is later than the record (availability.md V4): was
 * it given out by a member that could not tell the others? */
struct late {
	bool possible;         /* later than the record, and signed directly by a member's untainted CA, or lost_ca */
	const char *elsewhere; /* that member, if it is cut off or has renewals to replay: it may know the SVID; NULL:
				  not so */
	bool adopt;            /* the record was brought back from a copy: it may take the SVID over, once */
	bool leaderless;       /* a leaderless member has issued it (leaderless_svid.h): the record may adopt it */
	bool lost_ca;          /* with `adopt`: its CA is in no journal (auth_upstream.h) */
	bool went_back;        /* this server alone gives out SVIDs, and notes them first: its disk is an older copy */
	bool overtaken;        /* an unused renewal has replaced it in the record: a slow node can sign and commit a
				  request after the agent has given it up and has renewed at another node */
};
enum code auth_late(struct call *call, struct view *view, const struct agent_record *record, struct late *out);

#endif
