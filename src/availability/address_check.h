/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AVAILABILITY_ADDRESS_CHECK_H
#define AVAILABILITY_ADDRESS_CHECK_H

#include "availability/others.h"

/* Is it true what the other members advertise as their API addresses? They are needed on the day on which this node is
 * cut off from its peers (others.h): then it is too late to learn that `api_advertise` is wrong. So each of them is
 * tried while all is well: once soon after this node hears a leader, and seldom after. */

/* --- One address, pure: no clock, no socket. --- */

enum { ADVERTISED_ADDRESS_MAX = 300 };

struct address_watch {
	uint64_t member;
	char address[ADVERTISED_ADDRESS_MAX];
	bool open;       /* the member was up and held its port at the last step */
	int64_t next_ms; /* when it is tried next */
	unsigned failures; /* on end; the member was open all the time */
	bool unreachable, warned; /* warned: of this address, since it was last reached */
	char why[OTHERS_WORD_MAX];
};

/* Every few seconds. `open`: the member is up, holds its port by its own words of just now, and this node hears a leader. True: try it now. */
bool address_watch_step(struct address_watch *watch, const char *address, bool open, int64_t now_ms);
void address_watch_tried(struct address_watch *watch, const char *why, int64_t now_ms); /* why: it was not reached; NULL: it was */

/* --- All of them, by a task --- */

struct advertised;

enum code advertised_new(struct server *server, struct advertised **out, struct err *err); /* `server` must outlive it */
void advertised_run(struct advertised *advertised, struct loop *loop); /* begins */
void advertised_stop(struct advertised *advertised); /* what is under way ends soon, and with it the loop */
void advertised_free(struct advertised *advertised); /* after its loop; NULL is fine */
OWNABLE_STRUCT(advertised, advertised_free)

/* Why this node cannot reach the API address of a member that is up and holds its port; NULL: it can, or it is not known. In the arena. */
const char *advertised_why(struct advertised *advertised, uint64_t member, struct arena *arena);

#endif
