/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_HANDOVER_H
#define AGENT_SERVE_HANDOVER_H

#include "agent/serve/sockets.h"

/* `run -handover`: a new agent starts beside the old one, with the same socket path and the same agent ID.
 *
 * 1. The new agent waits for its workload attestors, attests, and syncs. Until then the old agent serves.
 * 2. The new agent renames its socket over the path, so the path always leads to a listener.
 * 3. The old agent is now on standby. It drains its connections, and stays ready, or Kubernetes would delete it.
 * 4. If the new agent stops, it puts the old socket back. If it crashes, the old agent binds the path again.
 *
 * The agents exchange no data. Each attestation invalidates the other agent's SVID, so an agent on standby attests only
 * to finish a call. */
extern const struct handover_policy handover_policy;

/* Like rpc_bind, but replaces a socket atomically. Blocks. */
enum code handover_bind(struct rpc_socket *socket, const char *path, mode_t mode, struct err *err);

bool handover_is_standby(const struct rpc_socket *socket);
void handover_drain(struct rpc_socket *socket); /* to be called repeatedly while another agent has the path */

/* Before the agent exits. If another agent can serve, waits until the clients have moved there. */
void handover_leave(struct agent *agent);

#endif
