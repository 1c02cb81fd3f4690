/* SPDX-License-Identifier: Apache-2.0 */
/* Members report their zone and their autopilot settings to each other, and the leader adds why learners have no vote.
 * So every member can show the same status. */
#include "raft/autopilot_inside.h"

#include "raft/health_monitor.h"
#include "raft/member_table.h"
#include "raft/status.h"

#include <stdio.h>

void autopilot_init(struct replica *r)
{
	r->autopilot = arena_zalloc(r->arena, sizeof *r->autopilot);
	if (r->cluster != NULL && r->cluster->zone != NULL)
		snprintf(r->autopilot->zone, sizeof r->autopilot->zone, "%s", r->cluster->zone);
}

void autopilot_set_zone(struct replica *r, const char *zone)
{
	if (r->cluster == NULL || r->cluster->zone != NULL || !config_is_zone(zone))
		return;
	pthread_mutex_lock(&r->lock);
	snprintf(r->autopilot->zone, sizeof r->autopilot->zone, "%s", zone);
	pthread_mutex_unlock(&r->lock);
}

/* --- records --- */

static bool is_present(const struct replica *r, uint64_t id)
{
	const Pb__Member *member = member_table_get(r, id);

	return member != NULL && !member->removed;
}

static struct autopilot_record *find_record(const struct replica *r, uint64_t id)
{
	for (size_t i = 0; i < CONF_MAX && id != 0; i++)
		if (r->autopilot->records[i].id == id)
			return &r->autopilot->records[i];
	return NULL;
}

struct autopilot_record *autopilot_record(struct replica *r, uint64_t id)
{
	struct autopilot_record *record = find_record(r, id);

	if (!is_present(r, id))
		return NULL;
	for (size_t i = 0; i < CONF_MAX && record == NULL; i++) {
		if (is_present(r, r->autopilot->records[i].id))
			continue;
		record = &r->autopilot->records[i];
		pthread_mutex_lock(&r->lock);
		*record = (struct autopilot_record){ .id = id };
		pthread_mutex_unlock(&r->lock);
	}
	return record;
}

void autopilot_set_refusal(struct replica *r, uint64_t id, const char *reason)
{
	struct autopilot_record *record = autopilot_record(r, id);

	if (record == NULL)
		return;
	pthread_mutex_lock(&r->lock);
	snprintf(record->refusal, sizeof record->refusal, "%.*s", REFUSAL_MAX - 1, reason);
	pthread_mutex_unlock(&r->lock);
}

/* --- reports --- */

Pb__AutopilotReport *autopilot_report(struct replica *r, struct arena *arena)
{
	const struct config_autopilot *settings = &r->cluster->autopilot;
	Pb__AutopilotReport *out = arena_alloc(arena, sizeof *out);

	pb__autopilot_report__init(out);
	pthread_mutex_lock(&r->lock);
	out->zone = arena_strdup(arena, r->autopilot->zone);
	pthread_mutex_unlock(&r->lock);
	out->voters = settings->voters;
	out->replace_after_ms = settings->replace_after_ms;
	out->stable_for_ms = settings->stable_for_ms;
	out->remove_after_ms = settings->remove_after_ms;
	out->refusals = arena_alloc(arena, CONF_MAX * sizeof *out->refusals);
	for (size_t i = 0; i < CONF_MAX && r->role.role == CORE_LEADER; i++) {
		const struct autopilot_record *record = &r->autopilot->records[i];
		Pb__AutopilotReport__Refusal *refusal;

		if (record->refusal[0] == '\0')
			continue;
		refusal = arena_alloc(arena, sizeof *refusal);
		pb__autopilot_report__refusal__init(refusal);
		refusal->member = record->id;
		refusal->reason = arena_strdup(arena, record->refusal);
		out->refusals[out->n_refusals++] = refusal;
	}
	return out;
}

static void take_refusals(struct replica *r, const Pb__AutopilotReport *report)
{
	for (size_t i = 0; i < r->members->n; i++) {
		const char *reason = "";

		for (size_t k = 0; k < report->n_refusals; k++)
			if (report->refusals[k]->member == r->members->rows[i]->id)
				reason = report->refusals[k]->reason;
		autopilot_set_refusal(r, r->members->rows[i]->id, reason);
	}
}

void autopilot_take_report(struct replica *r, uint64_t member, const Pb__AutopilotReport *report)
{
	struct autopilot_record *record = autopilot_record(r, member);

	if (record == NULL)
		return;
	pthread_mutex_lock(&r->lock);
	record->reported = report != NULL;
	if (report != NULL) {
		snprintf(record->zone, sizeof record->zone, "%s", config_is_zone(report->zone) ? report->zone : "");
		record->settings = (struct config_autopilot){ .voters = report->voters,
							      .replace_after_ms = report->replace_after_ms,
							      .stable_for_ms = report->stable_for_ms,
							      .remove_after_ms = report->remove_after_ms };
	}
	pthread_mutex_unlock(&r->lock);
	if (report != NULL && member == r->role.leader)
		take_refusals(r, report);
}

/* --- status --- */

/* The row decides, not the member's latest report: once all rows have the bit, no older version can start or join. */
static bool is_too_old(const Pb__Member *member)
{
	return !member->removed && (member->features & FEATURE_THIRD) == 0;
}

enum code autopilot_check_active(const struct replica *r, struct err *err)
{
	for (size_t i = 0; i < r->members->n; i++)
		if (is_too_old(r->members->rows[i]))
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "member '%s' (version %s) does not support spares and the autopilot; "
				       "upgrade or remove it first",
				       r->members->rows[i]->name, r->members->rows[i]->software);
	return CODE_OK;
}

enum code autopilot_require(struct replica *r, struct err *err)
{
	enum code rc;

	TRY(replica_check_cluster(r, err));
	pthread_mutex_lock(&r->lock);
	rc = autopilot_check_active(r, err);
	pthread_mutex_unlock(&r->lock);
	return rc;
}

bool autopilot_is_active(const struct replica *r)
{
	return autopilot_check_active(r, NULL) == CODE_OK;
}

/* NULL if this node leads, or does not know the leader's settings. */
static const struct autopilot_record *leader_record(const struct replica *r)
{
	const struct autopilot_record *record = find_record(r, status_core(r)->now.leader);

	return record != NULL && record->reported && is_present(r, record->id) ? record : NULL;
}

struct config_autopilot autopilot_leader_settings(const struct replica *r)
{
	return leader_record(r) != NULL ? leader_record(r)->settings : r->cluster->autopilot;
}

/* A clock that jumps forward does not end a pause (V13). */
int64_t autopilot_paused_until_ms(struct replica *r)
{
	int64_t until_ms;

	pthread_mutex_lock(&r->lock);
	until_ms = r->members->n == 0 ? 0 : r->members->rows[0]->paused_until_ms;
	pthread_mutex_unlock(&r->lock);
	return until_ms != 0 && (replica_now_ms(r) < until_ms || replica_steady_ms(r) < until_ms) ? until_ms : 0;
}

static struct autopilot_member describe_member(const struct replica *r, const Pb__Member *row, struct arena *arena)
{
	const struct autopilot_record *record = find_record(r, row->id);
	bool votes = conf_is_voter(&status_core(r)->conf, row->id), reported = record != NULL && record->reported;

	return (struct autopilot_member){
		.id = row->id,
		.name = arena_strdup(arena, row->name),
		.zone = arena_strdup(arena, row->zone),
		.software = arena_strdup(arena, row->software),
		.too_old = is_too_old(row),
		.votes = votes,
		.waits = member_should_vote(row) && !votes,
		.refusal = record == NULL ? "" : arena_strdup(arena, record->refusal),
		.has_settings = reported || row->id == r->id,
		.settings = reported ? record->settings : r->cluster->autopilot,
	};
}

void autopilot_status(struct replica *r, struct arena *arena, struct autopilot_status *out)
{
	*out = (struct autopilot_status){ .paused_until_ms = autopilot_paused_until_ms(r) };
	pthread_mutex_lock(&r->lock);
	out->active = autopilot_is_active(r);
	out->settings = autopilot_leader_settings(r);
	out->settings_of = r->cluster->name;
	if (leader_record(r) != NULL)
		out->settings_of = arena_strdup(arena, member_table_get(r, leader_record(r)->id)->name);
	out->members = arena_alloc(arena, (r->members->n + 1) * sizeof *out->members);
	for (size_t i = 0; i < r->members->n; i++)
		if (!r->members->rows[i]->removed)
			out->members[out->n++] = describe_member(r, r->members->rows[i], arena);
	pthread_mutex_unlock(&r->lock);
	for (size_t i = 0; i < out->n; i++)
		out->members[i].replicates = replica_member_health(r, out->members[i].id).replicates;
}
