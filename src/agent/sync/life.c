/* SPDX-License-Identifier: Apache-2.0 */
/* What is due when, and what a failure means. The agent ends only if a server says that it is none of theirs, or if its own SVID has ended, it
 * cannot get another, and it has nothing left to serve. An unreachable server is always tried again; one with an
 * unknown CA, until nothing is left to serve. */
#include "agent/sync/inside.h"

#include "agent/cache/kept.h"
#include "agent/sync/report.h"
#include "base/clock.h"
#include "base/rand.h"
#include "base/reason.h"
#include "base/task.h"

#include <malloc.h>

enum {
	FIRST_PAUSE_MS = 250,
	LONGEST_PAUSE_MS = 5000,
	LOOK_MS = 5000, /* at the clock, which may jump */
	TOLD_SYNC_MS = 5 * 60 * 1000,
	ASK_EVERY_MS = 1000,
	FILE_WAIT_MS = 60 * 1000, /* like SPIRE's agent, and less than systemd's start timeout */
	DENY_MS = 500,
	UNVERIFIED_GRACE_MS = 10 * 1000, /* the members of a cluster that has just started sign their CA handovers */
	HANDOVER_POLL_MS = 50,
	MANY_CHANGES = 200,
	JWT_CALLS_MAX = 128, /* a quarter of a second at a server's default rate limit */
};

enum code agent_open(struct agent *agent, struct err *err)
{
	enum code rc;

	agent->started_ms = clock_mono_ms();
	agent->configured_log_level = agent->config->log.level;
	agent->cache = cache_new(agent->config->agent->jwt_cache_max);
	agent->attestor = node_attestor_of(agent->config);
	condition_init(&agent->work);
	condition_init(&agent->progress);
	turns_init_per_group(&agent->jwt_turns, JWT_CALLS_MAX, JWT_CALLS_MAX / 2);
	TRY(uplink_new(agent->config, agent->pool, &agent->uplink, err));
	TRY(uplink_new(agent->config, agent->pool, &agent->stranger, err));
	TRY(data_dir_load(agent, err));
	members_load(agent);
	if (agent->config->agent->keys_path != NULL)
		kept_open(agent->cache, agent->config->data_dir, agent->own.n_chain > 0 ? agent->own.chain[0] : (struct span){ 0 });
	revalidate_svids(agent);
	if (agent->attestor.open == NULL)
		return CODE_OK;
	rc = agent->attestor.open(agent->config, &agent->attestor, err);
	if (rc == CODE_OK || !agent->attestor.reads_files)
		return rc;
	log_warn("Cannot read the files of the NodeAttestor; the agent reads them again when it attests", ATTESTOR,
		 KV("error", err->text));
	return CODE_OK;
}

void agent_close(struct agent *agent)
{
	if (agent->attestor.close != NULL && agent->attestor.self != NULL)
		agent->attestor.close(&agent->attestor);
	uplink_free(agent->uplink);
	uplink_free(agent->stranger);
	fresh_keys_free(agent->spare_keys);
	report_free(agent);
	key_table_done(&agent->keys);
	key_table_done(&agent->former_keys);
	buf_done(&agent->digest);
	buf_done(&agent->mark);
	arena_free(agent->members.arena);
	arena_free(agent->own.arena);
	arena_free(agent->trusted_arena);
	if (agent->cache != NULL)
		cache_free(agent->cache);
}

void count_call(const struct agent *agent, const char *name, enum code rc, int64_t began_ms)
{
	if (agent->config->metrics_enabled)
		metric_call(name, rc, (double)(clock_mono_ms() - began_ms));
}

static int64_t about(int64_t ms)
{
	return clock_mono_ms() + (int64_t)((double)ms * (0.9 + 0.2 * rand_unit()));
}

/* Agents that have failed together must not retry together. In a large fleet, the pauses grow longer. */
static void back_off(const struct agent *agent, struct backoff *backoff, enum code rc)
{
	int64_t spread_ms = reconnect_spread_ms(agent);
	int64_t longest_ms = spread_ms > LONGEST_PAUSE_MS ? spread_ms : LONGEST_PAUSE_MS;

	backoff->pause_ms = rc == CODE_OK ? 0 : backoff->pause_ms == 0 ? FIRST_PAUSE_MS : 2 * backoff->pause_ms;
	backoff->pause_ms = backoff->pause_ms < longest_ms ? backoff->pause_ms : longest_ms;
	backoff->until_ms = clock_mono_ms() + (int64_t)((double)backoff->pause_ms * (0.5 + 0.6 * rand_unit()));
}

/* --- for other tasks --- */

void sync_soon(struct agent *agent)
{
	agent->sync_due_ms = 0;
	condition_wake(&agent->work);
}

void await_sync(struct agent *agent, uint32_t number, int64_t within_ms)
{
	int64_t deadline_ms = clock_mono_ms() + within_ms;

	uplink_hurry(agent->uplink);
	while (agent->syncs_ended < number && condition_wait(&agent->progress, deadline_ms) == CODE_OK)
		continue;
}

void agent_ask_server(struct agent *agent)
{
	if (agent->is_failing)
		return;
	if (agent->asked_ms == 0 || clock_mono_ms() >= agent->asked_ms + ASK_EVERY_MS) {
		agent->asked_ms = clock_mono_ms();
		sync_soon(agent);
	}
	await_sync(agent, agent->syncs_begun + (agent->sync_due_ms == 0), ASK_EVERY_MS);
}

enum code agent_check_known(struct agent *agent, struct err *err)
{
	if (!agent->cache->is_known && !agent->is_failing)
		await_sync(agent, 1, CALL_TIMEOUT_MS);
	return agent->cache->is_known
		       ? CODE_OK
		       : err_set(err, CODE_UNAVAILABLE, "the agent has not reached a server since it started");
}

/* --- failures --- */

static bool has_ended(const struct agent *agent)
{
	return clock_wall_s() >= agent->own.not_after_s;
}

#define ENROLL_REMEDY "enroll this machine again with a new token or credentials of its own"
#define BAN_REMEDY "ask the servers' administrator whether this machine may attest again"

/* The server's text is the same for all these reasons. */
static const char *const denial_causes[] = {
	[PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED] = "the agent's SVID has expired by the server's clock",
	[PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED] = "the agent was evicted, or its record was lost",
	[PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE] =
		("the agent's SVID is not active, because another copy of this agent (such as a cloned machine) has "
		 "renewed the identity, or because data was restored from a backup"),
	[PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED] = "an administrator has banned the agent",
};

static enum code give_up(struct agent *agent, const char *why, const char *remedy, struct err *err)
{
	OWN_BUF line = { 0 };

	buf_printf(&line, "%s %sshutting down", why, agent->own.can_reattest ? "removing SVID and " : "");
	log_error(buf_text(&line), MANAGER, KV("error", err->text), KV("remedy", remedy));
	own_svid_deny(agent, err->reason == PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED ||
				     err->reason == PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED);
	if (err->reason == PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED) {
		agent->cache->is_known = true; /* open streams get a denial, so that `files` removes its keys */
		agent->is_failing = true;
		agent->changed(agent, false);
		task_sleep(DENY_MS);
	}
	return err->code;
}

#define UNVERIFIED_REMEDY                                                                                              \
	"check this machine's clock; if the servers have a new CA, enroll this machine again, or update the "          \
	"bootstrap bundle and empty data_dir, or set rebootstrap_mode = \"auto\" (requires a NodeAttestor that "       \
	"supports re-attestation)"

/* Will the agent read its bootstrap bundle again without a restart? */
static bool will_bootstrap(const struct agent *agent)
{
	bool can_attest = agent->own.arena == NULL || agent->own.can_reattest;

	return !agent->has_cached_bundle || (agent->config->agent->rebootstrap != REBOOTSTRAP_NEVER && can_attest);
}

/* An agent that has another source of trust does not depend on old CA keys. */
static enum code catch_up_with_cas(struct agent *agent, struct err *err)
{
	enum code rc = will_bootstrap(agent) ? CODE_UNIMPLEMENTED : follow_ca_handovers(agent, err);

	if (rc == CODE_OK) {
		log_info("Followed the CA handovers to the current trust bundle", MANAGER);
		agent->unverified_since_ms = 0;
		agent->own_backoff = agent->sync_backoff = (struct backoff){ 0 };
	} else if (rc != CODE_UNIMPLEMENTED && !task_cancelled()) {
		log_warn("Cannot follow the CA handovers", MANAGER, KV("error", err->text));
	}
	return rc;
}

static void note_unverified(struct agent *agent)
{
	const struct config_agent *config = agent->config->agent;

	if (agent->unverified_since_ms == 0 && !will_bootstrap(agent))
		log_warn("Cannot verify the server's certificate with the cached trust bundle", MANAGER,
			 KV("remedy", UNVERIFIED_REMEDY));
	if (agent->unverified_since_ms == 0)
		agent->unverified_since_ms = clock_mono_ms();
	if (!agent->has_cached_bundle || !will_bootstrap(agent) ||
	    clock_mono_ms() - agent->unverified_since_ms < config->rebootstrap_delay_s * 1000)
		return;
	log_warn("Cannot verify any server with the cached trust bundle; bootstrapping again", MANAGER);
	agent->rebootstraps = true;
	agent->bootstrap_attempts = 0;
	agent->has_cached_bundle = false;
	agent->must_attest = true;
}

bool is_superseded(const struct agent *agent, enum code rc, const struct err *err)
{
	return agent->handover != NULL && agent->own.can_reattest && rc == CODE_PERMISSION_DENIED &&
	       err->reason == PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE;
}

/* The stored SVID must not stand in the way of new credentials. So an agent that starts with a denied SVID attests
 * once, and so does one that has a new token for servers that do not know it. */
static bool attests_anew(struct agent *agent, bool is_denial)
{
	const struct config_agent *config = agent->config->agent;
	/* Reading a pipe can block, and only a denied agent has nothing to serve meanwhile. */
	bool can_compare = strcmp(agent->attestor.name, "join_token") == 0 && !config->join_token_is_pipe;
	bool has_credentials = can_compare ? node_has_other_token(config, agent->own.spiffe_id) : is_denial;

	if (agent->own.can_reattest || agent->has_tried_anew || !has_credentials ||
	    (is_denial && agent->synced_at_s != 0))
		return false;
	log_warn("The servers do not accept the stored SVID; attesting again", MANAGER);
	if (is_denial)
		cache_clear(agent->cache);
	agent->has_tried_anew = agent->must_attest = true;
	return true;
}

/* Like the stock agent, it exits: a restart with an empty data_dir reads the bootstrap bundle again. */
static enum code judge_unverified(struct agent *agent, enum code rc, const char *line, struct err *err)
{
	struct err why = { 0 };
	enum code walked;
	bool is_hopeless;

	/* The pins of a new enrollment token go before old CA keys. An expired agent has tried its token already. */
	if (!has_ended(agent) && node_has_enrollment_token(agent->config->agent) && attests_anew(agent, false))
		return CODE_OK;
	walked = catch_up_with_cas(agent, &why);
	if (walked == CODE_OK)
		return CODE_OK;
	note_unverified(agent);
	is_hopeless =
		walked == CODE_UNIMPLEMENTED || (walked == CODE_FAILED_PRECONDITION &&
						 clock_mono_ms() - agent->unverified_since_ms >= UNVERIFIED_GRACE_MS);
	if (!is_hopeless || !has_ended(agent) || will_bootstrap(agent) || holds_valid_svid(agent)) {
		log_error(line, MANAGER, KV("error", err->text));
		return CODE_OK;
	}
	log_error("Agent has no valid SVIDs and cannot verify the server; shutting down", MANAGER,
		  KV("error", err->text), KV("remedy", UNVERIFIED_REMEDY));
	return err_wrap(err, rc, "the agent's SVID has expired, and the agent cannot verify the server (%s)", why.text);
}

/* The agent's record may still name one of its keys, as after a restore or the revocation of a CA. A second attempt
 * needs a renewal, or a sync with a fresh key. Otherwise two clones could take the identity from each other forever. */
static bool tries_return(struct agent *agent, const struct err *err)
{
	bool is_refused = err->reason == REASON_REJECTED ||
			  err->reason == PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED ||
			  err->reason == PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE;

	if (!is_refused || agent->own.arena == NULL || agent->own.can_reattest || agent->has_tried_return)
		return false;
	agent->wants_return = true;
	return true;
}

/* What a call has come to. Not OK: the agent ends. */
static enum code judge(struct agent *agent, enum code rc, const char *line, struct err *err)
{
	if (rc == CODE_OK || task_cancelled())
		return CODE_OK;
	agent->last_error = *err;
	agent->last_error_at_s = clock_wall_s();
	if (err->reason == REASON_UNVERIFIED)
		return judge_unverified(agent, rc, line, err);
	if (rc != CODE_PERMISSION_DENIED || err->reason <= 0) {
		log_error(line, MANAGER, KV("error", err->text));
		if (err->reason == PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED) /* but not finally */
			attests_anew(agent, false);
		if (err->reason == REASON_REJECTED)
			tries_return(agent, err);
		return CODE_OK;
	}
	if (own_svid_switch(agent)) { /* the denial is about the previous SVID */
		sync_soon(agent);
		return CODE_OK;
	}
	if (is_superseded(agent, rc, err)) {
		log_info("Another agent has attested with this agent's ID, as in a handover", MANAGER);
		agent->superseded_ms = clock_mono_ms();
		agent->must_attest = true;
		return CODE_OK;
	}
	if (agent->own.arena != NULL && attests_anew(agent, true))
		return CODE_OK;
	if (tries_return(agent, err)) {
		log_warn("The servers do not accept the agent's SVID; trying to return with its keys", MANAGER,
			 KV("error", err->text));
		return CODE_OK;
	}
	if ((size_t)err->reason < sizeof denial_causes / sizeof *denial_causes)
		err_wrap_text(err, rc, "%s", denial_causes[err->reason]);
	if (err->reason == PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED)
		return give_up(agent, "Agent is banned:", BAN_REMEDY, err);
	if (!agent->own.can_reattest)
		return give_up(agent, "Agent needs to re-attest:", ENROLL_REMEDY, err);
	log_warn("Agent needs to re-attest; will attempt to re-attest", MANAGER, KV("error", err->text));
	agent->must_attest = true;
	return CODE_OK;
}

/* --- its own SVID --- */

bool is_final(enum code rc)
{
	return rc == CODE_PERMISSION_DENIED || rc == CODE_INVALID_ARGUMENT || rc == CODE_FAILED_PRECONDITION;
}

bool may_wait_for_file(struct agent *agent)
{
	if (agent->file_wait_until_ms == 0)
		agent->file_wait_until_ms = clock_mono_ms() + FILE_WAIT_MS;
	return clock_mono_ms() < agent->file_wait_until_ms;
}

static void note_accepted(struct agent *agent)
{
	if (agent->is_denied) {
		agent->is_denied = false;
		persist_later(agent, "Could not store SVID");
	}
}

static enum code attest(struct agent *agent, struct err *err)
{
	bool is_first = agent->own.arena == NULL, starts_anew = !agent->has_cached_bundle;
	int64_t began_ms = clock_mono_ms();
	enum code rc = starts_anew ? bootstrap(agent, err) : CODE_OK;

	if (rc == CODE_OK)
		rc = own_svid_attest_or_return(agent, err);
	else if (is_final(rc) && may_wait_for_file(agent))
		rc = err->code = CODE_UNAVAILABLE;
	if (!is_first)
		count_call(agent, "node_attest", rc, began_ms);
	else if (agent->config->metrics_enabled)
		metric_call_with("node_attestor_new_svid", (struct metric_label){ "attestor", agent->attestor.name },
				 rc, (double)(clock_mono_ms() - began_ms));
	TRY(rc);
	if (is_first)
		log_info("Node attestation was successful", ATTESTOR, KV("spiffe_id", agent->own.spiffe_id), KV_BOOL("reattestable", agent->own.can_reattest));
	else
		log_info("Successfully reattested node", MANAGER, KV("spiffe_id", agent->own.spiffe_id));
	if (starts_anew) /* the CA of before may be gone */
		RECORDS_FOR (record, &agent->cache->active)
			cache_set_svid(agent->cache, record, NULL);
	agent->must_attest = false;
	note_accepted(agent);
	return CODE_OK;
}

static void note_renewal(const struct agent *agent, enum code rc, int64_t began_ms)
{
	count_call(agent, "agent_svid_rotate", rc, began_ms);
	if (rc == CODE_OK)
		log_info("Successfully rotated agent SVID", MANAGER, KV("spiffe_id", agent->own.spiffe_id));
}

static enum code renew(struct agent *agent, struct err *err)
{
	int64_t began_ms = clock_mono_ms();
	enum code rc = own_svid_renew(agent, err);

	note_renewal(agent, rc, began_ms);
	return rc;
}

static void pause_after_new_svid(struct agent *agent)
{
	bool is_due = agent->own.renew_at_s <= clock_wall_s();

	agent->own_backoff = (struct backoff){ .until_ms = about(is_due ? LONGEST_PAUSE_MS / 2 : FIRST_PAUSE_MS) };
}

/* An agent that returns to a server renews in its first sync. A forced rotation cannot wait for that sync. */
static bool renews_in_sync(const struct agent *agent)
{
	const struct node_svid *own = &agent->own;

	return own->renew_at_s != 0 && clock_wall_s() >= own_svid_due_s(agent) && !has_ended(agent) &&
	       !own->can_reattest && !agent->must_attest && !agent->wants_return && !agent->renews_alone &&
	       agent->switch_due_ms == 0 && agent->synced_connection == 0 && server_may_have_delta(agent) &&
	       !is_delta_current(agent);
}

static enum code use_renewed_svid(struct agent *agent, struct err *err __attribute__((unused)))
{
	if (agent->switch_due_ms != 0 && clock_mono_ms() >= agent->switch_due_ms && own_svid_switch(agent))
		sync_soon(agent); /* the server activates the SVID at its first use */
	return CODE_OK;
}

static bool postpones_for_handover(struct agent *agent)
{
	if (agent->handover == NULL || agent->handover->may_attest(agent))
		return false;
	agent->own_backoff.until_ms = clock_mono_ms() + HANDOVER_POLL_MS;
	return true;
}

static enum code keep_own(struct agent *agent, struct err *err)
{
	bool must = agent->must_attest || has_ended(agent), returns = agent->wants_return && !must;
	bool attests = must || returns || agent->own.can_reattest, is_denied = agent->must_attest;
	enum code rc;

	agent->wants_return = returns;
	if ((!must && !returns && clock_wall_s() < own_svid_due_s(agent)) ||
	    clock_mono_ms() < agent->own_backoff.until_ms || postpones_for_handover(agent))
		return CODE_OK;
	if (renews_in_sync(agent)) {
		agent->sync_due_ms = 0;
		return CODE_OK;
	}
	own_svid_switch(agent); /* a renewal with the previous SVID would invalidate the stored one */
	rc = attests ? attest(agent, err) : renew(agent, err);
	agent->wants_return = false;
	agent->has_tried_return |= (returns || is_denied) && (rc == CODE_OK || is_final(rc));
	back_off(agent, &agent->own_backoff, rc);
	if (rc == CODE_OK) {
		pause_after_new_svid(agent);
		agent->sync_backoff = (struct backoff){ 0 };
		sync_soon(agent); /* its first use tells the server that it has arrived */
	}
	if (agent->own.arena == NULL && is_final(rc))
		return rc;
	if (agent->must_attest && !agent->own.can_reattest && !has_ended(agent) && is_final(rc)) {
		log_error("Could not attest again; keeping the stored SVID", MANAGER, KV("error", err->text));
		agent->must_attest = false;
		return CODE_OK;
	}
	if (must && rc == CODE_PERMISSION_DENIED && (agent->must_attest || agent->own.can_reattest))
		return give_up(agent, "Agent failed re-attestation;", BAN_REMEDY, err);
	if (must && is_final(rc) && !holds_valid_svid(agent)) /* it keeps its SVID: the clock may be wrong */
		return err_wrap(err, rc,
				"the agent's SVID has expired or was rejected, and the agent cannot attest again "
				"(check the clock, or " ENROLL_REMEDY ")");
	agent->is_failing |= must && rc != CODE_OK;
	return judge(agent, rc, agent->own.arena == NULL ? "Failed to retrieve attestation result" : attests ? "Could not reattest agent" : "Could not rotate agent SVID", err);
}

/* --- those of its workloads --- */

static bool may_call(const struct agent *agent, const struct backoff *backoff)
{
	return !agent->must_attest && !has_ended(agent) && clock_mono_ms() >= backoff->until_ms;
}

/* A sync that has lost its server is repeated at once, before any waiting caller sees a failure. */
static enum code sync_with_retry(struct agent *agent, struct extras *extras, struct err *err)
{
	uint64_t generation = channel_generation(uplink_channel(agent->uplink));
	enum code rc = sync_once(agent, extras, err);

	if (rc != CODE_UNAVAILABLE || channel_generation(uplink_channel(agent->uplink)) == generation ||
	    agent->is_failing)
		return rc;
	agent->syncs_begun++; /* entries that only the first attempt has seen do not count */
	return sync_once(agent, extras, err);
}

static int64_t next_sync_ms(const struct agent *agent)
{
	if (!agent->is_told)
		return about(agent->config->agent->sync_interval_ms);
	return about(agent->delta_connection == 0 || holds_empty_bundle(agent) ? TOLD_SYNC_MS : DELTA_SYNC_MS);
}

/* The first sync on a connection also renews and signs what is due, which saves round trips. */
static struct extras choose_extras(const struct agent *agent)
{
	return (struct extras){
		.renews = renews_in_sync(agent) && clock_mono_ms() >= agent->own_backoff.until_ms,
		.signs = agent->cache->is_known && agent->has_cached_bundle && !agent->signs_alone &&
			 !is_delta_current(agent) && clock_wall_s() >= agent->sign_due_s,
	};
}

static void note_renewal_in_sync(struct agent *agent, const struct extras *extras, enum code rc, int64_t began_ms,
				 const struct err *err)
{
	if (extras->has_renewed) {
		note_renewal(agent, CODE_OK, began_ms);
		pause_after_new_svid(agent);
		if (agent->switch_due_ms == 0)
			sync_soon(agent);
	} else if (extras->renews && rc != CODE_OK && !task_cancelled()) { /* no server was reached */
		note_renewal(agent, rc, began_ms);
		log_error("Could not rotate agent SVID", MANAGER, KV("error", err->text));
	}
}

static enum code keep_in_sync(struct agent *agent, struct err *err)
{
	int64_t began_ms = clock_mono_ms();
	uint64_t before = agent->cache->changes;
	struct extras extras;
	enum code rc;

	if (began_ms < agent->sync_due_ms || !may_call(agent, &agent->sync_backoff))
		return CODE_OK;
	agent->sync_due_ms = INT64_MAX; /* another task may ask for the next sync meanwhile */
	extras = choose_extras(agent);
	agent->syncs_begun++;
	rc = agent->has_cached_bundle ? CODE_OK : bootstrap(agent, err);
	if (rc == CODE_OK)
		rc = sync_with_retry(agent, &extras, err);
	if (agent->sync_due_ms == INT64_MAX)
		agent->sync_due_ms = next_sync_ms(agent);
	note_renewal_in_sync(agent, &extras, rc, began_ms, err);
	if (rc != CODE_OK && err->reason == REASON_REJECTED && agent->has_cached_bundle)
		recheck_own_svid(agent);
	report_prune(agent);
	agent->syncs_ended = agent->syncs_begun;
	condition_wake(&agent->progress);
	count_call(agent, "manager_sync_fetch_entries_updates", rc, began_ms);
	back_off(agent, &agent->sync_backoff, rc);
	if (rc != CODE_OK)
		agent->sync_due_ms = 0;
	else
		agent->unverified_since_ms = agent->sign_backoff.until_ms = 0;
	if (rc == CODE_OK) {
		note_accepted(agent);
		agent->has_tried_return &= !agent->has_fresh_key;
	}
	if (agent->cache->changes != before)
		agent->sign_due_s = 0;
	agent->is_failing = rc != CODE_OK && !is_superseded(agent, rc, err);
	return judge(agent, rc, "Synchronize failed", err);
}

/* Not before a sync has gone well: an SVID may be of an authority that the bundle here lacks. */
static bool may_sign(const struct agent *agent)
{
	return agent->syncs_ended > 0 && agent->sync_backoff.pause_ms == 0 && !agent->must_attest && !has_ended(agent);
}

static enum code keep_signed(struct agent *agent, struct err *err)
{
	enum code rc;

	if (clock_wall_s() < agent->sign_due_s || !may_sign(agent) || !may_call(agent, &agent->sign_backoff))
		return CODE_OK;
	rc = sign_some(agent, err);
	back_off(agent, &agent->sign_backoff, rc);
	agent->is_failing = rc != CODE_OK && !is_superseded(agent, rc, err);
	return judge(agent, rc, "SVID sync failed", err);
}

/* --- in turn --- */

static int64_t moment_of(int64_t unix_s)
{
	return unix_s == INT64_MAX ? INT64_MAX : clock_mono_ms() + unix_s * 1000 - clock_wall_ms();
}

static int64_t sooner(int64_t next_ms, int64_t due_ms, const struct backoff *backoff)
{
	int64_t at_ms = due_ms > backoff->until_ms ? due_ms : backoff->until_ms;

	return at_ms < next_ms ? at_ms : next_ms;
}

static int64_t next_moment(const struct agent *agent)
{
	bool must = agent->must_attest || has_ended(agent);
	int64_t next_ms = agent->is_failing ? moment_of(clock_wall_s() + 1) : clock_mono_ms() + LOOK_MS; /* SVIDs end then */

	next_ms = sooner(next_ms, kept_purge_due_ms(agent->cache), &(struct backoff){ 0 });
	if (agent->switch_due_ms != 0)
		next_ms = sooner(next_ms, agent->switch_due_ms, &(struct backoff){ 0 });
	if (renews_in_sync(agent))
		next_ms = sooner(next_ms, agent->own_backoff.until_ms, &agent->sync_backoff);
	else
		next_ms = sooner(next_ms, must || agent->wants_return ? 0 : moment_of(own_svid_due_s(agent)),
				 &agent->own_backoff);
	if (!must)
		next_ms = sooner(next_ms, agent->sync_due_ms, &agent->sync_backoff);
	return may_sign(agent) ? sooner(next_ms, moment_of(agent->sign_due_s), &agent->sign_backoff) : next_ms;
}

static enum code tidy(struct agent *agent, struct err *err __attribute__((unused)))
{
	watch_clock(agent);
	persist_watch(agent);
	tidy_svids(agent);
	cache_check_entry_expiry(agent->cache);
	cache_check_bundle_expiry(agent->cache);
	report_prune(agent);
	if (clock_mono_ms() >= kept_purge_due_ms(agent->cache))
		kept_flush_in_steps(agent->cache);
	return CODE_OK;
}

static void log_readiness(struct agent *agent)
{
	struct err why = { 0 };
	bool is_unready = agent->cache->is_known && agent_check_ready(agent, &why) != CODE_OK;

	if (is_unready && !agent->is_unready)
		log_error("Agent is not ready", MANAGER, KV("error", why.text),
			  KV("remedy", "see the previous errors; the agent keeps retrying. If the servers have a new "
				       "CA, see rebootstrap_mode"));
	else if (!is_unready && agent->is_unready)
		log_info("Agent is ready again", MANAGER);
	agent->is_unready = is_unready;
}

static enum code take_turn(struct agent *agent, struct err *err)
{
	static enum code (*const steps[])(struct agent *, struct err *) = { tidy, use_renewed_svid, keep_own,
									    keep_in_sync, keep_signed };
	struct cache *cache = agent->cache;

	for (size_t i = 0; i < sizeof steps / sizeof steps[0] && !task_cancelled(); i++) {
		uint64_t changes = cache->changes, general_changes = changes - cache->record_changes;
		bool was_failing = agent->is_failing;

		TRY(steps[i](agent, err));
		if (cache->changes == changes && agent->is_failing == was_failing)
			continue;
		kept_flush_in_steps(cache);
		agent->changed(agent, cache->changes - cache->record_changes == general_changes &&
					      agent->is_failing == was_failing);
		condition_wake(&agent->progress);
	}
	return CODE_OK;
}

static enum code begin_serving(struct agent *agent, bool *is_serving, struct err *err)
{
	if (*is_serving || agent->is_denied ||
	    (agent->handover != NULL && (!agent->handover->may_serve(agent) || task_cancelled())))
		return CODE_OK;
	*is_serving = true;
	return agent->ready(agent, err);
}

enum code agent_live(struct agent *agent, struct err *err)
{
	uint64_t trimmed = 0;
	bool is_serving = false;

	log_info(agent->has_cached_bundle ? "Bundle loaded" : "Bundle is not found", ATTESTOR, KV("trust_domain_id", agent->config->trust_domain));
	log_info(agent->own.arena != NULL ? "SVID loaded" : "SVID is not found. Starting node attestation", ATTESTOR, KV("spiffe_id", agent->own.spiffe_id));
	log_info("Selected the types of new keys", MANAGER,
		 KV("agent_svid_key_type", key_type_name(agent->own_key_type)),
		 KV("workload_x509_svid_key_type", key_type_name(agent->workload_key_type)));
	while (agent->own.arena == NULL) {
		if (condition_wait(&agent->work, agent->own_backoff.until_ms) == CODE_CANCELLED)
			return CODE_OK;
		TRY(keep_own(agent, err));
		agent->is_failing = false;
	}
	if (agent->config->agent->rebootstrap == REBOOTSTRAP_ALWAYS && !agent->own.can_reattest)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "rebootstrap_mode is \"always\", but the server does not allow this agent to re-attest; "
			       "set rebootstrap_mode to \"auto\"");
	TRY(begin_serving(agent, &is_serving, err));
	task_spawn(loop_self(), "watch for changes", await_news, agent);
	do {
		uint64_t work;

		TRY(take_turn(agent, err));
		TRY(begin_serving(agent, &is_serving, err));
		work = agent->cache->changes + agent->n_requested;
		log_readiness(agent);
		if (agent->sign_due_s > clock_wall_s() && (trimmed == 0 || work > trimmed + MANY_CHANGES)) {
			trimmed = work;
			malloc_trim(0); /* what the pages of a large sync have taken */
		}
	} while (condition_wait(&agent->work, next_moment(agent)) != CODE_CANCELLED);
	kept_purge_now(agent->cache);
	return CODE_OK;
}
