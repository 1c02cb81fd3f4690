/* SPDX-License-Identifier: Apache-2.0 */
/* The task that keeps a node's authorities: what is due when, the start, and the server's own SVID. */
#include "authority/upstream.h"
#include "authority/rotate_inside.h"

#include "authority/compose.h"
#include "authority/missing_keys.h"
#include "authority/sign.h"
#include "authority/sign_stall.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/log.h"
#include "base/metric.h"
#include "ca/chain.h"
#include "ca/new_pair.h"
#include "ca/x509.h"
#include "config/istio.h"
#include "proto/pb.h"

#include <stdlib.h>
#include <string.h>

OWNABLE(X509, X509_free)

enum {
	CHECK_AUTHORITIES_MS = 10 * 1000,
	LOOK_AROUND_MS = 500,
	SIGN_MS = 3000,
	SIGN_AGAIN_MS = 4000,
	CHECK_SERVER_SVID_MS = 5 * 1000,
	PRUNE_BUNDLE_MS = 6 * 3600 * 1000,
	PRUNE_JOURNAL_MS = 8 * 3600 * 1000,
	BUNDLE_KEPT_S = 24 * 3600,       /* what has ended stays this long in the bundle */
	JOURNAL_KEPT_S = 14 * 24 * 3600, /* and a journal in which everything has ended */
};

enum code rotation_new(struct server *server, struct loop *loop, struct key_manager *keys, struct rotation **out,
		       struct err *err)
{
	struct rotation *r;
	enum key_type x509_type, jwt_type;
	struct reader *reader;

	TRY(key_type_parse(server->config->ca_key_type, &x509_type, err));
	TRY(key_type_parse(server->config->jwt_key_type, &jwt_type, err));
	TRY(replica_reader(server->replica, &reader, err));
	r = xcalloc(1, sizeof *r);
	r->server = server;
	r->loop = loop;
	r->reader = reader;
	r->keys = keys;
	r->x509_type = x509_type;
	r->jwt_type = jwt_type;
	r->journal = journal_new();
	slots_init(&r->x509, AUTHORITY_X509);
	slots_init(&r->jwt, AUTHORITY_JWT);
	list_init(&r->requests);
	r->nobody_since_ms[AUTHORITY_X509] = r->nobody_since_ms[AUTHORITY_JWT] = -1;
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
	EVP_PKEY_free(r->server_key);
	arena_free(r->server_arena);
	buf_done(&r->news);
	buf_done(&r->followed);
	free(r);
}

unsigned rotation_failures(const struct rotation *r)
{
	return atomic_load_explicit(&r->failures, memory_order_relaxed);
}

enum code rotate_read_bundle(struct rotation *r, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	TRY(view_open(r->reader, &view, err));
	return view_bundle(view, r->server->td, arena, out, err);
}

static void say_why(const struct slots *slots, const struct slot *slot, bool begins_later)
{
	log_warn(slots->kind == AUTHORITY_X509 ? "X509 CA is unusable; replacing it"
					       : "JWT key is unusable; replacing it",
		 KV("subsystem_name", "ca_manager"), KV("local_authority_id", slot->authority_id),
		 KV("reason", begins_later ? "not valid yet: the clock was ahead when the authority was created"
					   : "the authority has expired"),
		 KV_TIME("begins", slot->begins_at_s), KV_TIME("expiration", slot->not_after_s));
}

/* The slot whose key may go. Of two authorities of which the clock says that neither is in time, the one is spared that
 * is so by the time before the clock jumped: it will be wanted again. */
static struct slot *choose_slot(struct rotation *r, struct slots *slots)
{
	struct slot *current = slots_current(slots), *next = slots_next(slots);
	int64_t before_s = replica_steady_ms(r->server->replica) / 1000;

	if (current->authority_id[0] == '\0')
		return current; /* the first one */
	return slot_is_in_time(next, before_s) && !slot_is_in_time(current, before_s) ? current : next;
}

/* What the other slot held last signs again, if it can. */
static bool go_back(struct rotation *r, struct slots *slots)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;

	if (rotate_read_bundle(r, arena, &bundle, NULL) != CODE_OK)
		return false;
	return slot_bring_back(slots, slots_next(slots), r->journal, bundle, r->keys, rotate_now_s(r));
}

/* The current authority is of no use: it has ended, begins in the future, or there is none. */
static enum code replace(struct rotation *r, struct slots *slots, bool publish, struct err *err)
{
	struct slot *current = slots_current(slots), *slot = slots_next(slots);

	if (slot_is_empty(slot) || !slot_is_in_time(slot, rotate_now_s(r))) {
		if (!publish)
			return CODE_OK;
		if (!slot_is_empty(current))
			say_why(slots, current, current->not_after_s > rotate_now_s(r));
		if (slot_is_empty(current) || !go_back(r, slots)) {
			slot = choose_slot(r, slots);
			TRY(rotate_prepare(r, slots, slot, err));
		}
	}
	return rotate_is_ripe(r, slots, slot) ? rotate_activate(r, slots, slot, err) : CODE_OK;
}

/* One pass over a kind (3.2): whatever is due now. A new authority has to be published, which needs a leader; one that
 * is may also be put to use without one (availability.md V9). */
static enum code rotate_kind(struct rotation *r, struct slots *slots, bool publish, struct err *err)
{
	struct slot *current = slots_current(slots), *next = slots_next(slots);

	if (slots->kind == AUTHORITY_JWT && r->server->config->disable_jwt_svids)
		return CODE_OK; /* one that was made before ends by itself */
	if (slot_is_empty(current) || !slot_is_in_time(current, rotate_now_s(r)))
		return replace(r, slots, publish, err);
	if (current->status == SLOT_PREPARED) /* the start before this one ended in between */
		return rotate_is_ripe(r, slots, current) ? rotate_activate(r, slots, current, err) : CODE_OK;
	if (rotate_now_s(r) < slot_prepare_after_s(current))
		return CODE_OK;
	if (publish && (slot_is_empty(next) || !slot_is_in_time(next, rotate_now_s(r)))) {
		TRY(rotate_prepare(r, slots, next, err));
		/* After an outage or a restore, agents know only the current CA. It must sign the server's first SVID,
		 * so that they can connect and fetch the next one. */
		if (!r->running)
			return CODE_OK;
	}
	if (slot_is_empty(next) || !slot_is_in_time(next, rotate_now_s(r)) ||
	    rotate_now_s(r) < slot_activate_after_s(current) || !rotate_is_ripe(r, slots, next))
		return CODE_OK;
	return rotate_activate(r, slots, next, err);
}

/* --- the server's own SVID --- */

/* The present authorities and the server's SVID, for everybody. */
void rotate_publish_keyring(struct rotation *r)
{
	const struct slot *x509 = slots_current(&r->x509), *jwt = slots_current(&r->jwt);

	rotate_tell_members(r);
	if (r->server_key == NULL)
		return; /* still starting */
	EVP_PKEY_up_ref(r->server_key);
	keyring_swap(r->server->keyring,
		     keyring_new(x509->status != SLOT_ACTIVE ? NULL : x509_authority_copy(x509->x509),
				 jwt->status != SLOT_ACTIVE ? NULL : jwt_authority_copy(jwt->jwt), r->server_key,
				 r->server_chain, r->n_server_chain, r->server_not_before_s, r->server_not_after_s));
}

/* The chain belongs to the certificate: it stays as it is when another authority becomes the one that signs. */
static void keep_chain(struct rotation *r, const struct signed_x509 *svid)
{
	struct arena *arena = arena_new();
	struct span *chain = arena_alloc(arena, (svid->n_above + 1) * sizeof *chain), leaf = svid->svid.cert;
	size_t n = 0;

	chain[n++] = (struct span){ arena_memdup(arena, leaf.data, leaf.len), leaf.len };
	for (size_t i = 0; i < svid->n_above; i++, n++)
		chain[n] = (struct span){ arena_memdup(arena, svid->above[i].data, svid->above[i].len),
					  svid->above[i].len };
	arena_free(r->server_arena);
	r->server_arena = arena;
	r->server_chain = chain;
	r->n_server_chain = n;
}

/* By our own authority, or that of a member, which waits a little. */
static enum code sign_leaf(struct rotation *r, const struct x509_request *request, struct arena *arena,
			   struct signed_x509 *out, struct err *err)
{
	OWN_STRUCT(keyring) keyring = keyring_current(r->server->keyring);
	bool needs_plugin = sign_needs_plugin(r->server, keyring, AUTHORITY_X509);
	const struct slot *own = slots_current(&r->x509);
	enum code rc;

	if (!has_no_cluster(r->server->availability) && !rotate_is_usable(r, own))
		return sign_x509(r->server, NULL, request, clock_mono_ms() + SIGN_MS, arena, out, err);
	if (sign_is_stalled(AUTHORITY_X509) && sign_by_others(r->server, AUTHORITY_X509))
		return sign_x509(r->server, keyring, request, clock_mono_ms() + SIGN_MS, arena, out, err);
	if (needs_plugin)
		sign_stall_begin(AUTHORITY_X509);
	rc = x509_issue(own->x509, request, arena, &out->svid, err);
	TRY(needs_plugin ? sign_stall_end(AUTHORITY_X509, rc) : rc);
	out->above = own->x509->upstream;
	out->n_above = own->x509->n_upstream;
	return CODE_OK;
}

/* From when on a client takes the chain: the latest beginning in it, its root's, too. */
static int64_t chain_begins_s(struct rotation *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct x509_facts facts = { 0 };
	Pb__Bundle *bundle;
	const char *above;
	int64_t begins_s = 0;

	for (size_t i = 0; i < r->n_server_chain; i++)
		if (x509_read(r->server_chain[i], arena, &facts, NULL) == CODE_OK && facts.not_before_s > begins_s)
			begins_s = facts.not_before_s;
	above = arena_strdup(arena, facts.authority_key_id);
	if (rotate_read_bundle(r, arena, &bundle, NULL) != CODE_OK)
		return begins_s;
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		const ProtobufCBinaryData *root = &bundle->x509_authorities[i]->asn1;

		if (x509_read((struct span){ root->data, root->len }, arena, &facts, NULL) == CODE_OK &&
		    strcmp(facts.subject_key_id, above) == 0 && facts.not_before_s > begins_s)
			begins_s = facts.not_before_s;
	}
	return begins_s;
}

/* After an outage or a restore, the next CA may be published only just before it is activated. Agents that have not
 * reconnected yet cannot verify that CA, so the server keeps an SVID from the current CA for longer. */
static int64_t server_svid_ttl_s(struct rotation *r)
{
	const struct slot *current = slots_current(&r->x509), *next = slots_next(&r->x509);
	int64_t ttl_s = r->server->config->default_x509_svid_ttl_s, now_s = rotate_now_s(r);
	int64_t prepared_s = !slot_is_empty(next) && slot_is_in_time(next, now_s) ? next->issued_at_s : now_s;
	int64_t late_s = (slot_prepare_after_s(current) + slot_activate_after_s(current)) / 2;
	int64_t left_s = current->not_after_s - now_s;

	if (rotate_is_below(r) || !rotate_is_usable(r, current) || prepared_s < late_s)
		return ttl_s;
	return left_s > ttl_s ? left_s : ttl_s;
}

static enum code sign_server_svid(struct rotation *r, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF spki = { 0 };
	struct x509_request request = { .kind = "server",
					.spiffe_id = r->server->server_id,
					.composing = compose_x509(r->server->config),
					.ttl_s = server_svid_ttl_s(r) };
	const struct config_istio *istio = r->server->config->istio;
	struct signed_x509 svid;

	if (istio != NULL) { /* its proxies look for the name that they have dialled; agents look at the URI */
		request.dns_names = istio->dns_names.items;
		request.n_dns_names = istio->dns_names.n;
	}
	TRY(new_pair(r->x509_type, &key, err));
	request.now_s = replica_now_ms(r->server->replica) / 1000;
	TRY(key_public_der(key, &spki, err));
	request.spki = (struct span){ spki.data, spki.len };
	TRY(sign_leaf(r, &request, arena, &svid, err));
	EVP_PKEY_free(r->server_key);
	r->server_key = TAKE(key);
	keep_chain(r, &svid);
	r->server_not_before_s = chain_begins_s(r);
	r->server_again_ms = clock_mono_ms() + SIGN_AGAIN_MS;
	r->server_not_after_s = svid.svid.not_after_s;
	rotate_publish_keyring(r);
	log_debug("Signed X509 SVID", KV("subsystem_name", "svid_rotator"),
		  KV_TIME("expiration", svid.svid.not_after_s), KV("spiffe_id", r->server->server_id));
	return CODE_OK;
}

static enum code rotate_server_svid(struct rotation *r, struct err *err)
{
	static struct metric_counter failures;
	int64_t begin_ms = clock_mono_ms();
	enum code rc = sign_server_svid(r, err);

	if (rc != CODE_OK)
		metric_count(&failures, NAME "_svid_rotation_failures_total", METRIC_LABELS({ "kind", "server" }));
	metric_call("svid_rotate", rc, (double)(clock_mono_ms() - begin_ms));
	return rc;
}

bool rotate_leads_to(const struct rotation *r, const struct span *chain, size_t n_chain, const struct span *authorities, size_t n)
{
	OWN_CERTS between = { 0 };
	OWN_CERTS anchors = { 0 };
	OWN_CERTS issuers = { 0 };
	OWN(X509) leaf = NULL;

	return n_chain > 0 && n > 0 && cert_parse(chain[0], &leaf, NULL) == CODE_OK &&
	       certs_parse(chain + 1, n_chain - 1, &between, NULL) == CODE_OK &&
	       certs_parse(authorities, n, &anchors, NULL) == CODE_OK &&
	       chain_verify(leaf, &between, &anchors, rotate_now_s(r), &issuers, NULL) == CODE_OK;
}

enum code rotate_leave_tainted(struct rotation *r, const struct span *tainted, size_t n, struct err *err)
{
	if (!rotate_leads_to(r, r->server_chain, r->n_server_chain, tainted, n))
		return CODE_OK;
	log_info("Server SVID signed using a tainted authority, forcing rotation of the Server SVID",
		 KV("subsystem_name", "svid_rotator"));
	return rotate_server_svid(r, err);
}

enum code rotate_leave_revoked(struct rotation *r, const Pb__Bundle *bundle, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct x509_facts svid, root;

	/* A longer chain ends in an upstream root, whose revocation rotate_above.c handles. */
	if (r->n_server_chain != 1 || x509_read(r->server_chain[0], arena, &svid, NULL) != CODE_OK)
		return CODE_OK;
	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		if (x509_read(pb_span(bundle->x509_authorities[i]->asn1), arena, &root, NULL) == CODE_OK &&
		    strcmp(root.subject_key_id, svid.authority_key_id) == 0)
			return CODE_OK;
	log_info("The CA of the server SVID is not in the trust bundle; replacing the server SVID",
		 KV("subsystem_name", "svid_rotator"), KV("local_authority_id", svid.authority_key_id));
	return rotate_server_svid(r, err);
}

static bool server_svid_due(const struct rotation *r)
{
	int64_t begins_s = r->server_not_before_s, now_s = rotate_now_s(r);

	if (begins_s <= now_s || r->server_key == NULL)
		return now_s > begins_s + (r->server_not_after_s - begins_s) / 2;
	if (clock_mono_ms() < r->server_again_ms)
		return false; /* who signs may still have to see it */
	log_warn("Server SVID is not valid yet because the clock was ahead when the SVID or its CA was created; "
		 "replacing it",
		 KV("subsystem_name", "svid_rotator"), KV_TIME("begins", begins_s));
	return true;
}

/* --- start --- */

/* What the state has of it; else they stay NULL. No view is open any more when the KeyManager is asked. */
static enum code read_state(struct rotation *r, struct arena *arena, Pb__Journal **journal, Pb__Bundle **bundle, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	TRY(view_open(r->reader, &view, err));
	rc = view_journal(view, r->server->node, arena, journal, err);
	if (rc == CODE_OK)
		rc = view_bundle(view, r->server->td, arena, bundle, err);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

static enum code load(struct rotation *r, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Journal *stored = NULL;
	Pb__Bundle *bundle = NULL;
	struct missing_keys missing;

	TRY(read_state(r, arena, &stored, &bundle, err));
	TRY(journal_claim_keys(stored, r->keys, r->server->node, err));
	if (stored == NULL)
		return CODE_OK;
	missing = missing_keys_find(stored, r->keys, !r->server->config->disable_jwt_svids, rotate_now_s(r));
	TRY(missing_keys_check(&missing, r->keys, r->server->config->data_dir, err));
	TRY(journal_load(r->journal, stored, bundle, r->keys, &r->x509, &r->jwt, rotate_now_s(r), err));
	return CODE_OK;
}

/* On a server with other members what is there goes on, and the rest comes later: a leader, a member that signs. */
static enum code put_off(struct rotation *r, enum code rc, const char *msg, const struct err *err)
{
	if (rc != CODE_UNAVAILABLE || has_no_cluster(r->server->availability))
		return rc;
	log_warn(msg, KV("subsystem_name", "ca_manager"), KV("error", err->text));
	return CODE_OK;
}

enum code rotation_init(struct rotation *r, struct err *err)
{
	enum code rc;

	TRY(load(r, err));
	rc = rotate_kind(r, &r->x509, true, err);
	if (rc == CODE_OK)
		rc = rotate_kind(r, &r->jwt, true, err);
	TRY(put_off(r, rc, "Authorities are not ready yet", err));
	rotate_tell_members(r);
	return put_off(r, rotate_server_svid(r, err), "No member can sign this server's SVID yet", err);
}

/* --- the task --- */

static bool rotate_or_log(struct rotation *r, struct slots *slots, bool publish, const char *failure)
{
	struct err err = { 0 };

	if (rotate_kind(r, slots, publish, &err) == CODE_OK)
		return true;
	if (atomic_fetch_add_explicit(&r->failures, 1, memory_order_relaxed) >= 2) /* an election fails two */
		job_report(JOB_ROTATION, NULL, err.code, err.text);
	log_error(failure, KV("subsystem_name", "ca_manager"), KV("error", err.text));
	return false;
}

static void check_server_svid(struct rotation *r)
{
	struct err err = { 0 };
	enum code rc = server_svid_due(r) ? rotate_server_svid(r, &err) : CODE_OK;

	job_report(JOB_MAINTENANCE, "renew the server's SVID", rc, err.text);
	if (rc != CODE_OK)
		log_error("Could not rotate server SVID", KV("subsystem_name", "svid_rotator"), KV("error", err.text));
}

static void pass(struct rotation *r)
{
	bool publish = rotate_hears_leader(r);
	bool x509_ok = rotate_or_log(r, &r->x509, publish, "Unable to rotate X509 CA");
	bool jwt_ok = rotate_or_log(r, &r->jwt, publish, "Unable to rotate JWT key");

	if (x509_ok && jwt_ok && publish) /* without a leader, the step that fails was not tried */
		atomic_store_explicit(&r->failures, 0, memory_order_relaxed);
	if (rotation_failures(r) == 0)
		job_forget(JOB_ROTATION, NULL);
	rotate_tell_members(r);
}

/* What others wait for, or we: looked at more often. */
static void look_around(struct rotation *r)
{
	rotate_watch(r);
	if (has_no_cluster(r->server->availability))
		return;
	rotate_judge(r);
	if (!rotate_is_usable(r, slots_current(&r->x509)))
		rotate_kind(r, &r->x509, false, NULL);
	if (!rotate_is_usable(r, slots_current(&r->jwt)))
		rotate_kind(r, &r->jwt, false, NULL);
	rotate_tell_members(r);
	if (rotate_hears_leader(r)) {
		rotate_tell_journal(r);
		rotate_withdraw(r, &r->x509);
		rotate_withdraw(r, &r->jwt);
	}
	if (r->server_key == NULL)
		check_server_svid(r);
}

/* `failed`: what is logged then. */
static void prune(struct rotation *r, Pb__Command *command, const char *failed)
{
	struct err err = { 0 };
	struct replica_view view;

	replica_view(r->server->replica, &view);
	if (!view.is_leader || replica_may_prune(r->server->replica, NULL) != CODE_OK)
		return; /* one of a cluster is enough */
	if (rotate_carry_out(r, &command, 1, &err) != CODE_OK)
		log_error(failed, KV("subsystem_name", "ca_manager"), KV("error", err.text));
}

static void prune_bundle(struct rotation *r)
{
	Pb__BundlePrune bundle = PB__BUNDLE_PRUNE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	bundle.trust_domain = r->server->td;
	bundle.before = replica_now_ms(r->server->replica) / 1000 - BUNDLE_KEPT_S;
	command.kind_case = PB__COMMAND__KIND_BUNDLE_PRUNE;
	command.bundle_prune = &bundle;
	prune(r, &command, "Could not prune CA certificates");
}

static void prune_journals(struct rotation *r)
{
	Pb__JournalPrune journals = PB__JOURNAL_PRUNE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	journals.before = replica_now_ms(r->server->replica) / 1000 - JOURNAL_KEPT_S;
	command.kind_case = PB__COMMAND__KIND_JOURNAL_PRUNE;
	command.journal_prune = &journals;
	prune(r, &command, "Could not prune CA journals");
}

struct timer {
	int64_t every_ms, next_ms;
	void (*fire)(struct rotation *r);
};

static void run(void *arg)
{
	enum { HUNG_MS = 80 * 1000 };
	struct rotation *r = arg;
	struct timer timers[] = {
		{ fault_number("rotate.check_ms", CHECK_AUTHORITIES_MS), 0, pass },
		{ LOOK_AROUND_MS, 0, look_around },
		{ fault_number("rotate.check_ms", CHECK_SERVER_SVID_MS), 0, check_server_svid },
		{ PRUNE_BUNDLE_MS, 0, prune_bundle },
		{ PRUNE_JOURNAL_MS, 0, prune_journals },
	};
	const size_t n = sizeof timers / sizeof timers[0];
	int64_t now_ms = clock_mono_ms();

	for (size_t i = 0; i < n; i++)
		timers[i].next_ms = now_ms + timers[i].every_ms;
	for (;;) {
		int64_t next_ms = INT64_MAX;
		enum code rc;

		for (size_t i = 0; i < n; i++)
			next_ms = timers[i].next_ms < next_ms ? timers[i].next_ms : next_ms;
		job_expect(JOB_MAINTENANCE, "rotate the CA", job_time_ms(HUNG_MS));
		rc = task_wait(&r->wake, next_ms);
		r->wake.done = false;
		rotate_answer(r);
		rotate_follow(r);
		if (rc == CODE_CANCELLED)
			return;
		now_ms = clock_mono_ms();
		for (size_t i = 0; i < n; i++)
			if (timers[i].next_ms <= now_ms) {
				timers[i].next_ms = now_ms + timers[i].every_ms;
				timers[i].fire(r);
			}
	}
}

void rotation_run(struct rotation *r)
{
	r->running = true;
	if (rotate_is_below(r))
		upstream_watch(r->server->config->upstream, r->loop, rotate_hear_news, r);
	task_spawn(r->loop, "rotation", run, r);
	rotate_start_probes(r);
}
