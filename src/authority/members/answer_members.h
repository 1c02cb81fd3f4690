/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_MEMBERS_ANSWER_MEMBERS_H
#define AUTHORITY_MEMBERS_ANSWER_MEMBERS_H

#include "authority/rotation/rotate.h"
#include "server/server.h"

/* What this node does for other members of its cluster: it signs for those whose authority agents cannot know yet
 * (availability.md V8), and carries out what an operator has asked another member to have done here. On a loop of its
 * own, so that the raft loop, where such requests arrive, never waits, and a burst of them delays no client of ours. */
struct deputy;

/* From now on requests are answered; `server` must outlive it. After rotation_new. */
struct deputy *deputy_open(struct server *server);
void deputy_close(
	struct deputy *deputy); /* what is under way is answered; while the rotation's loop runs. NULL is fine */
void deputy_free(struct deputy *deputy); /* after replica_stop. NULL is fine */

/* What a request to sign is answered: the encoded SignAnswer, or why not; FAILED_PRECONDITION: another member may. May wait. */
enum code deputy_sign(const struct server *server, struct span request, struct arena *arena, struct buf *answer,
		      struct err *err);

/* The other side: rotation_ask of the member of that name ("": of this node). From a task. */
enum code deputy_ask(struct server *server, const char *node, enum authority_kind kind, enum authority_op op,
		     const char *authority_id, const Pb__CallerRight *right, int64_t deadline_ms,
		     struct authority_answer *out, struct err *err);

/* In an AuthorityRequest, in place of an enum authority_op. The answer is the member's node_report. */
enum { DEPUTY_OP_REPORT = 64 };

#endif
