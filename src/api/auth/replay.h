/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_REPLAY_H
#define API_AUTH_REPLAY_H

#include "api/call/call.h"
#include "base/loop.h"
#include "server/server.h"

/* Renewals without a leader, as calls and tasks (renewals.h is their journal; availability.md V4). */

/* In a task: a renewal of what the caller presents, on the disk when it returns OK. UNAVAILABLE: it is not. */
enum code replay_note_renewal(struct call *call, const struct agent_record *record, const Pb__AgentSvid *svid);
/* The first use of what the caller presents; says in the log if it cannot be noted. */
void replay_note_use(struct call *call, const struct agent_record *record);
/* In a task, with a leader: what has been given out to this agent without one is replayed before anything new. Waits a
 * little, then UNAVAILABLE. `record` is the caller's, as the state has it. */
enum code replay_await(struct call *call, const struct agent_record *record);

/* A task that replays what there is whenever this node is led. */
void replay_run(struct server *server, struct loop *loop);

#endif
