/* SPDX-License-Identifier: Apache-2.0 */
/* All of these jobs have the same interval, so an idle agent wakes up once for them. */
#include "agent/conditions.h"

#include "agent/attest/node.h"
#include "agent/cache/kept.h"
#include "agent/serve/sockets.h"
#include "agent/serve/usage.h"
#include "agent/sync/inside.h"
#include "agent/sync/one_shot.h"
#include "agent/sync/report.h"
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/job.h"
#include "base/offload.h"
#include "base/path.h"
#include "ca/chain.h"
#include "ca/x509.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

enum { EVERY_MS = 20 * 1000 };

/* On a machine that is behind by more than the backdating, each new SVID is not valid yet. A clock that is ahead only
 * shortens lifetimes, and a slow response makes it seem further ahead. */
enum { BEHIND_LIMIT_S = X509_BACKDATE_S, AHEAD_LIMIT_S = 3 * X509_BACKDATE_S };

/* The server's time is kept relative to the boot clock, so a jump of this machine's clock shows without a sync. */
static enum code check_clock(void *arg, struct err *err)
{
	struct agent *agent = arg;
	int64_t ahead_s = (clock_wall_ms() - clock_boot_ms() - agent->server_boot_ms) / 1000;
	OWN_STRUCT(arena) arena = arena_new();

	if (agent->server_boot_ms == 0 || (ahead_s > -BEHIND_LIMIT_S && ahead_s < AHEAD_LIMIT_S)) {
		agent->clock_failures = 0;
		return CODE_OK;
	}
	/* The server's clock may be the one that gets corrected. Then all its agents ask, so they back off. */
	if ((agent->clock_failures & (agent->clock_failures + 1)) == 0)
		report_soon(agent);
	agent->clock_failures++;
	return err_set(err, CODE_OUT_OF_RANGE, "it is %s %s", duration_rounded(llabs(ahead_s), arena),
		       ahead_s > 0 ? "ahead" : "behind");
}

static enum code check_certificate(void *path, struct err *err)
{
	OWN_CERTS certs = { 0 };

	TRY(certs_load(path, &certs, err));
	certs_report(&certs, CERTS_CHAIN, PROBLEM_CERTIFICATE, path);
	return CODE_OK;
}

/* An SVID that is still needed is requested again within the interval. */
static enum code check_svids(void *arg, struct err *err)
{
	const struct cache *cache = ((struct agent *)arg)->cache;

	RECORDS_FOR (record, &cache->active)
		if (record->refused_ms != 0 && clock_mono_ms() - record->refused_ms < EVERY_MS)
			return err_set(err, CODE_UNAVAILABLE, "the requests for %s keep failing", record->spiffe_id);
	return CODE_OK;
}

static enum code find_file(void *path, struct err *err)
{
	return access(path, F_OK) == 0 || errno != ENOENT ? CODE_OK
							  : err_errno(err, CODE_NOT_FOUND, errno, "find", path);
}

/* Loads the identity as the next start would. */
static enum code find_identity(void *arg, struct err *err)
{
	const struct config *config = arg;
	OWN_STRUCT(arena) arena = arena_new();

	if (agent_stored_identity(config->data_dir, config->agent->keys_path, arena).spiffe_id != NULL)
		return CODE_OK;
	return err_set(err, CODE_DATA_LOSS, "the stored SVID or its key is damaged");
}

static void restore_unless(struct agent *agent, enum code (*check)(void *, struct err *), const void *arg,
			   const char *path)
{
	if (offload_call(check, (void *)arg, &(struct err){ 0 }) == CODE_OK || agent->own.arena == NULL ||
	    agent->is_denied || agent->persist.since_ms != 0 || task_cancelled())
		return;
	log_warn("A file with the agent's identity was deleted or damaged; writing it again", KV("path", path));
	job_report(PROBLEM_FILE_RESTORED, path, CODE_NOT_FOUND, "it has the agent's identity");
	persist_later(agent, "Could not store SVID");
}

static void restore_files(struct agent *agent)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *data = path_join(arena, agent->config->data_dir, AGENT_DATA_FILE);
	const char *keys = agent->config->agent->keys_path;

	restore_unless(agent, find_file, data, data);
	if (keys == NULL)
		return;
	restore_unless(agent, find_file, keys, keys);
	restore_unless(agent, find_identity, agent->config, agent->config->data_dir);
}

/* A failing sync is left out: the server would learn of it only when it is over. */
static enum code check_health(void *arg, struct err *err)
{
	struct agent *agent = arg;

	restore_files(agent);
	kept_flush(agent->cache); /* notices a deleted file, and retries after a failure */
	report_problems(agent);
	TRY(agent_check_disk(agent, err));
	TRY(sockets_check_callers(agent, err));
	if (agent->is_failing)
		return CODE_OK;
	if (agent->own_backoff.pause_ms > 0)
		return err_set(err, CODE_UNAVAILABLE, "it cannot renew its own SVID: %s", agent->last_error.text);
	return sockets_check_live(agent, err);
}

static void start(enum problem_kind kind, const char *subject, enum code (*step)(void *, struct err *), void *arg)
{
	job_start(loop_self(),
		  &(struct job_plan){ kind, subject, step, arg, job_time_ms(EVERY_MS), .waits_first = true });
}

void agent_conditions_start(struct agent *agent)
{
	const char *certificate = node_attestor_of(agent->config).certificate_file;

	start(PROBLEM_CLOCK_OFFSET, NULL, check_clock, agent);
	if (certificate != NULL)
		start(PROBLEM_CERTIFICATE, certificate, check_certificate, (void *)certificate);
	/* Only an agent that bootstraps again reads the file while it has its data. For the others, see `validate`. */
	if (agent->config->agent->trust_bundle_path != NULL && agent->config->agent->rebootstrap != REBOOTSTRAP_NEVER)
		start(PROBLEM_BOOTSTRAP_BUNDLE, NULL, bootstrap_check_file, agent);
	start(PROBLEM_SVID_REFUSED, NULL, check_svids, agent);
	start(PROBLEM_AGENT_UNHEALTHY, NULL, check_health, agent);
	usage_start(agent);
}
