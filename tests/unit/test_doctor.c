/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of `doctor` whose conditions are expensive to produce, and what the support bundle keeps in memory. */
#include "base/limits.h"
#include "base/log_inside.h"
#include "base/log_recent.h"
#include "base/problem.h"
#include "cmd/doctor/checklist.h"
#include "config/data_history.h"
#include "lib/test.h"
#include "proto/pb.h"

static Pb__NodeFacts *new_facts(struct arena *arena)
{
	Pb__NodeFacts *facts = pb_new(&pb__node_facts__descriptor, arena);

	facts->disk = pb_new(&pb__node_disk_facts__descriptor, arena);
	return facts;
}

/* Assesses a single server. Returns the text of the item's only finding, or "" if it has none. */
static const char *finding(struct arena *arena, Pb__NodeFacts *facts, const char *item)
{
	Pb__MemberDiagnostics *member = pb_new(&pb__member_diagnostics__descriptor, arena);
	const struct evidence evidence = { pb_new(&pb__cluster_status__descriptor, arena), &member, 1 };
	const struct assessment *all;

	member->facts = facts;
	all = checklist_assess(&evidence, (struct strings){ 0 }, arena);
	for (size_t i = 0; i < n_checklist; i++) {
		if (strcmp(checklist[i].name, item) != 0)
			continue;
		CHECK(all[i].n_findings <= 1);
		return all[i].n_findings == 1 ? all[i].findings[0].text : "";
	}
	return "there is no such item";
}

TEST(each_problem_belongs_to_an_item)
{
	for (enum problem_kind kind = 0; kind < PROBLEM_KINDS; kind++) {
		size_t n = 0;

		for (size_t i = 0; i < n_checklist; i++)
			n += strcmp(checklist[i].name, problem_kinds[kind].doctor_item) == 0;
		CHECK_NUM(n, kind != PROBLEM_SETTINGS_DIFFER);
	}
}

TEST(resources_follow_the_number_of_agents)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__NodeFacts *facts = new_facts(arena);

	facts->agents = 9999;
	facts->cores = 1;
	facts->open_files_max = 10000 + LIMIT_FILES_KEPT;
	facts->disk->memory_bytes = 800 << 20; /* what the unit allows on a machine with 1 GiB */
	CHECK_STR(finding(arena, facts, "resources"), "");
	facts->agents = 10000;
	CHECK_STR(finding(arena, facts, "resources"), "10000 agents need about 2 cores, not 1");
	facts->cores = 2;
	CHECK_STR(finding(arena, facts, "resources"), "");
	facts->disk->memory_bytes = 512 << 20;
	CHECK_STR(finding(arena, facts, "resources"), "10000 agents need about 1024 MiB of memory, not 512 MiB");
}

TEST(a_hung_disk_does_not_pass)
{
	static const char *const items[] = { "resources", "socket", "backup-location" };
	OWN_STRUCT(arena) arena = arena_new();
	Pb__NodeFacts *facts = new_facts(arena);

	facts->disk = NULL;
	facts->agents = 1000;
	facts->backups = (const char *[]){ "hourly" };
	facts->n_backups = 1;
	for (size_t i = 0; i < sizeof items / sizeof *items; i++)
		CHECK_STR(finding(arena, facts, items[i]), "the file system did not respond in time");
}

TEST(svids_live_at_most_seven_days)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__NodeFacts *facts = new_facts(arena);

	facts->ca_ttl_s = 365 * 24 * 3600;
	facts->x509_svid_ttl_s = facts->agent_ttl_s = 7 * 24 * 3600;
	CHECK_STR(finding(arena, facts, "lifetimes"), "");
	facts->x509_svid_ttl_s = ++facts->agent_ttl_s;
	CHECK_STR(finding(arena, facts, "lifetimes"),
		  "default_x509_svid_ttl is 168h0m1s, but some SVIDs get only 168h");
}

TEST(metrics_must_be_scraped)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__NodeFacts *facts = new_facts(arena);

	facts->prometheus = true;
	facts->scrape_age_s = -1;
	CHECK_STR(finding(arena, facts, "metrics"),
		  "the server has just started, and its metrics have not been scraped yet");
	facts->uptime_s = 3600;
	CHECK_STR(finding(arena, facts, "metrics"), "the metrics have not been scraped since the server started");
	facts->scrape_age_s = 600;
	CHECK_STR(finding(arena, facts, "metrics"), "");
	facts->scrape_age_s = 601;
	CHECK_STR(finding(arena, facts, "metrics"), "the metrics have not been scraped for more than 10 minutes");
	facts->statsd = true;
	CHECK_STR(finding(arena, facts, "metrics"), "");
}

/* The line has `len` bytes with its newline, and ends with a word of zeros. */
static void add_line(enum log_level level, const char *start, size_t len)
{
	OWN_BUF line = { 0 };

	buf_printf(&line, "%s %0*d\n", start, (int)(len - strlen(start) - 2), 0);
	log_recent_add(&line, level);
}

TEST(the_recent_log_keeps_the_newest_whole_lines)
{
	enum { LINE = 1000 };
	OWN_BUF all = { 0 }, warnings = { 0 };

	log_recent_start();
	add_line(LOG_WARN, "longest", LOG_RECENT_LINE_MAX);
	add_line(LOG_WARN, "long", LOG_RECENT_LINE_MAX + 1);
	for (size_t i = 0; i < 2 * LOG_RECENT_ALL_BYTES / LINE; i++)
		add_line(LOG_DEBUG, "older", LINE);
	add_line(LOG_DEBUG, "newest", LINE);

	log_recent_copy(LOG_RECENT_ALL, &all);
	CHECK_NUM(all.len, LOG_RECENT_ALL_BYTES / LINE * LINE);
	CHECK_BYTES(all.data, "older ", 6);
	CHECK_BYTES(all.data + all.len - LINE, "newest ", 7);
	log_recent_copy(LOG_RECENT_WARNINGS, &warnings);
	CHECK_STR(buf_text(&warnings) + LOG_RECENT_LINE_MAX, "long [truncated]\n");

	for (size_t i = 0; i < 2 * LOG_RECENT_WARNINGS_BYTES / LINE; i++)
		add_line(LOG_ERROR, "error", LINE);
	buf_done(&warnings);
	log_recent_copy(LOG_RECENT_WARNINGS, &warnings);
	CHECK_NUM(warnings.len, LOG_RECENT_WARNINGS_BYTES / LINE * LINE);
}

static void add_version(const char *path, const char *text)
{
	data_history_add(path, (struct span){ (const uint8_t *)text, strlen(text) });
}

TEST(each_plugin_data_file_keeps_its_newest_versions)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct strings kept;

	add_version("other", "unchanged");
	for (int i = 0; i <= DATA_HISTORY_VERSIONS; i++) {
		add_version("rotated", arena_printf(arena, "%d", i));
		add_version("rotated", arena_printf(arena, "%d", i));
	}
	kept = data_history_copy(arena);
	CHECK_NUM(kept.n, DATA_HISTORY_VERSIONS + 1);
	CHECK(strings_have(&kept, "unchanged") && strings_have(&kept, "1") && !strings_have(&kept, "0"));
}
