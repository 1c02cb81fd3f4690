/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_WORKLOAD_CLIENT_H
#define AGENT_ATTEST_WORKLOAD_CLIENT_H

#include "grpc/workload.h"
#include "types.pb-c.h"

/* Calls to the Workload API of another agent, from which this agent bootstraps. They wait in a task. Every error is
 * UNAVAILABLE, so that the agent retries: the other agent may not be running yet, or may not have the entry yet. */

/* Returns this process's default X509-SVID. */
enum code workload_client_svid(const char *socket_path, struct own_svid **out, struct err *err);

/* Returns the X.509 authorities of `trust_domain`, in the arena. */
enum code workload_client_bundle(const char *socket_path, const char *trust_domain, struct arena *arena,
				 Pb__Bundle **out, struct err *err);

#endif
