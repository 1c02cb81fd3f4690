/* SPDX-License-Identifier: Apache-2.0 */
/* Each attestor has its own task, so a hung service delays no other probe. */
#include "agent/attest/probes.h"

#include "base/fault.h"
#include "base/task.h"
#include "config/agent.h"

#include <unistd.h>

enum { RETRY_MS = 1000, PROBE_MS = 60 * 1000, LOG_MS = 60 * 1000 };

static void probe_once(struct workload_attestor *attestor, int64_t *logged_ms)
{
	const struct workload agent = { .pid = getpid(), .pool = attestor->probing.pool, .is_retry = true };
	struct err *result = &attestor->probing.result, err = { 0 };
	OWN_BUF selectors = { 0 };
	enum code rc = attestor->probe(attestor, &agent, &selectors, &err);

	if (rc == CODE_OK || rc == CODE_PERMISSION_DENIED || rc == CODE_NOT_FOUND) { /* verdicts on the agent */
		if (*logged_ms != 0)
			log_info("The workload attestor has recovered", KV("attestor", attestor->name));
		*logged_ms = 0;
		result->code = CODE_OK;
		return;
	}
	err_set(result, CODE_UNAVAILABLE, "workload attestor \"%s\" failed: %s", attestor->name, err.text);
	if (!task_cancelled() && log_is_due(logged_ms, LOG_MS))
		log_error("Agent is not ready", KV("error", result->text),
			  KV("remedy",
			     "check the attestor's settings, permissions and service; the agent keeps retrying"));
}

static void keep_probing(void *arg)
{
	struct workload_attestor *attestor = arg;
	int64_t logged_ms = 0, interval_ms = fault_number("attestor.probe_ms", PROBE_MS);

	do
		probe_once(attestor, &logged_ms);
	while (task_sleep(attestor->probing.result.code == CODE_OK ? interval_ms : RETRY_MS) == CODE_OK);
}

void attestor_probes_start(const struct config *config, struct conn_pool *pool)
{
	for (struct workload_attestor *at = config->agent->workload_attestors; at != NULL; at = at->next) {
		if (at->probe == NULL)
			continue;
		at->probing.pool = pool;
		err_set(&at->probing.result, CODE_UNAVAILABLE, "workload attestor \"%s\" has not responded yet",
			at->name);
		task_spawn(loop_self(), "probe an attestor", keep_probing, at);
	}
}

enum code attestor_probes_check(const struct config *config, struct err *err)
{
	for (const struct workload_attestor *at = config->agent->workload_attestors; at != NULL; at = at->next)
		if (at->probing.result.code != CODE_OK)
			return err_set(err, CODE_UNAVAILABLE, "%s", at->probing.result.text);
	return CODE_OK;
}
