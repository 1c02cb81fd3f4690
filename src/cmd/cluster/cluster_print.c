/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/cluster/cluster_print.h"

#include "api/cluster/cluster_problems.h"
#include "base/clock.h"
#include "base/gotime.h"
#include "cli/print.h"
#include "cli/terminal.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

enum { WIDE = 124 }; /* the table of members with all its columns */

static void put_text(json_t *object, const char *key, const char *value)
{
	json_object_set_new(object, key, json_stringn_nocheck(value, strlen(value)));
}

static void put_number(json_t *object, const char *key, uint64_t value)
{
	json_object_set_new(object, key, json_integer((json_int_t)value));
}

static void put_time(json_t *object, const char *key, int64_t unix_s)
{
	char text[GO_TIME_MAX] = "";

	put_text(object, key, unix_s == 0 ? "" : go_time_rfc3339(unix_s, text));
}

static json_t *member_object(const Pb__ClusterMember *member)
{
	json_t *object = json_object();

	put_number(object, "id", member->id);
	put_text(object, "name", member->name);
	put_text(object, "role", member->role);
	json_object_set_new(object, "voter", json_boolean(member->voter));
	put_text(object, "state", member->state);
	put_text(object, "peer_address", member->peer_address);
	put_text(object, "api_address", member->api_address);
	put_number(object, "applied", member->applied);
	put_number(object, "lag", member->lag);
	json_object_set_new(object, "last_contact_ms", json_integer(member->last_contact_ms));
	put_text(object, "version", member->version);
	put_text(object, "x509_authority", member->x509_authority);
	put_time(object, "x509_ca_expires_at", member->x509_ca_expires_at);
	put_number(object, "disk_free_mb", member->disk_free_mb);
	put_text(object, "peer_key", member->peer_key);
	put_text(object, "former_peer_key", member->former_peer_key);
	json_object_set_new(object, "clock_ahead_ms", json_integer(member->clock_ahead_ms));
	json_object_set_new(object, "healthy", json_boolean(strcmp(member->state, "up") == 0 && !member->slow));
	json_object_set_new(object, "lag_ms", json_integer(member->lag_ms));
	json_object_set_new(object, "disk_wait_ms", json_integer(member->disk_wait_ms));
	json_object_set_new(object, "apply_wait_ms", json_integer(member->apply_wait_ms));
	json_object_set_new(object, "sign_wait_ms", json_integer(member->sign_wait_ms));
	if (member->out_of_service[0] != '\0')
		put_text(object, "out_of_service", member->out_of_service);
	if (member->zone[0] != '\0')
		put_text(object, "zone", member->zone);
	if (member->why[0] != '\0')
		put_text(object, "why", member->why);
	if (member->asked[0] != '\0')
		put_text(object, "asked", member->asked);
	if (member->api_unreachable[0] != '\0')
		put_text(object, "api_unreachable", member->api_unreachable);
	if (member->holds_back)
		json_object_set_new(object, "holds_back", json_true());
	return object;
}

static json_t *strays_list(Pb__StrayAuthority *const *strays, size_t n)
{
	json_t *list = json_array();

	for (size_t i = 0; i < n; i++) {
		json_t *object = json_object();

		put_text(object, "node", strays[i]->node);
		put_text(object, "kind", strays[i]->kind);
		put_text(object, "authority_id", strays[i]->authority_id);
		put_text(object, "upstream_authority_id", strays[i]->upstream_authority_id);
		put_time(object, "expires_at", strays[i]->expires_at);
		json_object_set_new(object, "tainted", json_boolean(strays[i]->tainted));
		json_array_append_new(list, object);
	}
	return list;
}

static json_t *waiting_list(Pb__WaitingAuthority *const *waiting, size_t n)
{
	json_t *list = json_array();

	for (size_t i = 0; i < n; i++) {
		json_t *object = json_object();

		put_text(object, "node", waiting[i]->node);
		put_text(object, "kind", waiting[i]->x509 ? "x509" : "jwt");
		put_text(object, "authority_id", waiting[i]->authority_id);
		put_time(object, "ripe_at", waiting[i]->ripe_at);
		json_array_append_new(list, object);
	}
	return list;
}

json_t *cluster_problems_json(const Pb__ClusterStatus *status)
{
	json_t *list = json_array();

	for (size_t i = 0; i < status->n_problems; i++) {
		const Pb__ClusterProblem *problem = status->problems[i];
		json_t *object = json_object(), *members = json_array();

		for (size_t k = 0; k < problem->n_members; k++)
			json_array_append_new(members, json_string_nocheck(problem->members[k]));
		put_text(object, "code", problem->code);
		json_object_set_new(object, "members", members);
		put_text(object, "text", problem->text);
		put_text(object, "remedy", problem->remedy);
		json_object_set_new(object, "degrades", json_boolean(problem->degrades));
		json_array_append_new(list, object);
	}
	return list;
}

void cluster_print_removed(FILE *out, const Pb__ClusterRemoved *removed)
{
	json_t *object = json_object();

	put_text(object, "removed", removed->name);
	put_number(object, "voters", removed->voters);
	put_number(object, "survives", removed->survives);
	if (removed->n_authorities > 0)
		json_object_set_new(object, "authorities", strays_list(removed->authorities, removed->n_authorities));
	print_object(out, object);
}

void cluster_print_json(FILE *out, const Pb__ClusterStatus *status)
{
	json_t *object = json_object(), *members = json_array();

	put_text(object, "cluster_id", status->cluster_id);
	put_text(object, "trust_domain", status->trust_domain);
	put_number(object, "epoch", status->epoch);
	put_text(object, "node", status->node);
	put_text(object, "leader", status->leader);
	put_number(object, "term", status->term);
	json_object_set_new(object, "quorum", json_boolean(status->quorum));
	put_number(object, "voters", status->voters);
	put_number(object, "survives", status->survives);
	put_number(object, "revision", status->revision);
	json_object_set_new(object, "signing_budget_s", json_integer(status->signing_budget_s));
	put_number(object, "reattestable_agents", status->reattestable_agents);
	put_time(object, "reattestable_agents_end", status->reattestable_agents_end);
	for (size_t i = 0; i < status->n_members; i++)
		json_array_append_new(members, member_object(status->members[i]));
	json_object_set_new(object, "members", members);
	if (status->differs[0] != '\0')
		put_text(object, "differs", status->differs);
	if (status->n_waiting_authorities > 0)
		json_object_set_new(object, "waiting_authorities", waiting_list(status->waiting_authorities, status->n_waiting_authorities));
	if (status->n_stray_authorities > 0)
		json_object_set_new(object, "stray_authorities",
				    strays_list(status->stray_authorities, status->n_stray_authorities));
	/* Last, because the `restart` script of release 0.2.0 expects "node" before the first nested object. */
	put_text(object, "health", status->health);
	json_object_set_new(object, "problems", cluster_problems_json(status));
	print_object(out, object);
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
		print_object(out, member_object(member));
		return;
	}
	print_head(out, member->zone[0] != '\0');
	print_row(out, member, member->zone[0] != '\0');
}

/* Who cannot go on without a leader, however long this node does. */
static void print_reattestable(FILE *out, const Pb__ClusterStatus *status)
{
	int64_t left_s = status->reattestable_agents_end - clock_wall_s();

	fprintf(out,
		"Need a leader    : %" PRIu64 " %s (those that renew by re-attesting)",
		status->reattestable_agents, status->reattestable_agents == 1 ? "agent" : "agents");
	if (status->reattestable_agents > 0)
		fprintf(out, "; the earliest SVID expires in %" PRId64 " s", left_s > 0 ? left_s : 0);
	fprintf(out, "\n\n");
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
	print_head(out, with_zones);
	for (size_t i = 0; i < status->n_members; i++)
		if (is_present(status->members[i]) || terminal_width(out) == 0)
			print_row(out, status->members[i], with_zones);
		else
			removed++;
	if (removed > 0)
		fprintf(out, "Removed members not shown: %zu (use -output json to list them)\n", removed);
	cluster_print_problems(out, status);
}
