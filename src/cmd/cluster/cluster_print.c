/* SPDX-License-Identifier: Apache-2.0 */
/* The status as text. A terminal gets colors and wrapped lines. Scripts should read the JSON instead. */
#include "cmd/cluster/cluster_print.h"

#include "api/status/cluster_decode.h"
#include "api/status/cluster_problems.h"
#include "api/status/strays.h"
#include "base/duration_text.h"
#include "base/gotime.h"
#include "base/problem.h"
#include "cli/help.h"
#include "cli/terminal.h"
#include "cmd/cluster/backup_print.h"
#include "cmd/cluster/member_rows.h"

#include <inttypes.h>
#include <string.h>

enum {
	LABEL_MAX = 32,
	WIDE = 110, /* a terminal that has room for the time of a CA's expiry */
};

struct page {
	FILE *out;
	struct arena *arena;
	const struct status_report *report;
	const Pb__ClusterStatus *status;
	enum status_detail detail;
	bool is_terminal;
};

/* --- lines --- */

/* Prints a label and a text. On a terminal, a long text continues below its own beginning. */
static void print_labeled(FILE *out, const char *label, enum terminal_style label_style, const char *text,
			  enum terminal_style style)
{
	size_t width = (size_t)terminal_width(out), indent = strlen(label);
	OWN_BUF wrapped = { 0 };
	char spaces[LABEL_MAX];

	text = printable(text);
	/* A command stays on one line, so that it can be copied. */
	if (width > 0 && indent + strlen(text) > width && strncmp(text, NAME " ", strlen(NAME " ")) != 0) {
		snprintf(spaces, sizeof spaces, "%*s", (int)indent, "");
		help_put_wrapped(&wrapped, spaces, text, width);
		wrapped.len--; /* the last newline */
		if (wrapped.len > indent)
			text = buf_text(&wrapped) + indent;
	}
	terminal_print(out, label_style, label);
	terminal_print(out, style, text);
	fputc('\n', out);
}

__attribute__((format(printf, 4, 5))) static void field(const struct page *page, const char *key,
							enum terminal_style style, const char *format, ...)
{
	const char *value;
	va_list args;

	va_start(args, format);
	value = arena_vprintf(page->arena, format, args);
	va_end(args);
	print_labeled(page->out, arena_printf(page->arena, "%-17s: ", key), STYLE_PLAIN, value, style);
}

static const char *time_until(const struct page *page, int64_t unix_s)
{
	return duration_rounded(unix_s > page->report->now_s ? unix_s - page->report->now_s : 0, page->arena);
}

/* --- the figures --- */

static void print_verdict(const struct page *page)
{
	enum terminal_style unhealthy = page->status->quorum ? STYLE_WARNING : STYLE_BAD;
	size_t n_problems = cluster_count_problems(page->status);

	field(page, "Health", cluster_health_of(page->status) == CLUSTER_HEALTHY ? STYLE_GOOD : unhealthy, "%s",
	      page->status->health);
	if (n_problems > 0 && cluster_health_of(page->status) == CLUSTER_HEALTHY)
		field(page, "Problems", STYLE_WARNING, "%zu, listed below", n_problems);
}

/* Agents that renew by re-attesting need a leader, whatever the signing budget of this node. */
static void print_reattestable(const struct page *page)
{
	uint64_t n = page->status->reattestable_agents;
	int64_t left_s = page->status->reattestable_agents_end - page->report->now_s;

	if (n > 0)
		field(page, "Need a leader", page->status->quorum ? STYLE_PLAIN : STYLE_WARNING,
		      "%" PRIu64 " %s (those that renew by re-attesting); the earliest SVID expires in %" PRId64 " s",
		      n, n == 1 ? "agent" : "agents", left_s > 0 ? left_s : 0);
}

static void print_voters(const struct page *page)
{
	const Pb__ClusterStatus *status = page->status;
	uint32_t pods = status->survives,
		 nodes = status->kubernetes != NULL ? status->kubernetes->survives_nodes : pods;
	const char *limit = "";

	if (nodes < pods)
		limit = arena_printf(page->arena, " pod failure%s, but %" PRIu32 " Kubernetes node failure%s",
				     pods == 1 ? "" : "s", nodes, nodes == 1 ? "" : "s");
	field(page, "Voters", nodes == 0 && status->voters > 1 ? STYLE_WARNING : STYLE_PLAIN,
	      "%" PRIu32 " (survives %" PRIu32 "%s)", status->voters, pods, limit);
}

static void print_cluster(const struct page *page)
{
	const Pb__ClusterStatus *status = page->status;
	enum terminal_style quorum_style = status->quorum ? STYLE_PLAIN : STYLE_BAD;
	bool is_full = page->detail != STATUS_BRIEF;
	size_t spares = 0;

	for (size_t i = 0; i < status->n_members; i++)
		spares += member_role_of(status->members[i]) == CLUSTER_SPARE;
	if (is_full) {
		field(page, "Cluster", STYLE_PLAIN, "%s (epoch %" PRIu64 ")", status->cluster_id, status->epoch);
		field(page, "Trust domain", STYLE_PLAIN, "%s", status->trust_domain);
	}
	field(page, "Node", STYLE_PLAIN, "%s", status->node);
	field(page, "Leader", quorum_style, "%s", status->leader[0] != '\0' ? status->leader : "none");
	if (is_full) {
		field(page, "Term", STYLE_PLAIN, "%" PRIu64, status->term);
		field(page, "Quorum", quorum_style, "%s", status->quorum ? "yes" : "no");
	}
	print_voters(page);
	if (spares > 0)
		field(page, "Spares", STYLE_PLAIN, "%zu", spares);
	if (is_full) {
		field(page, "Revision", STYLE_PLAIN, "%" PRIu64, status->revision);
		field(page, "Signing budget", quorum_style, "%" PRId64 " s (signing time left without a leader)",
		      status->signing_budget_s);
	}
	if (is_full || !status->quorum)
		print_reattestable(page);
}

static void print_broken_count(const struct page *page)
{
	const Pb__EntryProblems *count = page->report->broken;
	OWN_BUF text = { 0 };

	if (count == NULL || (count->n_broken == 0 && count->n_hidden == 0 && count->next_page == 0))
		return;
	buf_printf(&text, "%" PRIu64, count->n_broken);
	if (count->next_page != 0)
		buf_printf(&text, " of the oldest %" PRIu64, count->n_checked);
	if (count->is_old)
		buf_printf(&text, " (counted %s ago)",
			   duration_rounded(MAX(page->report->now_s - count->checked_at, 0), page->arena));
	if (count->n_problems > 0)
		buf_puts(&text, ", see below");
	if (count->n_hidden > 0)
		buf_printf(&text, "; not checked: %" PRIu64 " whose parents your roles hide", count->n_hidden);
	field(page, "Broken entries", count->n_broken > 0 ? STYLE_WARNING : STYLE_PLAIN, "%s", buf_text(&text));
}

static void print_totals(const struct page *page)
{
	const Pb__AgentContacts *contacts = page->report->contacts;
	const Pb__StateTotals *totals = page->status->totals;
	OWN_BUF silent = { 0 };

	if (totals != NULL)
		field(page, "Entries", STYLE_PLAIN, "%" PRIu64, totals->entries);
	print_broken_count(page);
	if (totals != NULL)
		field(page, "Agents", STYLE_PLAIN, "%" PRIu64, totals->agents);
	if (totals != NULL && totals->agents_awaited > 0)
		field(page, "Agents returned", STYLE_WARNING, "%" PRIu64 " of %" PRIu64 " since the restore",
		      totals->agents_returned, totals->agents_returned + totals->agents_awaited);
	if (page->report->hides_contacts)
		return;
	if (contacts == NULL) {
		field(page, "Agents connected", STYLE_PLAIN, "unknown: this node did not report its agents");
		return;
	}
	for (size_t i = 0; i < contacts->n_silent; i++)
		buf_printf(&silent, "%s%s%s", i == 0 ? " (no report from " : ", ", contacts->silent[i],
			   i + 1 == contacts->n_silent ? ")" : "");
	field(page, "Agents connected", STYLE_PLAIN, "%" PRIu32 "%s", contacts->connected, buf_text(&silent));
}

/* --- the CAs --- */

static const char *describe_pending_ca(const struct page *page, const Pb__NodeCa *ca)
{
	if (ca->next_authority_id[0] == '\0')
		return "has no CA yet";
	if (ca->next_may_sign_at <= page->report->now_s)
		return "does not sign yet";
	return arena_printf(page->arena, "does not sign yet: agents need %s to get its CA",
			    time_until(page, ca->next_may_sign_at));
}

static const char *describe_active_ca(const struct page *page, const Pb__NodeCa *ca)
{
	const char *next = ca->next_may_sign_at != 0 ? "; the next CA is propagating" : "; the next CA is prepared";
	bool has_room = !page->is_terminal || terminal_width(page->out) >= WIDE;
	char time[GO_TIME_MAX];

	go_time_rfc3339(ca->expires_at, time);
	if (ca->expires_at <= page->report->now_s)
		return arena_printf(page->arena, "expired at %s", time);
	return arena_printf(page->arena, "expires in %s%s%s%s", time_until(page, ca->expires_at),
			    has_room ? ", at " : "", has_room ? time : "",
			    ca->next_authority_id[0] != '\0' ? next : "");
}

/* The key of the line says "CA", and a member's line names the member. */
static void print_cas(const struct page *page)
{
	for (size_t i = 0; i < page->status->n_cas; i++) {
		const Pb__NodeCa *ca = page->status->cas[i];
		const char *state = status_ca_state(ca, page->report->now_s);
		bool is_pending = strcmp(state, "pending") == 0, is_active = strcmp(state, "active") == 0;
		enum terminal_style unusual = is_pending ? STYLE_WARNING : STYLE_BAD;

		if (is_active && page->detail == STATUS_BRIEF)
			continue;
		field(page, "CA", is_active ? STYLE_PLAIN : unusual, "%s%s%s", ca->node,
		      ca->node[0] != '\0' ? ": " : "",
		      is_pending ? describe_pending_ca(page, ca) : describe_active_ca(page, ca));
	}
}

/* --- the members --- */

static void print_members(const struct page *page)
{
	const Pb__ClusterStatus *status = page->status;
	const Pb__ClusterMember **listed = arena_alloc(page->arena, status->n_members * sizeof *listed);
	size_t n = 0;

	for (size_t i = 0; i < status->n_members; i++)
		if (member_is_present(status->members[i]) || page->detail == STATUS_ALL)
			listed[n++] = status->members[i];
	fputc('\n', page->out);
	member_rows_print(page->out, listed, n);
	if (n < status->n_members && page->detail != STATUS_BRIEF)
		fprintf(page->out, "Removed members not shown: %zu (use -all to list them)\n", status->n_members - n);
}

void cluster_print_member(FILE *out, const Pb__ClusterMember *member, bool json)
{
	if (json)
		cluster_print_member_json(out, member);
	else
		member_rows_print(out, &member, 1);
}

/* --- the problems --- */

static void print_remedy(FILE *out, const char *remedy, struct arena *arena)
{
	char *rest = arena_strdup(arena, remedy), *line;

	for (const char *label = "  Remedy: "; (line = strsep(&rest, "\n")) != NULL && line[0] != '\0';
	     label = "          ")
		print_labeled(out, label, STYLE_PLAIN, line, STYLE_PLAIN);
}

void cluster_print_strays_note(FILE *out, Pb__StrayAuthority *const *strays, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__ClusterProblem *note = n > 0 ? strays_note(arena, strays, n) : NULL;

	if (note != NULL)
		print_labeled(out, "Note: ", STYLE_PLAIN, arena_printf(arena, "%s. %s", note->text, note->remedy),
			      STYLE_PLAIN);
}

void cluster_print_stray(FILE *out, const Pb__StrayAuthority *stray, bool has_quorum)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *id = stray->authority_id, *kind = stray->kind;
	const char *taint = arena_printf(arena, NAME " localauthority %s taint -authorityID %s\n", kind, id);
	const char *revoke = arena_printf(
		arena, NAME " localauthority %s revoke -authorityID %s     # one minute after the taint", kind, id);
	char when[GO_TIME_MAX];

	print_labeled(out, "Note: ", STYLE_PLAIN,
		      arena_printf(arena,
				   "former member %s can still sign until %s with its orphaned %s authority %s%s",
				   stray->node, go_time_rfc3339(stray->expires_at, when),
				   strcmp(kind, "x509") == 0 ? "X.509" : "JWT", id,
				   stray_is_revocable(stray)   ? ""
				   : stray->published_upstream ? ", which the upstream server publishes"
							       : ", which chains to an upstream CA"),
		      STYLE_PLAIN);
	if (has_quorum && stray_is_revocable(stray))
		print_remedy(out, arena_printf(arena, "%s%s", stray->tainted ? "" : taint, revoke), arena);
}

static void print_problems(const struct page *page)
{
	const Pb__ClusterStatus *status = page->status;

	for (size_t i = 0; i < status->n_problems; i++) {
		const Pb__ClusterProblem *problem = status->problems[i];
		bool is_critical = severity_parse(problem->severity) == SEVERITY_CRITICAL;

		if (problem_kind_of(problem->code) == PROBLEM_ORPHANED_AUTHORITY)
			continue;
		print_labeled(page->out, "Warning: ", problem->degrades || is_critical ? STYLE_BAD : STYLE_WARNING,
			      plain_error(problem->text), STYLE_PLAIN);
		print_remedy(page->out, problem->remedy, page->arena);
	}
	cluster_print_strays_note(page->out, status->stray_authorities, status->n_stray_authorities);
	for (size_t i = 0; i < status->n_stray_authorities && page->detail == STATUS_ALL; i++)
		cluster_print_stray(page->out, status->stray_authorities[i], status->quorum);
}

/* These are notes, because they are no problems of the servers. */
static void print_broken_entries(const struct page *page, const Pb__EntryProblems *count)
{
	uint64_t rest = count->n_broken;

	for (size_t i = 0; i < count->n_problems; i++) {
		const Pb__EntryProblem *cause = count->problems[i];
		OWN_BUF text = { 0 };

		buf_printf(&text, "entry %s", cause->path);
		if (cause->count > 1)
			buf_printf(&text, " and %" PRIu64 " more", cause->count - 1);
		buf_printf(&text, " cannot work: %s", cause->step->finding);
		print_labeled(page->out, "Note: ", STYLE_WARNING, buf_text(&text), STYLE_PLAIN);
		if (cause->step->remedy[0] != '\0') /* not print_remedy, because a quoted value must not start a line */
			print_labeled(page->out, "  Remedy: ", STYLE_PLAIN, cause->step->remedy, STYLE_PLAIN);
		rest -= cause->count;
	}
	if (rest > 0 && count->n_problems > 0)
		fprintf(page->out, "Note: %" PRIu64 " more %s cannot work; `" NAME " console` lists all\n", rest,
			cli_plural(rest, "entry", "entries"));
}

void cluster_print_status(FILE *out, const struct status_report *report, enum status_detail detail)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__ClusterStatus *status = report->status;
	const struct page page = { out, arena, report, status, detail, terminal_width(out) > 0 };

	print_verdict(&page);
	if (status_is_single(status)) {
		field(&page, "Cluster", STYLE_PLAIN, "none, a single server");
		field(&page, "Trust domain", STYLE_PLAIN, "%s", status->trust_domain);
	} else {
		print_cluster(&page);
	}
	print_totals(&page);
	print_cas(&page);
	if (detail != STATUS_BRIEF && (status->backups != NULL || !status_is_single(status)))
		field(&page, "Backup", STYLE_PLAIN, "%s", backup_describe(status->backups, arena));
	if (!status_is_single(status))
		print_members(&page);
	if (detail != STATUS_BRIEF)
		backup_print_table(out, status);
	print_problems(&page);
	if (report->broken != NULL)
		print_broken_entries(&page, report->broken);
}
