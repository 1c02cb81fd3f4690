/* SPDX-License-Identifier: Apache-2.0 */
/* The JSON of `status` and of the commands that print a part of it. Programs read it, so fields are only added. */
#include "base/gotime.h"
#include "cmd/cluster/backup_print.h"
#include "cmd/cluster/cluster_print.h"
#include "cmd/cluster/status_report.h"

static const char *time_or_empty(int64_t unix_s, char text[GO_TIME_MAX])
{
	return unix_s == 0 ? "" : go_time_rfc3339(unix_s, text);
}

static void put_member(struct buf *out, const Pb__ClusterMember *m)
{
	char time[GO_TIME_MAX];

	json_write_object(out, J_NUM("id", m->id), J_STR("name", m->name), J_STR("role", m->role),
			  J_BOOL("voter", m->voter), J_STR("state", m->state), J_STR("peer_address", m->peer_address),
			  J_STR("api_address", m->api_address), J_NUM("applied", m->applied), J_NUM("lag", m->lag),
			  J_NUM("last_contact_ms", m->last_contact_ms), J_STR("version", m->version),
			  J_STR("x509_authority", m->x509_authority),
			  J_STR("x509_ca_expires_at", time_or_empty(m->x509_ca_expires_at, time)),
			  J_NUM("disk_free_mb", m->disk_free_mb), J_STR("peer_key", m->peer_key),
			  J_STR("former_peer_key", m->former_peer_key), J_NUM("clock_ahead_ms", m->clock_ahead_ms),
			  J_BOOL("healthy", member_state_of(m) == STATE_UP && !m->slow), J_NUM("lag_ms", m->lag_ms),
			  J_NUM("disk_wait_ms", m->disk_wait_ms), J_NUM("apply_wait_ms", m->apply_wait_ms),
			  J_NUM("sign_wait_ms", m->sign_wait_ms), J_OPT("out_of_service", m->out_of_service),
			  J_OPT("zone", m->zone), J_OPT("kubernetes_node", m->kubernetes_node), J_OPT("why", m->why),
			  J_OPT("asked", m->asked), J_OPT("api_unreachable", m->api_unreachable),
			  J_IF(m->holds_back, J_BOOL("holds_back", true)));
}

void cluster_put_orphan(struct buf *out, const Pb__StrayAuthority *orphan)
{
	char time[GO_TIME_MAX];

	json_write_object(out, J_STR("node", orphan->node), J_STR("kind", orphan->kind),
			  J_STR("authority_id", orphan->authority_id),
			  J_STR("upstream_authority_id", orphan->upstream_authority_id),
			  J_STR("expires_at", time_or_empty(orphan->expires_at, time)),
			  J_BOOL("tainted", orphan->tainted), J_BOOL("published_upstream", orphan->published_upstream));
}

static void put_waiting(struct buf *out, const Pb__WaitingAuthority *waiting)
{
	char time[GO_TIME_MAX];

	json_write_object(out, J_STR("node", waiting->node), J_STR("kind", waiting->x509 ? "x509" : "jwt"),
			  J_STR("authority_id", waiting->authority_id),
			  J_STR("ripe_at", time_or_empty(waiting->ripe_at, time)));
}

static void put_broken_entries(struct buf *out, const Pb__EntryProblems *count)
{
	char time[GO_TIME_MAX];

	json_write(out, J_BEGIN_OBJECT("broken_entries"), J_NUM("count", count->n_broken),
		   J_NUM("checked", count->n_checked - count->n_hidden), J_NUM("hidden", count->n_hidden),
		   J_BOOL("complete", count->next_page == 0),
		   J_STR("counted_at", time_or_empty(count->checked_at, time)), J_BEGIN_ARRAY("causes"));
	for (size_t i = 0; i < count->n_problems; i++) {
		const Pb__EntryProblem *cause = count->problems[i];

		json_write_object(out, J_STR("path", cause->path), J_NUM("count", cause->count),
				  J_STR("finding", cause->step->finding), J_STR("remedy", cause->step->remedy));
	}
	json_write(out, J_END_ARRAY, J_END_OBJECT);
}

static void put_totals(struct buf *out, const struct status_report *report)
{
	const Pb__StateTotals *totals = report->status->totals;
	const Pb__AgentContacts *contacts = report->contacts;

	if (totals != NULL)
		json_write(out, J_NUM("entries", totals->entries), J_NUM("agents", totals->agents));
	if (report->broken != NULL && report->broken->checked_at != 0)
		put_broken_entries(out, report->broken);
	if (totals != NULL && totals->agents_awaited > 0)
		json_write(out, J_NUM("agents_returned", totals->agents_returned),
			   J_NUM("agents_awaited", totals->agents_awaited));
	if (contacts != NULL)
		json_write(out, J_NUM("agents_connected", contacts->connected),
			   J_IF(contacts->n_silent > 0,
				J_STRINGS("agents_unreported", contacts->silent, contacts->n_silent)));
}

static void put_cas(struct buf *out, const struct status_report *report)
{
	char expiry[GO_TIME_MAX], next[GO_TIME_MAX];
	OWN_BUF cas = { 0 };

	for (size_t i = 0; i < report->status->n_cas; i++) {
		const Pb__NodeCa *ca = report->status->cas[i];

		json_write_object(&cas, J_STR("node", ca->node), J_STR("state", status_ca_state(ca, report->now_s)),
				  J_STR("authority_id", ca->authority_id),
				  J_STR("expires_at", time_or_empty(ca->expires_at, expiry)),
				  J_OPT("next_authority_id", ca->next_authority_id),
				  J_OPT("next_may_sign_at", time_or_empty(ca->next_may_sign_at, next)));
	}
	if (cas.len > 0)
		json_write(out, J_ARRAY("cas", J_FROM(&cas)));
}

static void put_health(struct buf *out, const Pb__ClusterStatus *status)
{
	OWN_BUF problems = { 0 };

	for (size_t i = 0; i < status->n_problems; i++) {
		const Pb__ClusterProblem *p = status->problems[i];
		char time[GO_TIME_MAX];

		json_write_object(&problems, J_STR("code", p->code), J_STRINGS("members", p->members, p->n_members),
				  J_STR("text", p->text), J_STR("remedy", p->remedy), J_BOOL("degrades", p->degrades),
				  J_STR("severity", p->severity), J_OPT("due_to", p->cause),
				  J_OPT("subject", p->subject), J_OPT("deadline", time_or_empty(p->deadline, time)));
	}
	backup_put_json(out, status);
	json_write(out, J_STR("health", status->health), J_ARRAY("problems", J_FROM(&problems)));
}

static void put_cluster(struct buf *out, const Pb__ClusterStatus *status)
{
	OWN_BUF members = { 0 }, waiting = { 0 }, orphans = { 0 };
	char time[GO_TIME_MAX];

	for (size_t i = 0; i < status->n_members; i++)
		put_member(&members, status->members[i]);
	for (size_t i = 0; i < status->n_waiting_authorities; i++)
		put_waiting(&waiting, status->waiting_authorities[i]);
	for (size_t i = 0; i < status->n_stray_authorities; i++)
		cluster_put_orphan(&orphans, status->stray_authorities[i]);
	json_write(out, J_STR("cluster_id", status->cluster_id), J_STR("trust_domain", status->trust_domain),
		   J_NUM("epoch", status->epoch), J_STR("node", status->node), J_STR("leader", status->leader),
		   J_NUM("term", status->term), J_BOOL("quorum", status->quorum), J_NUM("voters", status->voters),
		   J_NUM("survives", status->survives), J_NUM("revision", status->revision),
		   J_NUM("signing_budget_s", status->signing_budget_s),
		   J_NUM("reattestable_agents", status->reattestable_agents),
		   J_STR("reattestable_agents_end", time_or_empty(status->reattestable_agents_end, time)),
		   J_ARRAY("members", J_FROM(&members)), J_OPT("differs", status->differs),
		   J_IF(waiting.len > 0, J_ARRAY("waiting_authorities", J_FROM(&waiting))),
		   J_IF(orphans.len > 0, J_ARRAY("stray_authorities", J_FROM(&orphans))));
	if (status->kubernetes != NULL)
		json_write(out, J_NUM("survives_nodes", status->kubernetes->survives_nodes));
}

void status_report_put_json_members(struct buf *out, const struct status_report *report)
{
	const Pb__ClusterStatus *status = report->status;

	if (status_is_single(status))
		json_write(out, J_STR("cluster_id", ""), J_STR("trust_domain", status->trust_domain));
	else
		put_cluster(out, status);
	put_totals(out, report);
	put_cas(out, report);
	put_health(out, status);
}

void status_report_put_json(struct buf *out, const struct status_report *report)
{
	json_write(out, J_BEGIN_OBJECT(NULL));
	status_report_put_json_members(out, report);
	json_write(out, J_END_OBJECT);
}

void cluster_print_removed(FILE *out, const Pb__ClusterRemoved *removed, size_t n_revoked)
{
	OWN_BUF orphans = { 0 };

	for (size_t i = 0; i < removed->n_authorities; i++)
		cluster_put_orphan(&orphans, removed->authorities[i]);
	print_object(out, J_STR("removed", removed->name), J_NUM("voters", removed->voters),
		     J_NUM("survives", removed->survives), J_NUM("revoked", n_revoked),
		     J_IF(orphans.len > 0, J_ARRAY("authorities", J_FROM(&orphans))));
}

void cluster_print_member_json(FILE *out, const Pb__ClusterMember *member)
{
	OWN_BUF object = { 0 };

	put_member(&object, member);
	print_document(out, J_FROM(&object));
}
