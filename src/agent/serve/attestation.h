/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_ATTESTATION_H
#define AGENT_SERVE_ATTESTATION_H

#include "agent/serve/rpc.h"

/* The selectors of a process. Calls of one process share one copy, which is charged to that process. If an attestor has
 * failed, the selectors are incomplete: they may grant an identity, but never prove that the process has none. */
struct workload_attestation {
	char *selectors;  /* texts.h; valid until the next wait */
	uint64_t failed;  /* see workload_attest */
	uint32_t version; /* counts the retries that have changed the selectors */

	/* Private. */
	unsigned refs;
	pid_t pid;
	bool is_of_caller;
	size_t len; /* of the selectors */
	struct rpc_socket *socket;
	struct account *process;
	struct task *retry;
};

/* These set call->attestation or call->subject, and may wait. They fail only with CANCELLED or RESOURCE_EXHAUSTED.
 *
 * A process has one attestation in flight. A call shares the result of an attestation that began after the call
 * arrived, and never that of an earlier one: the process may have executed another program in between. */
enum code attestation_of_caller(struct rpc_call *call, struct err *err);
enum code attestation_of_subject(struct rpc_call *call, pid_t pid, struct err *err);
enum code attestation_of_selectors(struct rpc_call *call, struct buf *selectors, struct err *err);

/* UNAVAILABLE if the selectors are incomplete. */
enum code attestation_check_complete(const struct workload_attestation *attestation, struct err *err);
/* The same, for a process that is about to be denied an identity. Reports the process to the servers. */
enum code attestation_refuse(const struct workload_attestation *attestation, struct err *err);

/* If the selectors are incomplete, attests the process again in the background, with backoff, for as long as a call
 * uses them. A better result replaces the selectors, and the streams that use them are resumed. Accepts NULL. */
void attestation_retry(struct workload_attestation *attestation);

void attestation_release(struct workload_attestation *attestation); /* accepts NULL */

#endif
