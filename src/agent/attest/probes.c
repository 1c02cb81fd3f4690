/* SPDX-License-Identifier: Apache-2.0 */
/* Each attestor has its own task, so a hung service delays no other probe. */
#include "agent/attest/probes.h"

#include "agent/attest/caller_log.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/reason.h"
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

	/* The other two codes are verdicts on the agent's process. */
	attestor->probing.has_failed = rc != CODE_OK && rc != CODE_PERMISSION_DENIED && rc != CODE_NOT_FOUND;
	if (attestor->probing.has_failed) {
		err_wrap(err, CODE_UNAVAILABLE, "workload attestor \"%s\" failed", attestor->name);
		*result = *err;
		return CODE_UNAVAILABLE;
	}
	if (result->code != CODE_OK)
		job_forget(PROBLEM_ATTESTOR_FAILING, attestor->name);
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
			  &(struct job_plan){
				  PROBLEM_ATTESTOR_UNAVAILABLE, at->name, probe, at, every_ms,
				  are_required ? RETRY_MS : every_ms / 2, .waits_first = !are_required,
				  .message = are_required ? "Agent is not ready" : NULL, .is_error = true,
				  .fields = { KV("remedy", problem_kinds[PROBLEM_ATTESTOR_UNAVAILABLE].remedy) } });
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
		if (at->probing.result.code == CODE_OK ||
		    job_check(PROBLEM_ATTESTOR_FAILING, at->name, NULL) == CODE_OK)
			return CODE_OK;
	return first != NULL ? job_check(PROBLEM_ATTESTOR_FAILING, first->name, err) : CODE_OK;
}

/* --- failures of calls --- */

/* Process 1 is a sample that no caller controls. It is hidden by hidepid, and its program by a missing capability. */
static bool can_inspect_processes(const struct workload_attestor *attestor)
{
	const struct workload sample = { .pid = 1 };
	OWN_BUF status = { 0 }, path = { 0 };
	char first;

	return workload_read(&sample, "status", &status, NULL) == CODE_OK &&
	       (!attestor->reads_programs || readlink(workload_path(&sample, "exe", &path), &first, 1) >= 0);
}

/* A caller controls its program, its cgroup and its exit, so it can make any attestor fail for itself. A failure
 * therefore counts only with a second witness: the agent's own check, or another user whose call failed just before. */
void attestor_note_call(struct workload_attestor *attestor, enum code rc, const struct err *err)
{
	uint64_t user = caller_user_key(task_owner()), previous = attestor->probing.failed_user;

	if (rc == CODE_PERMISSION_DENIED || rc == CODE_NOT_FOUND || rc == CODE_ABORTED ||
	    (rc != CODE_OK && err->reason == REASON_TOO_LARGE))
		return; /* a verdict on the caller */
	attestor->probing.failed_user = rc != CODE_OK ? user : 0;
	if (rc == CODE_OK || attestor->probing.has_failed || (previous != 0 && previous != user) ||
	    !can_inspect_processes(attestor))
		job_report(PROBLEM_ATTESTOR_FAILING, attestor->name, rc, err->text);
}
