/* SPDX-License-Identifier: Apache-2.0 */
/* Member status reports. This node polls every connected member four times a second, and keeps each member's last
 * report. It also assembles its own report, which includes the digests of its recent states (V15). */
#include "raft/member_reports.h"

#include "base/rand.h"
#include "proto/job_problems.h"
#include "proto/pb.h"
#include "raft/autopilot.h"
#include "raft/backup_reports.h"
#include "raft/capacity.h"
#include "raft/clocks.h"
#include "raft/health_monitor.h"
#include "raft/job_reports.h"
#include "raft/learned_members.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/rebuild.h"
#include "raft/settings_reports.h"
#include "raft/status.h"

#include <stdio.h>
#include <string.h>

enum {
	JITTER_MS = 100,      /* keeps the rounds from falling into step with a CPU quota's period */
	FORGET_RTT_MS = 4000, /* round trips from before so long a silence say nothing about the link now */
	ANSWER_MS = 900,
	PROOF_MS = 5000,
	PADDING_MAX = 9000, /* a jumbo frame */
	PROBE_MARK = 1,     /* the first byte of a probe's padding */
	REPORTS_MAX = 64    /* removed members keep their slots until the array is full */
};

/* Under the lock. Only the Raft loop writes `others`. */
struct member_reports {
	struct member_report others[REPORTS_MAX + 1]; /* the last slot absorbs writes when all others are in use */
	size_t n;
	uint64_t requests;
	int64_t probed_ms;

	struct digest_mark digests[JUDGE_HISTORY]; /* of this node, by index modulo the size */
	struct member_report self;
};

void member_reports_init(struct replica *r)
{
	r->reports = arena_zalloc(r->arena, sizeof *r->reports);
	if (r->cluster != NULL && r->cluster->zone != NULL)
		snprintf(r->reports->self.zone, sizeof r->reports->self.zone, "%s", r->cluster->zone);
}

static void free_parts(struct member_report *report)
{
	buf_done(&report->backups);
	buf_done(&report->settings);
	buf_done(&report->jobs);
}

void member_reports_close(struct replica *r)
{
	free_parts(&r->reports->self);
	for (size_t i = 0; i <= REPORTS_MAX; i++)
		free_parts(&r->reports->others[i]);
}

/* --- this node's report --- */

void member_reports_note_digest(struct replica *r)
{
	struct digest_mark *mark = &r->reports->digests[r->status.applied % JUDGE_HISTORY];

	mark->index = r->status.applied;
	memcpy(mark->sum, r->status.digest, sizeof mark->sum);
}

const struct digest_mark *member_reports_digests(const struct replica *r)
{
	return r->reports->digests;
}

void member_reports_clear_digests(struct replica *r)
{
	memset(r->reports->digests, 0, sizeof r->reports->digests);
}

struct member_report *member_reports_own(const struct replica *r)
{
	return &r->reports->self;
}

static Pb__Signing *encode_signing(const struct replica_signing *from, Pb__Signing *out)
{
	pb__signing__init(out);
	out->signs = from->signs;
	out->waits_s = from->waits_s;
	return from->settled ? out : NULL;
}

enum code member_reports_handle(struct replica *r, struct peer_rpc *rpc, struct err *err __attribute__((unused)))
{
	struct digest_mark *marks = arena_alloc(rpc->arena, JUDGE_MARKS * sizeof *marks);
	Pb__DigestMark *encoded = arena_alloc(rpc->arena, JUDGE_MARKS * sizeof *encoded);
	Pb__AboutAnswer out = PB__ABOUT_ANSWER__INIT;
	Pb__Signing x509, jwt;

	out.padding = pb_bytes(rpc->request->body);
	if (out.padding.len > 0 && out.padding.data[0] == PROBE_MARK)
		r->reports->probed_ms = clock_mono_ms();
	out.commit = status_core(r)->commit;
	out.term = status_core(r)->now.term;
	out.leader = status_core(r)->now.leader;
	out.clock_ms = clock_wall_ms();
	out.disk_free_mb = capacity_free_mb(r);
	out.software = VERSION;
	out.guards_quorum = true; /* release 0.6.0 reads it */
	out.features = store_features();
	out.election_timeout_ms = r->cluster->election_timeout_ms;
	out.health = health_monitor_report(r, rpc->arena);
	out.autopilot = autopilot_report(r, rpc->arena);
	out.backups = pb_bytes(backup_reports_get(r, r->id, rpc->arena));
	out.jobs = pb_bytes(job_reports_get(r, r->id, rpc->arena));
	out.settings = pb_bytes(settings_reports_get(r, r->id, rpc->arena));
	pthread_mutex_lock(&r->lock);
	out.applied = r->status.applied;
	out.n_digests = judge_marks(r->reports->digests, r->status.applied, marks);
	out.holds_ports = r->reports->self.holds_ports;
	out.journal_pending = r->reports->self.journal_pending;
	out.x509 = encode_signing(&r->reports->self.x509, &x509);
	out.jwt = encode_signing(&r->reports->self.jwt, &jwt);
	pthread_mutex_unlock(&r->lock);
	out.digests = arena_alloc(rpc->arena, JUDGE_MARKS * sizeof *out.digests);
	for (size_t i = 0; i < out.n_digests; i++) {
		pb__digest_mark__init(&encoded[i]);
		encoded[i].index = marks[i].index;
		encoded[i].sum = (ProtobufCBinaryData){ sizeof marks[i].sum, marks[i].sum };
		out.digests[i] = &encoded[i];
	}
	pb_encode(&out, &rpc->response);
	return CODE_OK;
}

/* --- the other members' reports --- */

const struct member_report *member_reports_get(const struct replica *r, uint64_t member)
{
	for (size_t i = 0; i < r->reports->n; i++)
		if (r->reports->others[i].id == member)
			return &r->reports->others[i];
	return NULL;
}

/* Under the lock. Finds or adds the member's slot. A full array reuses the slot of a removed member. */
static struct member_report *slot_of(struct replica *r, uint64_t member)
{
	struct member_reports *all = r->reports;
	const struct member_report *known = member_reports_get(r, member);
	size_t i = all->n;

	if (known != NULL)
		return &all->others[known - all->others];
	if (all->n < REPORTS_MAX)
		all->n++;
	for (size_t k = 0; i == REPORTS_MAX && k < all->n; k++) {
		const Pb__Member *row = member_table_get(r, all->others[k].id);

		if (row == NULL || row->removed)
			i = k;
	}
	free_parts(&all->others[i]);
	all->others[i] = (struct member_report){ .id = member };
	return &all->others[i];
}

struct member_report *member_reports_slot(struct replica *r, uint64_t member)
{
	struct member_report *report;

	pthread_mutex_lock(&r->lock);
	report = member == r->id ? &r->reports->self : slot_of(r, member);
	pthread_mutex_unlock(&r->lock);
	return report;
}

void member_reports_mark_dead(struct replica *r, uint64_t member)
{
	pthread_mutex_lock(&r->lock);
	slot_of(r, member)->dead = true;
	pthread_mutex_unlock(&r->lock);
}

void member_reports_mark_disconnected(struct replica *r, uint64_t member)
{
	pthread_mutex_lock(&r->lock);
	slot_of(r, member)->connected = false;
	pthread_mutex_unlock(&r->lock);
}

static void take_marks(struct member_report *report, const Pb__AboutAnswer *body)
{
	report->n_marks = 0;
	for (size_t i = 0; i < body->n_digests && report->n_marks < JUDGE_MARKS; i++) {
		struct digest_mark *mark = &report->marks[report->n_marks];

		if (body->digests[i]->sum.len != sizeof mark->sum)
			continue;
		mark->index = body->digests[i]->index;
		memcpy(mark->sum, body->digests[i]->sum.data, sizeof mark->sum);
		report->n_marks++;
	}
}

static struct replica_signing decode_signing(const Pb__Signing *from)
{
	if (from == NULL)
		return (struct replica_signing){ 0 };
	return (struct replica_signing){ true, from->signs, from->waits_s };
}

static void take_health(const struct replica *r, struct member_report *report, const Pb__AboutAnswer *body,
			int64_t now_ms)
{
	const struct core_role *role = &status_core(r)->now;
	bool returned = report->heard_ms == 0 || now_ms - report->heard_ms >= FORGET_RTT_MS;

	if (returned)
		report->rtt.n = 0;
	if (returned || role->leader == 0 || (body->leader == role->leader && body->term == role->term))
		report->led_ms = now_ms;
	report->connected = true;
	health_report_decode(body->health, &report->health);
}

static void set_part(struct buf *part, struct span bytes)
{
	part->len = 0;
	if (bytes.len > 0)
		buf_append(part, bytes.data, bytes.len);
}

static void take_report(struct replica *r, uint64_t member, int64_t asked_ms, const Pb__AboutAnswer *body)
{
	int64_t now_ms = clock_mono_ms(), way_ms = (now_ms - asked_ms) / 2;
	struct member_report *report;
	bool timeout_changed;

	pthread_mutex_lock(&r->lock);
	report = slot_of(r, member);
	take_health(r, report, body, now_ms);
	timeout_changed = report->election_timeout_ms != body->election_timeout_ms;
	report->election_timeout_ms = body->election_timeout_ms;
	report->heard_ms = now_ms;
	report->dead = false;
	report->applied = body->applied;
	report->commit = body->commit;
	report->term = body->term;
	report->leader = body->leader;
	report->features = body->features;
	report->disk_free_mb = body->disk_free_mb;
	report->clock_ahead_ms = body->clock_ms - (clock_wall_ms() - way_ms);
	report->uncertain_ms = way_ms;
	report->wall_base_ms = body->clock_ms - (clock_boot_ms() - way_ms);
	report->holds_ports = body->holds_ports;
	report->journal_pending = body->journal_pending;
	report->x509 = decode_signing(body->x509);
	report->jwt = decode_signing(body->jwt);
	take_marks(report, body);
	autopilot_take_report(report, body->autopilot);
	/* A member that is starting has no backup report yet, and its last one still holds. */
	if (body->backups.len > 0 && body->backups.len <= BACKUP_REPORT_MAX)
		set_part(&report->backups, pb_span(body->backups));
	if (body->settings.len > 0 && body->settings.len <= SETTINGS_REPORT_MAX)
		set_part(&report->settings, pb_span(body->settings));
	if (body->jobs.len <= JOB_PROBLEMS_MEMBER_MAX)
		set_part(&report->jobs, pb_span(body->jobs));
	pthread_mutex_unlock(&r->lock);
	/* A member with a shorter timeout campaigns while the others still have a leader. */
	if (timeout_changed && body->election_timeout_ms != 0 &&
	    body->election_timeout_ms != r->cluster->election_timeout_ms)
		log_warn("A member has a different election_timeout; set the same value on every node",
			 KV("subsystem_name", "raft"), KV("member", member_table_name(r, member)),
			 KV_NUM("milliseconds", body->election_timeout_ms),
			 KV_NUM("here", r->cluster->election_timeout_ms));
}

void member_reports_receive(struct replica *r, const struct peer_call *call, const struct link_answer *answer)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__AboutAnswer *body = peer_rpc_decode(answer, &pb__about_answer__descriptor, arena);

	if (body == NULL || body->health == NULL)
		return;
	take_report(r, call->member, call->sent_ms, body);
	if (body->autopilot != NULL && call->member == r->role.leader)
		autopilot_take_refusals(r, body->autopilot);
	learned_members_request(r, call->member, body);
	clocks_update(r);
	rebuild_compare(r);
}

/* A request that timed out counts as a round trip of that length. */
static void poll_answered(struct replica *r, const struct peer_call *call, const struct link_answer *answer)
{
	int64_t rtt_ms = clock_mono_ms() - call->sent_ms;

	member_reports_receive(r, call, answer);
	pthread_mutex_lock(&r->lock);
	if (answer->outcome == LINK_ANSWERED || rtt_ms >= ANSWER_MS)
		samples_add(&slot_of(r, call->member)->rtt, rtt_ms);
	if (answer->outcome == LINK_ANSWERED && answer->code == CODE_OK) {
		slot_of(r, call->member)->sequence = call->sequence;
		if (call->is_padded)
			slot_of(r, call->member)->proven_ms = call->sent_ms;
	}
	pthread_mutex_unlock(&r->lock);
	member_table_notify(r);
}

/* A link with a wrong MTU carries reports, but no large log entry. So every few seconds, requests and their answers
 * fill a packet, until one is answered. Such a link then counts as down. */
struct span member_reports_padding(const struct replica *r, uint64_t member, bool is_probe)
{
	static const uint8_t bytes[1 + PADDING_MAX] = { PROBE_MARK };
	const struct member_report *report = member_reports_get(r, member);
	unsigned len;

	if (!is_probe && report != NULL && report->proven_ms > r->reports->probed_ms &&
	    clock_mono_ms() - report->proven_ms < PROOF_MS)
		return (struct span){ 0 };
	len = link_packets(r->links, member).largest;
	return (struct span){ bytes + !is_probe, len == 0 || len > PADDING_MAX ? PADDING_MAX : len };
}

uint64_t member_reports_request(struct replica *r, uint64_t member, bool is_probe)
{
	struct span padding = member_reports_padding(r, member, is_probe);
	uint64_t sequence = ++r->reports->requests;
	int64_t now_ms = clock_mono_ms();

	peer_rpc_start(
		r, member, METHOD_ABOUT, padding, now_ms + ANSWER_MS,
		(struct peer_call){
			.done = poll_answered, .sequence = sequence, .sent_ms = now_ms, .is_padded = padding.len > 0 });
	return sequence;
}

/* Larger faults cause retransmissions too, and those must not be blamed on a link after the fault has healed. So the
 * count starts again for as long as either member is unhealthy. */
static void count_packets(struct replica *r, uint64_t member)
{
	struct tcp_packets total = link_packets(r->links, member);
	int64_t now_ms = clock_mono_ms();
	struct member_report *report;

	pthread_mutex_lock(&r->lock);
	report = slot_of(r, member);
	if (!health_monitor_was_healthy(r, member) || !health_monitor_was_healthy(r, r->id))
		report->loss.began_ms = 0;
	loss_window_add(&report->loss, total, now_ms);
	pthread_mutex_unlock(&r->lock);
}

static void poll_members(void *arg)
{
	struct replica *r = arg;
	int64_t due_ms = clock_mono_ms(), pause_ms;

	do {
		health_monitor_tick(r, clock_mono_ms() - due_ms);
		clocks_update(r);
		for (size_t i = 0; i < r->members->n; i++) {
			const Pb__Member *member = r->members->rows[i];

			if (!member->removed && member->id != r->id && peers_is_up(r, member->id, NULL)) {
				count_packets(r, member->id);
				member_reports_request(r, member->id, false);
			}
		}
		pause_ms = HEALTH_REPORT_MS - JITTER_MS / 2 + (int64_t)(rand_u64() % JITTER_MS);
		due_ms = clock_mono_ms() + pause_ms;
	} while (task_sleep(pause_ms) == CODE_OK);
}

void member_reports_start(struct replica *r)
{
	raft_loop_spawn(r, "collect member reports", poll_members, r);
}

/* --- from any thread --- */

void backup_reports_set_own(struct replica *r, struct span report)
{
	pthread_mutex_lock(&r->lock);
	set_part(&r->reports->self.backups, report);
	pthread_mutex_unlock(&r->lock);
}

void settings_reports_set_own(struct replica *r, struct span report)
{
	pthread_mutex_lock(&r->lock);
	set_part(&r->reports->self.settings, report);
	pthread_mutex_unlock(&r->lock);
}

void job_reports_set_own(struct replica *r, struct span report)
{
	pthread_mutex_lock(&r->lock);
	set_part(&r->reports->self.jobs, report);
	pthread_mutex_unlock(&r->lock);
}

static struct span copy_part(struct replica *r, uint64_t member, size_t offset, struct arena *arena)
{
	const struct member_report *report;
	const struct buf *part = NULL;
	struct span copy = { 0 };

	pthread_mutex_lock(&r->lock);
	report = member == r->id ? &r->reports->self : member_reports_get(r, member);
	if (report != NULL)
		part = (const void *)((const char *)report + offset);
	if (part != NULL && part->len > 0)
		copy = (struct span){ arena_memdup(arena, part->data, part->len), part->len };
	pthread_mutex_unlock(&r->lock);
	return copy;
}

struct span backup_reports_get(struct replica *r, uint64_t member, struct arena *arena)
{
	return copy_part(r, member, offsetof(struct member_report, backups), arena);
}

struct span settings_reports_get(struct replica *r, uint64_t member, struct arena *arena)
{
	return copy_part(r, member, offsetof(struct member_report, settings), arena);
}

struct span job_reports_get(struct replica *r, uint64_t member, struct arena *arena)
{
	return copy_part(r, member, offsetof(struct member_report, jobs), arena);
}

void replica_set_ports(struct replica *r, bool holds)
{
	pthread_mutex_lock(&r->lock);
	r->reports->self.holds_ports = holds;
	pthread_mutex_unlock(&r->lock);
}

void replica_set_journal(struct replica *r, bool pending)
{
	pthread_mutex_lock(&r->lock);
	r->reports->self.journal_pending = pending;
	pthread_mutex_unlock(&r->lock);
}

void replica_set_signing(struct replica *r, const struct replica_signing *x509, const struct replica_signing *jwt)
{
	pthread_mutex_lock(&r->lock);
	r->reports->self.x509 = *x509;
	r->reports->self.jwt = *jwt;
	pthread_mutex_unlock(&r->lock);
}
