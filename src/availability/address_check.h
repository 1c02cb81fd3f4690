/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AVAILABILITY_ADDRESS_CHECK_H
#define AVAILABILITY_ADDRESS_CHECK_H

#include "availability/member_probe.h"

/* Verifies the API addresses that the other members advertise. A partitioned node needs them (leader_poll.h), and then
 * it is too late to learn that `api_advertise` is wrong. So each address is probed while the cluster is healthy: soon
 * after this node has found a leader, and seldom afterwards. */

/* --- The schedule of one address, without a clock or sockets --- */

struct address_check_member {
	uint64_t member;
	char address[300];
	bool open;         /* the argument of the last step */
	int64_t next_ms;   /* of the next probe */
	unsigned failures; /* in a row, while the member was open */
	bool unreachable;
	bool warned; /* since the address was last reached */
	char why[MEMBER_PROBE_TEXT];
};

/* Call it every few seconds. `open`: this node has a leader, and the member has just reported that its port is open.
 * Returns true if a probe is due. */
bool address_check_step(struct address_check_member *watch, const char *address, bool open, int64_t now_ms);
/* Records a probe. `why` is NULL if it succeeded. */
void address_check_record(struct address_check_member *watch, const char *why, int64_t now_ms);

/* --- All members --- */

struct address_check;

struct address_check *address_check_new(struct server *server); /* `server` must outlive it */
void address_check_run(struct address_check *check, struct loop *loop);
void address_check_free(struct address_check *check); /* after its loop has stopped; NULL is fine */

/* From any thread: why a member's open API port is unreachable, in the arena. NULL: no fault is known. */
const char *address_check_failure(struct address_check *check, uint64_t member, struct arena *arena);

#endif
