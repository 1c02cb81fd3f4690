/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/cluster/cluster_print.h"

#include "api/cluster/cluster_problems.h"
#include "base/clock.h"
#include "base/gotime.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/cluster/backup_print.h"

#include <inttypes.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

enum { WIDE = 124 }; /* the table of members with all its columns */

static const char *time_or_empty(int64_t unix_s, char text[GO_TIME_MAX])
{
	return unix_s == 0 ? "" : go_time_rfc3339(unix_s, text);
}

static void put_member(struct buf *out, const Pb__ClusterMember *m)
{
	char time[GO_TIME_MAX];

	json_write_object(
		out, J_NUM("id", m->id), J_STR("name", m->name), J_STR("role", m->role), J_BOOL("voter", m->voter),
		J_STR("state", m->state), J_STR("peer_address", m->peer_address), J_STR("api_address", m->api_address),
		J_NUM("applied", m->applied), J_NUM("lag", m->lag), J_NUM("last_contact_ms", m->last_contact_ms),
		J_STR("version", m->version), J_STR("x509_authority", m->x509_authority),
		J_STR("x509_ca_expires_at", time_or_empty(m->x509_ca_expires_at, time)),
		J_NUM("disk_free_mb", m->disk_free_mb), J_STR("peer_key", m->peer_key),
		J_STR("former_peer_key", m->former_peer_key), J_NUM("clock_ahead_ms", m->clock_ahead_ms),
		J_BOOL("healthy", strcmp(m->state, "up") == 0 && !m->slow), J_NUM("lag_ms", m->lag_ms),
		J_NUM("disk_wait_ms", m->disk_wait_ms), J_NUM("apply_wait_ms", m->apply_wait_ms),
		J_NUM("sign_wait_ms", m->sign_wait_ms), J_OPT("out_of_service", m->out_of_service),
		J_OPT("zone", m->zone), J_OPT("why", m->why), J_OPT("asked", m->asked),
		J_OPT("api_unreachable", m->api_unreachable), J_IF(m->holds_back, J_BOOL("holds_back", true)));
}

static void put_stray(struct buf *out, const Pb__StrayAuthority *stray)
{
	char time[GO_TIME_MAX];

	json_write_object(
		out, J_STR("node", stray->node), J_STR("kind", stray->kind), J_STR("authority_id", stray->authority_id),
		J_STR("upstream_authority_id", stray->upstream_authority_id),
		J_STR("expires_at", time_or_empty(stray->expires_at, time)), J_BOOL("tainted", stray->tainted));
}

static void put_waiting(struct buf *out, const Pb__WaitingAuthority *waiting)
{
	char time[GO_TIME_MAX];

	json_write_object(out, J_STR("node", waiting->node), J_STR("kind", waiting->x509 ? "x509" : "jwt"),
			  J_STR("authority_id", waiting->authority_id),
			  J_STR("ripe_at", time_or_empty(waiting->ripe_at, time)));
}

void cluster_put_health(struct buf *out, const Pb__ClusterStatus *status)
{
	OWN_BUF problems = { 0 };

	for (size_t i = 0; i < status->n_problems; i++) {
		const Pb__ClusterProblem *p = status->problems[i];

		json_write_object(&problems, J_STR("code", p->code), J_STRINGS("members", p->members, p->n_members),
				  J_STR("text", p->text), J_STR("remedy", p->remedy), J_BOOL("degrades", p->degrades));
	}
	backup_put_json(out, status);
	json_write(out, J_STR("health", status->health), J_ARRAY("problems", J_FROM(&problems)));
}

void cluster_print_removed(FILE *out, const Pb__ClusterRemoved *removed)
{
	OWN_BUF strays = { 0 };

	for (size_t i = 0; i < removed->n_authorities; i++)
		put_stray(&strays, removed->authorities[i]);
	print_object(out, J_STR("removed", removed->name), J_NUM("voters", removed->voters),
		     J_NUM("survives", removed->survives),
		     J_IF(strays.len > 0, J_ARRAY("authorities", J_FROM(&strays))));
}

void cluster_print_json(FILE *out, const Pb__ClusterStatus *status)
{
	OWN_BUF members = { 0 }, waiting = { 0 }, strays = { 0 }, health = { 0 };
	char time[GO_TIME_MAX];

	for (size_t i = 0; i < status->n_members; i++)
		put_member(&members, status->members[i]);
	for (size_t i = 0; i < status->n_waiting_authorities; i++)
		put_waiting(&waiting, status->waiting_authorities[i]);
	for (size_t i = 0; i < status->n_stray_authorities; i++)
		put_stray(&strays, status->stray_authorities[i]);
	cluster_put_health(&health, status);
	/* The `restart` script of release 0.2.0 expects "node" before the first nested object. */
	print_object(out, J_STR("cluster_id", status->cluster_id), J_STR("trust_domain", status->trust_domain),
		     J_NUM("epoch", status->epoch), J_STR("node", status->node), J_STR("leader", status->leader),
		     J_NUM("term", status->term), J_BOOL("quorum", status->quorum), J_NUM("voters", status->voters),
		     J_NUM("survives", status->survives), J_NUM("revision", status->revision),
		     J_NUM("signing_budget_s", status->signing_budget_s),
		     J_NUM("reattestable_agents", status->reattestable_agents),
		     J_STR("reattestable_agents_end", time_or_empty(status->reattestable_agents_end, time)),
		     J_ARRAY("members", J_FROM(&members)), J_OPT("differs", status->differs),
		     J_IF(waiting.len > 0, J_ARRAY("waiting_authorities", J_FROM(&waiting))),
		     J_IF(strays.len > 0, J_ARRAY("stray_authorities", J_FROM(&strays))), J_FROM(&health));
}

/* --- for people --- */

static bool is_present(const Pb__ClusterMember *member)
{
	return strcmp(member->state, "removed") != 0;
}

static void print_problem(FILE *out, const char *text, const char *remedy)
{
	OWN_STRUCT(arena) arena = arena_new();
	char *rest = arena_strdup(arena, remedy), *line;

	fprintf(out, "Warning: %s\n", printable(text));
	for (const char *label = "Remedy:"; (line = strsep(&rest, "\n")) != NULL && line[0] != '\0'; label = "")
		fprintf(out, "  %-7s %s\n", label, printable(line));
}

void cluster_print_problems(FILE *out, const Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_problems; i++)
		print_problem(out, status->problems[i]->text, status->problems[i]->remedy);
}

void cluster_print_stray(FILE *out, const Pb__StrayAuthority *stray)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct cluster_problem problem = cluster_stray_problem(arena, stray);

	print_problem(out, problem.text, problem.remedy);
}

/* A person's terminal that is too narrow gets fewer columns; pipes get all. */
static bool is_narrow(FILE *out)
{
	return terminal_width(out) > 0 && terminal_width(out) < WIDE;
}

/* The last columns. ZONE is shown only if a member has a zone. */
static void end_row(FILE *out, const char *version, const char *zone, bool with_zones)
{
	if (!with_zones) {
		fprintf(out, "  %s\n", printable(version));
		return;
	}
	fprintf(out, "  %-8s %s\n", printable(version), zone[0] != '\0' ? printable(zone) : "-");
}

static void print_row(FILE *out, const Pb__ClusterMember *member, bool with_zones)
{
	const char *state = member->slow ? "slow" : member->state;
	char contact[32] = "never";

	if (is_narrow(out)) {
		fprintf(out, "%-16s %-10s %-12s %-22s %6" PRIu64, printable(member->name), member->role, state,
			printable(member->peer_address), member->lag);
		end_row(out, member->version, member->zone, with_zones);
		return;
	}
	if (member->last_contact_ms >= 0)
		snprintf(contact, sizeof contact, "%" PRId64 " ms", member->last_contact_ms);
	fprintf(out, "%-16s %-10s %-12s %-22s %-22s %10" PRIu64 " %6" PRIu64 " %10s", printable(member->name),
		member->role, state, printable(member->peer_address), printable(member->api_address),
		member->applied, member->lag, contact);
	end_row(out, member->version, member->zone, with_zones);
}

static void print_head(FILE *out, bool with_zones)
{
	if (is_narrow(out))
		fprintf(out, "%-16s %-10s %-12s %-22s %6s", "NAME", "ROLE", "STATE", "PEER ADDRESS", "LAG");
	else
		fprintf(out, "%-16s %-10s %-12s %-22s %-22s %10s %6s %10s", "NAME", "ROLE", "STATE", "PEER ADDRESS",
			"API ADDRESS", "APPLIED", "LAG", "CONTACT");
	end_row(out, "VERSION", "ZONE", with_zones);
}

void cluster_print_member(FILE *out, const Pb__ClusterMember *member, bool json)
{
	if (json) {
		OWN_BUF object = { 0 };

		put_member(&object, member);
		print_document(out, J_FROM(&object));
		return;
	}
	print_head(out, member->zone[0] != '\0');
	print_row(out, member, member->zone[0] != '\0');
}

/* Agents that renew by re-attesting need a leader, whatever the signing budget of this node. */
static void print_reattestable(FILE *out, const Pb__ClusterStatus *status)
{
	int64_t left_s = status->reattestable_agents_end - clock_wall_s();

	fprintf(out,
		"Need a leader    : %" PRIu64 " %s (those that renew by re-attesting)",
		status->reattestable_agents, status->reattestable_agents == 1 ? "agent" : "agents");
	if (status->reattestable_agents > 0)
		fprintf(out, "; the earliest SVID expires in %" PRId64 " s", left_s > 0 ? left_s : 0);
	fprintf(out, "\n");
}

void cluster_print_pretty(FILE *out, const Pb__ClusterStatus *status)
{
	size_t removed = 0, spares = 0;
	bool with_zones = false;

	for (size_t i = 0; i < status->n_members; i++) {
		spares += strcmp(status->members[i]->role, "spare") == 0;
		with_zones |= is_present(status->members[i]) && status->members[i]->zone[0] != '\0';
	}
	fprintf(out, "Health           : %s\n", printable(status->health));
	fprintf(out, "Cluster          : %s (epoch %" PRIu64 ")\n", printable(status->cluster_id), status->epoch);
	fprintf(out, "Trust domain     : %s\n", printable(status->trust_domain));
	fprintf(out, "Node             : %s\n", printable(status->node));
	fprintf(out, "Leader           : %s\n", status->leader[0] != '\0' ? printable(status->leader) : "none");
	fprintf(out, "Term             : %" PRIu64 "\n", status->term);
	fprintf(out, "Quorum           : %s\n", status->quorum ? "yes" : "no");
	fprintf(out, "Voters           : %" PRIu32 " (survives %" PRIu32 ")\n", status->voters, status->survives);
	fprintf(out, "Spares           : %zu\n", spares);
	fprintf(out, "Revision         : %" PRIu64 "\n", status->revision);
	fprintf(out, "Signing budget   : %" PRId64 " s (signing time left without a leader)\n",
		status->signing_budget_s);
	print_reattestable(out, status);
	backup_print_line(out, status);
	fprintf(out, "\n");
	print_head(out, with_zones);
	for (size_t i = 0; i < status->n_members; i++)
		if (is_present(status->members[i]) || terminal_width(out) == 0)
			print_row(out, status->members[i], with_zones);
		else
			removed++;
	if (removed > 0)
		fprintf(out, "Removed members not shown: %zu (use -output json to list them)\n", removed);
	backup_print_table(out, status);
	cluster_print_problems(out, status);
}
