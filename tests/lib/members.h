/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_MEMBERS_H
#define TESTS_LIB_MEMBERS_H

#include "raft/replica.h"

/* Members that a test makes up, for what stands above a replica of its own: while they are here, replica_members
 * lists them, and replica_await_all reports `pending`. */
struct members {
	struct replica_member facts[3];
	size_t n;
	const char *pending; /* "n2,n3"; NULL: all have it */
	enum code code;      /* what waiting for them ends with */
	_Atomic int awaited; /* how often somebody has waited for all */
};
void members_use(struct members *members); /* NULL: the replica's own word; while no call is under way */

#endif
