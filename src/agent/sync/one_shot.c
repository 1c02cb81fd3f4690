/* SPDX-License-Identifier: Apache-2.0 */
/* Each attempt builds a small agent on a private loop. That agent has no saved cache, so it cannot disturb one that is
 * running. */
#include "agent/sync/one_shot.h"

#include "agent/sync/inside.h"
#include "base/clock.h"
#include "base/reason.h"
#include "base/task.h"

#include <errno.h>

struct attempt {
	struct agent agent;
	const struct enrollment_token *token; /* only to verify the servers */
	int64_t timeout_ms;
	struct err *err;
	enum code rc;
};

static enum code verify(struct attempt *attempt, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;

	task_limit(clock_mono_ms() + attempt->timeout_ms);
	TRY(trust_pinned_roots(&attempt->agent, attempt->token, err));
	return fetch_own_bundle(attempt->agent.stranger, arena, &bundle, err);
}

static enum code attest(struct agent *agent, struct err *err)
{
	TRY(bootstrap(agent, err));
	TRY(own_svid_attest(agent, err));
	while (agent->persist.since_ms != 0 && may_wait_for_file(agent)) /* the token is spent */
		TRY(condition_wait(&agent->progress, INT64_MAX));
	if (agent_check_disk(agent, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "the servers accepted the token");
	return CODE_OK;
}

static void run_attempt(void *arg)
{
	struct attempt *attempt = arg;

	attempt->rc = attempt->token != NULL ? verify(attempt, attempt->err) : attest(&attempt->agent, attempt->err);
}

static enum code open_and_run(struct attempt *attempt, struct loop *loop, struct err *err)
{
	struct agent *agent = &attempt->agent;

	TRY(uplink_new(agent->config, agent->pool, &agent->uplink, err));
	TRY(uplink_new(agent->config, agent->pool, &agent->stranger, err));
	if (attempt->token == NULL)
		TRY(data_dir_load(agent, err));
	if (!loop_run_task(loop, run_attempt, attempt))
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "cannot start a task: out of memory");
	return attempt->rc;
}

static enum code run_once(const struct config *config, struct attempt *attempt, struct err *err)
{
	struct loop *loop = loop_new_private("enroll");
	struct agent *agent = &attempt->agent;
	enum code rc;

	if (loop == NULL)
		return err_errno(err, CODE_RESOURCE_EXHAUSTED, errno, "cannot create an event loop", NULL);
	loop_disable_heartbeat(loop);
	attempt->err = err;
	*agent = (struct agent){ .config = config,
				 .pool = conn_pool_new(loop),
				 .cache = cache_new(0),
				 .attestor = node_attestor_of(config) };
	condition_init(&agent->work);
	condition_init(&agent->progress);
	rc = open_and_run(attempt, loop, err);
	conn_pool_abort(agent->pool);
	loop_free(loop);
	conn_pool_free(agent->pool);
	agent_close(agent);
	return rc;
}

enum code agent_verify_servers(const struct config *config, const struct enrollment_token *token, int64_t timeout_ms,
			       struct err *err)
{
	return run_once(config, &(struct attempt){ .token = token, .timeout_ms = timeout_ms }, err);
}

enum code agent_attest_once(const struct config *config, struct err *err)
{
	return run_once(config, &(struct attempt){ 0 }, err);
}

bool agent_error_is_final(const struct err *err)
{
	return is_final(err->code) || err->reason == REASON_WRONG_PROTOCOL;
}
