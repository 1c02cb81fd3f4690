/* SPDX-License-Identifier: Apache-2.0 */
/* The one task that changes this node's authorities: its start and its timers. */
#include "authority/rotation/inside.h"

#include "authority/sign.h"
#include "authority/signer_trust.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/reason.h"

#include <stdlib.h>
#include <sys/param.h>

#define LOAD_JOB "since the start"

enum {
	LOOK_MS = 500,
	CHECK_AUTHORITIES_MS = 10 * 1000,
	CHECK_SERVER_SVID_MS = 5 * 1000,
	CHECKS_PER_CA = 60,
	CLAIM_AGAIN_MS = 2000,
	POLL_MS = 50,
	LOAD_LOG_MS = 60 * 1000,
	CHECK_PRUNE_MS = 60 * 1000,
	PRUNE_MS = 6 * 3600 * 1000,
	HUNG_MS = 80 * 1000,
	BUNDLE_KEPT_S = 24 * 3600,       /* an expired authority stays this long in the bundle */
	JOURNAL_KEPT_S = 14 * 24 * 3600, /* and a journal in which everything has expired */
};

enum code rotation_new(struct server *server, struct loop *loop, struct key_manager *keys, struct rotation **out,
		       struct err *err)
{
	struct rotation *r;
	struct reader *reader;
	enum code rc;

	TRY(replica_reader(server->replica, &reader, err));
	rc = signer_trust_new(server, &server->signer_trust, err);
	if (rc != CODE_OK) {
		reader_close(reader);
		return rc;
	}
	r = xcalloc(1, sizeof *r);
	r->server = server;
	r->loop = loop;
	r->reader = reader;
	r->signer_trust = server->signer_trust;
	r->keys = keys;
	r->journal = journal_new();
	slots_init(&r->x509, AUTHORITY_X509);
	slots_init(&r->jwt, AUTHORITY_JWT);
	list_init(&r->requests);
	r->no_signer_since_ms[AUTHORITY_X509] = r->no_signer_since_ms[AUTHORITY_JWT] = -1;
	r->mirror_ms = INT64_MAX;
	*out = r;
	return CODE_OK;
}

void rotation_free(struct rotation *r)
{
	if (r == NULL)
		return;
	rotate_refuse(r);
	slots_done(&r->x509);
	slots_done(&r->jwt);
	journal_free(r->journal);
	reader_close(r->reader);
	signer_trust_free(r->signer_trust);
	EVP_PKEY_free(r->server_key);
	arena_free(r->server_arena);
	arena_free(r->bundle_arena);
	arena_free(r->leaving_arena);
	arena_free(r->listed_arena);
	buf_done(&r->upstream_bundle);
	buf_done(&r->missing_upstream);
	buf_done(&r->links);
	free(r);
}

unsigned rotation_failures(const struct rotation *r)
{
	return atomic_load_explicit(&r->failures, memory_order_relaxed);
}

/* --- the start --- */

static bool is_member(const struct rotation *r)
{
	return !has_no_cluster(r->server->availability);
}

static enum code put_off(const char *msg, const struct err *err)
{
	log_warn(msg, KV("subsystem_name", "ca_manager"), KV("error", err->text));
	return CODE_OK;
}

/* A member starts without a leader or a member that signs, and does the rest later. It also starts while its KeyManager
 * fails, except for the first time, when the cause is likely a mistake in its settings. */
static bool can_start_anyway(const struct rotation *r, enum code rc, const struct err *err)
{
	return is_member(r) && (err->reason == REASON_KEY_STORE ? !r->is_new : rc == CODE_UNAVAILABLE);
}

static enum code load_keys(struct rotation *r, struct err *err)
{
	enum code rc = rotate_load(r, true, err);

	r->load_error = rc == CODE_OK ? (struct err){ 0 } : *err;
	r->load_retry_ms = r->is_claimed ? 0 : clock_mono_ms() + CLAIM_AGAIN_MS;
	job_report(PROBLEM_SIGNING_FAILING, LOAD_JOB, rc, err->text);
	return rc;
}

/* The other members report within a moment that they sign. A member whose key is missing then starts as usual. */
static enum code load_keys_at_start(struct rotation *r, struct err *err)
{
	int64_t until_ms = clock_mono_ms() + SIGN_REACH_MS;
	enum code rc = load_keys(r, err);

	while (rc == CODE_UNAVAILABLE && r->is_claimed && clock_mono_ms() < until_ms && task_sleep(POLL_MS) == CODE_OK)
		rc = load_keys(r, err);
	return rc;
}

/* A single server cannot run without a CA. But if it exited, each restart would create another key in the KMS. */
static bool waits_for_upstream(const struct rotation *r)
{
	return !is_member(r) && !r->is_new && rotate_has_upstream(r) && r->server->config->key_manager->external;
}

/* An upstream CA can be slow or unreachable, so a start does not ask it for a successor. */
static enum code start_kind(struct rotation *r, struct slots *slots, bool *is_due, struct err *err)
{
	bool is_usable = rotate_is_usable(r, slots_current(slots));
	struct reconciliation how = { .is_due = *is_due && !(is_usable && rotate_has_upstream(r)) };
	enum code rc = rotate_reconcile(r, slots, how, err);

	while (rc != CODE_OK && rc != CODE_CANCELLED && !is_usable && waits_for_upstream(r)) {
		put_off("The server has no usable authority yet; retrying", err);
		rc = task_sleep(fault_number("rotate.check_ms", CHECK_AUTHORITIES_MS))
			     ?: rotate_reconcile(r, slots, how, err);
	}
	*is_due = rc == CODE_OK;
	if (rc == CODE_OK || rc == CODE_CANCELLED)
		return rc;
	if (can_start_anyway(r, rc, err) || (is_member(r) ? !r->is_new : is_usable))
		return put_off("Authorities are not ready yet", err);
	return rc;
}

enum code rotation_init(struct rotation *r, struct err *err)
{
	enum code rc = load_keys_at_start(r, err);
	bool is_due = true;

	rotate_load_links(r);
	if (rc == CODE_OK) {
		TRY(start_kind(r, &r->x509, &is_due, err));
		TRY(start_kind(r, &r->jwt, &is_due, err));
	} else if (is_member(r) && !r->is_new && (rc == CODE_UNAVAILABLE || rc == CODE_DEADLINE_EXCEEDED)) {
		put_off("Starting without this node's CA keys; other members sign instead if they can", err);
	} else {
		return rc;
	}
	rotate_report(r);
	rc = rotate_server_svid(r, err);
	if (rc != CODE_OK && can_start_anyway(r, rc, err))
		return put_off("No member can sign this server's SVID yet", err);
	return rc;
}

static void follow_upstream(struct rotation *r)
{
	if (rotate_has_upstream(r) && r->load_error.code == CODE_OK)
		upstream_watch(r->server->config->upstream, r->loop, rotate_receive_bundle, r);
}

/* --- the timers --- */

static bool rotate_or_log(struct rotation *r, struct slots *slots, const char *failure)
{
	struct err err = { 0 };

	if (rotate_reconcile(r, slots, (struct reconciliation){ .is_due = true }, &err) == CODE_OK)
		return true;
	if (atomic_fetch_add_explicit(&r->failures, 1, memory_order_relaxed) >= 2) /* an election fails two */
		job_report(PROBLEM_ROTATION_FAILING, NULL, err.code, err.text);
	log_error(failure, KV("subsystem_name", "ca_manager"), KV("error", err.text));
	return false;
}

static void check_schedule(struct rotation *r)
{
	bool has_leader = rotate_has_leader(r);
	bool x509_ok = rotate_or_log(r, &r->x509, "Unable to rotate X509 CA");
	bool jwt_ok = rotate_or_log(r, &r->jwt, "Unable to rotate JWT key");

	if (x509_ok && jwt_ok && has_leader) /* without a leader, the step that fails was not tried */
		atomic_store_explicit(&r->failures, 0, memory_order_relaxed);
	if (rotation_failures(r) == 0)
		job_forget(PROBLEM_ROTATION_FAILING, NULL);
	rotate_report(r);
}

static void retry_load(struct rotation *r)
{
	struct err err = { 0 };

	if (r->load_error.code == CODE_OK || clock_mono_ms() < r->load_retry_ms)
		return;
	if (load_keys(r, &err) == CODE_OK) {
		log_info("Loaded this node's CA keys", CA_MANAGER);
		follow_upstream(r);
		check_schedule(r);
	} else if (log_is_due(&r->load_logged_ms, LOAD_LOG_MS)) {
		log_error("Cannot load this node's CA keys; retrying", CA_MANAGER, KV("error", err.text));
	}
}

/* A distrusted authority does not wait for the schedule, but is replaced only once for each change of trust. */
static void look(struct rotation *r)
{
	bool mirrors = clock_mono_ms() >= r->mirror_ms, is_distrusted = false;
	struct slots *const both[] = { &r->x509, &r->jwt };

	if (mirrors)
		rotate_find_leaving(r);
	for (int i = 0; i < 2; i++) {
		rotate_reconcile(r, both[i], (struct reconciliation){ 0 }, &(struct err){ 0 });
		is_distrusted |= slots_current(both[i])->authority_id[0] != '\0' &&
				 rotate_slot_trust(r, both[i], slots_current(both[i])) != TRUST_GOOD;
	}
	if (is_distrusted && (mirrors || r->checked_version != r->bundle_version))
		check_schedule(r);
	if (r->checked_version != r->bundle_version) {
		rotate_link(r);
		rotate_hand_over(r);
	}
	r->checked_version = r->bundle_version;
	if (mirrors)
		rotate_mirror(r);
	rotate_review_server_svid(r);
	if (has_no_cluster(r->server->availability))
		return;
	rotate_track_propagation(r);
	rotate_report(r);
	if (r->server_key == NULL)
		rotate_check_server_svid(r);
}

static bool has_expired_authority(const struct rotation *r, int64_t before_s)
{
	for (int kind = 0; kind < 2; kind++)
		for (size_t i = 0; i < r->anchors.n[kind]; i++)
			if (r->anchors.items[kind][i].expires_at_s <= before_s)
				return true;
	return false;
}

/* The first time does not wait for the interval, because a node may restart more often. */
static void prune(struct rotation *r)
{
	int64_t now_s = replica_now_ms(r->server->replica) / 1000, agents_s;
	Pb__Command of_bundle = PB__COMMAND__INIT, of_journals = PB__COMMAND__INIT;
	Pb__JournalPrune journals = PB__JOURNAL_PRUNE__INIT;
	Pb__BundlePrune bundle = PB__BUNDLE_PRUNE__INIT;
	struct err err = { 0 };

	if (clock_mono_ms() - (r->pruned_ms ?: r->server->started_ms) < PRUNE_MS &&
	    (r->pruned_ms != 0 || !has_expired_authority(r, now_s - BUNDLE_KEPT_S)))
		return;
	if (!replica_leads(r->server->replica) || replica_may_prune(r->server->replica, NULL) != CODE_OK)
		return;
	if (rotate_agents_time(r, &agents_s, &err) != CODE_OK) {
		log_error("Could not prune CA certificates", CA_MANAGER, KV("error", err.text));
		return;
	}
	if (agents_s != 0)
		now_s = MIN(now_s, agents_s);
	r->pruned_ms = clock_mono_ms();
	bundle.trust_domain = r->server->td;
	bundle.before = now_s - BUNDLE_KEPT_S;
	of_bundle.kind_case = PB__COMMAND__KIND_BUNDLE_PRUNE;
	of_bundle.bundle_prune = &bundle;
	journals.before = now_s - JOURNAL_KEPT_S;
	of_journals.kind_case = PB__COMMAND__KIND_JOURNAL_PRUNE;
	of_journals.journal_prune = &journals;
	if (rotate_propose(r, (Pb__Command *[]){ &of_bundle }, 1, &err) != CODE_OK)
		log_error("Could not prune CA certificates", CA_MANAGER, KV("error", err.text));
	if (rotate_propose(r, (Pb__Command *[]){ &of_journals }, 1, &err) != CODE_OK)
		log_error("Could not prune CA journals", CA_MANAGER, KV("error", err.text));
}

/* With a short ca_ttl, the last sixth of a CA's life must still have several checks. */
static int64_t check_every_ms(const struct rotation *r, int64_t usual_ms)
{
	int64_t short_ms = MAX(r->server->config->ca_ttl_s * 1000 / CHECKS_PER_CA, LOOK_MS);

	return fault_number("rotate.check_ms", MIN(usual_ms, short_ms));
}

static void run(void *arg)
{
	struct rotation *r = arg;
	struct {
		void (*fire)(struct rotation *r);
		int64_t every_ms, next_ms;
	} timers[] = {
		{ look, LOOK_MS },
		{ retry_load, LOOK_MS },
		{ check_schedule, check_every_ms(r, CHECK_AUTHORITIES_MS) },
		{ rotate_check_server_svid, check_every_ms(r, CHECK_SERVER_SVID_MS) },
		{ rotate_link, CHECK_AUTHORITIES_MS },
		{ rotate_hand_over, CHECK_AUTHORITIES_MS },
		{ prune, fault_number("rotate.prune_ms", CHECK_PRUNE_MS) },
	};
	const size_t n = sizeof timers / sizeof timers[0];

	for (size_t i = 0; i < n; i++)
		timers[i].next_ms = clock_mono_ms() + timers[i].every_ms;
	for (;;) {
		int64_t next_ms = INT64_MAX;
		enum code rc;

		for (size_t i = 0; i < n; i++)
			next_ms = MIN(next_ms, timers[i].next_ms);
		job_expect(PROBLEM_MAINTENANCE_FAILING, "rotate the CA", job_time_ms(HUNG_MS));
		rc = task_wait(&r->wake, next_ms);
		r->wake.done = false;
		rotate_answer(r);
		if (rc == CODE_CANCELLED)
			return;
		timers[0].next_ms = MIN(timers[0].next_ms, r->mirror_ms);
		for (size_t i = 0; i < n; i++)
			if (timers[i].next_ms <= clock_mono_ms()) {
				timers[i].next_ms = clock_mono_ms() + timers[i].every_ms;
				timers[i].fire(r);
			}
	}
}

void rotation_run(struct rotation *r)
{
	r->running = true;
	follow_upstream(r);
	task_spawn(r->loop, "rotation", run, r);
	rotate_start_probes(r);
}
