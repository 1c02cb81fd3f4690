/* SPDX-License-Identifier: Apache-2.0 */
/* Each attestor has its own task, so a hung service delays no other probe. */
#include "agent/attest/probes.h"

#include "base/fault.h"
#include "base/job.h"
#include "base/task.h"
#include "config/agent.h"

#include <unistd.h>

enum { RETRY_MS = 1000, PROBE_MS = 40 * 1000 };

static enum code probe(void *arg, struct err *err)
{
	struct workload_attestor *attestor = arg;
	const struct workload agent = { .pid = getpid(), .pool = attestor->probing.pool, .is_retry = true };
	struct err *result = &attestor->probing.result;
	OWN_BUF selectors = { 0 };
	enum code rc = attestor->probe(attestor, &agent, &selectors, err);

	if (rc != CODE_OK && rc != CODE_PERMISSION_DENIED && rc != CODE_NOT_FOUND) { /* not a verdict on the agent */
		err_wrap(err, CODE_UNAVAILABLE, "workload attestor \"%s\" failed", attestor->name);
		*result = *err;
		return CODE_UNAVAILABLE;
	}
	if (result->code != CODE_OK)
		job_forget(JOB_WORKLOAD_ATTESTOR, attestor->name);
	return result->code = CODE_OK;
}

void attestor_probes_start(const struct config *config, struct conn_pool *pool, bool are_required)
{
	int64_t every_ms = fault_number("attestor.probe_ms", job_time_ms(PROBE_MS));

	for (struct workload_attestor *at = config->agent->workload_attestors; at != NULL; at = at->next) {
		if (at->probe == NULL)
			continue;
		at->probing.pool = pool;
		at->probing.is_required = are_required;
		err_set(&at->probing.result, CODE_UNAVAILABLE, "workload attestor \"%s\" has not responded yet",
			at->name);
		job_start(loop_self(),
			  &(struct job_plan){ JOB_ATTESTOR_SERVICE, at->name, probe, at, every_ms,
					      are_required ? RETRY_MS : every_ms / 2, .waits_first = !are_required,
					      .message = are_required ? "Agent is not ready" : NULL, .is_error = true,
					      .fields = { KV("remedy", job_kinds[JOB_ATTESTOR_SERVICE].remedy) } });
	}
}

enum code attestor_probes_check(const struct config *config, struct err *err)
{
	const struct workload_attestor *first = config->agent->workload_attestors;

	for (const struct workload_attestor *at = first; at != NULL; at = at->next)
		if (at->probing.is_required && at->probing.result.code != CODE_OK)
			return err_set(err, CODE_UNAVAILABLE, "%s", at->probing.result.text);
	/* Both must fail: a caller can cause its own failures, and a plugin may fail only for the agent's process. */
	for (const struct workload_attestor *at = first; at != NULL; at = at->next)
		if (at->probing.result.code == CODE_OK || job_check(JOB_WORKLOAD_ATTESTOR, at->name, NULL) == CODE_OK)
			return CODE_OK;
	return first != NULL ? job_check(JOB_WORKLOAD_ATTESTOR, first->name, err) : CODE_OK;
}
