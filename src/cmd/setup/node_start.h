/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SETUP_NODE_START_H
#define CMD_SETUP_NODE_START_H

#include "cli/client.h"
#include "cluster.pb-c.h"
#include "cmd/setup/node_plan.h"

/* The second half of `init` and `join`: writes the files, starts the service, and waits for the node.
 *
 * Whether it succeeds or fails, it removes -bootstrap and the token again. After a failure, a node without data is
 * stopped and disabled. A node that a cluster has admitted keeps running, because the cluster may need its vote. */

/* Prints the plan, and writes the configuration and the shared settings. Call it before node_start_service. */
enum code node_write_config(struct node_plan *plan, struct err *err);

/* `token` is the text of plan->token, or NULL. *status is NULL if no server runs, under -dry-run or -no-start. */
enum code node_start_service(struct node_plan *plan, const char *token, Pb__ClusterStatus **status, struct err *err);

/* One call of the Cluster service at the node's own socket, whatever the environment or a login says. */
enum code node_call(const struct node_plan *plan, struct rpc rpc, struct err *err);

/* "voter", "spare", "signer" or "learner" */
const char *node_role(const Pb__ClusterStatus *status);

/* The verdict and the problems; without a status, how to start the server. */
void node_print_outcome(const struct node_plan *plan, const Pb__ClusterStatus *status);
/* The same as the members of a JSON object. */
void node_put_outcome(struct buf *out, const struct node_plan *plan, const Pb__ClusterStatus *status);

#endif
