/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLIENT_WORKLOAD_H
#define CLIENT_WORKLOAD_H

#include "client/client.h"
#include "grpc/workload.h"

/* On a new connection to the socket of an agent: asks for our X509-SVIDs. Pb__WorkloadX509SVIDResponse come by
 * client_recv, one at once and another whenever something changes. */
enum code workload_ask(struct client *client, struct err *err);

/* All of it, once: the first X509-SVID that the agent has for us. Texts name the socket. */
enum code workload_fetch(const char *socket, int64_t timeout_ms, struct own_svid **out, struct err *err);

#endif
