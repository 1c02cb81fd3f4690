/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the stored identity usable while the disk fails. One task writes the current state until a write succeeds, so
 * a hung disk does not stop the syncs. The first use of a renewed SVID invalidates the stored one. The agent therefore
 * discards a renewed SVID that it cannot store, and renews again when the disk works or the renewal is urgent. */
#include "agent/sync/inside.h"

#include "agent/cache/kept.h"
#include "base/clock.h"
#include "base/reason.h"
#include "base/span_text.h"
#include "base/task.h"

enum { RETRY_MS = 1000, HUNG_MS = 5000 };

enum code agent_check_disk(const struct agent *agent, struct err *err)
{
	const struct persist *p = &agent->persist;

	if (p->since_ms == 0 || (p->error.code == CODE_OK && clock_mono_ms() < p->since_ms + HUNG_MS))
		return CODE_OK;
	return err_because(err, CODE_UNAVAILABLE, REASON_FILE_ACCESS, "the agent cannot store its identity: %s",
			   p->error.code != CODE_OK ? p->error.text
						    : "the disk of data_dir or keys.json does not respond");
}

static void write_until_stored(void *arg)
{
	struct agent *agent = arg;
	struct persist *p = &agent->persist;

	for (bool is_last = false; p->since_ms != 0 && !is_last;) {
		struct err err = { 0 };

		is_last = task_cancelled(); /* a shutdown makes one more attempt */
		p->has_changed = false;
		if (data_dir_store(agent, &err) != CODE_OK) {
			p->error = err;
			persist_watch(agent);
			condition_wake(&agent->progress);
			task_sleep(RETRY_MS);
		} else if (!p->has_changed) {
			p->since_ms = 0;
		}
	}
	if (p->since_ms == 0 && p->has_logged)
		log_info("The agent's identity is stored again", MANAGER);
	*p = (struct persist){ 0 };
	condition_wake(&agent->progress);
	condition_wake(&agent->work); /* a postponed renewal is due */
}

void persist_watch(struct agent *agent)
{
	struct persist *p = &agent->persist;
	struct err err;

	if (p->since_ms != 0 && p->task == NULL)
		p->task = task_spawn(loop_self(), "store identity", write_until_stored, agent);
	if (p->failure == NULL || agent_check_disk(agent, &err) == CODE_OK)
		return;
	log_error(p->failure, MANAGER, KV("error", err.text),
		  KV("remedy", "repair the disk before you restart the agent; the agent keeps retrying"));
	p->failure = NULL;
	p->has_logged = true;
}

void persist_later(struct agent *agent, const char *failure)
{
	struct persist *p = &agent->persist;

	p->since_ms = p->since_ms != 0 ? p->since_ms : clock_mono_ms();
	p->has_changed = true;
	p->failure = failure;
	persist_watch(agent);
}

/* The last quarter of the SVID's lifetime is left for an outage of the servers. 0: waiting protects nothing. */
static int64_t postpone_until_s(const struct agent *agent)
{
	const struct node_svid *own = &agent->own;

	if (own->renew_at_s == 0 || own->can_reattest || agent->must_attest || agent->persist.is_outdated ||
	    agent->config->agent->keys_path == NULL)
		return 0;
	return own->not_after_s - (own->not_after_s - own->not_before_s) / 4;
}

int64_t own_svid_due_s(const struct agent *agent)
{
	int64_t until_s = agent_check_disk(agent, NULL) != CODE_OK ? postpone_until_s(agent) : 0;

	return until_s > agent->own.renew_at_s ? until_s : agent->own.renew_at_s;
}

enum code persist_svid(struct agent *agent, const struct node_svid *svid, bool is_return, struct err *err)
{
	bool keeps_key = svid != &agent->own && same_text(svid->key_id, agent->own.key_id);
	struct persist *p = &agent->persist;

	kept_set_owner(agent->cache, svid->chain[0]);
	p->svid = svid;
	persist_later(agent, "Could not store SVID");
	while (p->since_ms != 0 && p->error.code == CODE_OK &&
	       condition_wait(&agent->progress, p->since_ms + HUNG_MS) == CODE_OK)
		continue;
	p->svid = NULL;
	persist_watch(agent);
	if (p->since_ms == 0)
		return CODE_OK;
	if (is_return ? keeps_key : svid == &agent->own || clock_wall_s() >= postpone_until_s(agent)) {
		p->is_outdated |= !keeps_key;
		return CODE_OK;
	}
	kept_set_owner(agent->cache, agent->own.chain[0]);
	p->has_changed = true; /* the write of the discarded SVID may still take effect */
	return err_because(err, CODE_UNAVAILABLE, REASON_FILE_ACCESS,
			   "the renewal is postponed because the agent cannot store the new SVID");
}
