/* SPDX-License-Identifier: Apache-2.0 */
/* Backups in `status`: the reports of members, the warnings, and the output. */
#include "api/status/cluster_backups.h"
#include "api/status/cluster_problems.h"
#include "backup/report.h"
#include "backup/summary.h"
#include "base/duration_text.h"
#include "cmd/cluster/cluster_print.h"
#include "lib/test.h"
#include "proto/pb.h"
#include "raft/backup_reports.h"

#include <stdlib.h>
#include <string.h>

enum { NOW = 1000000000, HOUR = 3600 }; /* 2001-09-09T01:46:40Z */

static Pb__BackupOverview *new_overview(struct arena *arena)
{
	Pb__BackupOverview *overview = pb_new(&pb__backup_overview__descriptor, arena);

	overview->now = NOW;
	return overview;
}

/* An hourly block on a node that has run for a day. A negative age means that there is no backup. */
static Pb__BackupState *add_block(struct arena *arena, Pb__BackupOverview *overview, const char *name, const char *node,
				  int64_t age_s)
{
	Pb__BackupState *block = pb_new(&pb__backup_state__descriptor, arena);

	block->name = name;
	block->node = node;
	block->interval_s = HOUR;
	block->started_at = NOW - 24 * HOUR;
	if (age_s >= 0) {
		block->taken_at = NOW - age_s;
		block->usable_until = NOW + HOUR;
		block->expires_at = NOW + 2 * HOUR;
		block->size_bytes = 9000;
		block->has_keys = true;
	}
	overview->blocks = arena_grow(arena, overview->blocks, overview->n_blocks, sizeof(void *));
	overview->blocks[overview->n_blocks++] = block;
	return block;
}

/* The status of three members that are up. */
static Pb__ClusterStatus *status_of(struct arena *arena, Pb__BackupOverview *overview)
{
	Pb__ClusterStatus *status = pb_new(&pb__cluster_status__descriptor, arena);

	status->quorum = true;
	status->node = "n1";
	status->voters = status->n_members = 3;
	status->members = arena_alloc(arena, 3 * sizeof(void *));
	for (int i = 0; i < 3; i++) {
		status->members[i] = pb_new(&pb__cluster_member__descriptor, arena);
		status->members[i]->name = arena_printf(arena, "n%d", i + 1);
		status->members[i]->state = "up";
		status->members[i]->state_number = STATE_UP;
	}
	status->backups = overview;
	cluster_add_backup_problems(arena, status);
	cluster_conclude(arena, status, false);
	CHECK_STR(status->health, "healthy");
	return status;
}

static const char *codes(struct arena *arena, Pb__BackupOverview *overview)
{
	const Pb__ClusterStatus *status = status_of(arena, overview);
	const char *all = "";

	for (size_t i = 0; i < status->n_problems; i++)
		all = arena_printf(arena, "%s%s%s", all, i == 0 ? "" : " ", status->problems[i]->code);
	return all;
}

static void print_json(FILE *out, const struct status_report *report)
{
	OWN_BUF json = { 0 };

	status_report_put_json(&json, report);
	print_document(out, J_FROM(&json));
}

static void print_text(FILE *out, const struct status_report *report)
{
	cluster_print_status(out, report, STATUS_USUAL);
}

static const char *printed(void (*print)(FILE *, const struct status_report *), struct arena *arena,
			   Pb__BackupOverview *overview)
{
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);
	const char *copy;

	print(out, &(struct status_report){ status_of(arena, overview) });
	fclose(out);
	copy = arena_strdup(arena, text);
	free(text);
	return copy;
}

static void shows(struct arena *arena, Pb__BackupOverview *overview, const char *want)
{
	const char *text = printed(print_text, arena, overview);

	if (strstr(text, want) == NULL)
		fail_msg("missing:\n%s\nin:\n%s", want, text);
}

TEST(status_without_backups_has_one_line_and_no_warning)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *overview = new_overview(arena);

	shows(arena, overview,
	      "Backup           : no node has a backup block (see docs/operate/backup-restore.md)\n\nNAME ");
	assert_null(strstr(printed(print_text, arena, overview), "BACKUP"));
	assert_null(strstr(printed(print_json, arena, overview), "backup"));
	CHECK_STR(codes(arena, overview), "");
	shows(arena, NULL, "Backup           : unknown\n");
	overview->unreported = (const char *[]){ "n2", "n3" };
	overview->n_unreported = 2;
	shows(arena, overview, "Backup           : unknown: no report from n2, n3\n");
	assert_non_null(strstr(printed(print_json, arena, overview), "\"backups_unreported\":[\"n2\",\"n3\"]"));
}

TEST(status_shows_the_newest_backup_and_each_member)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *overview = new_overview(arena);
	Pb__BackupState *newest;

	add_block(arena, overview, "offsite", "n2", 2 * HOUR + 300)->problem = "status 500";
	newest = add_block(arena, overview, "offsite", "n1", 750);
	shows(arena, overview, "Backup           : 12m30s ago by n1, usable until 2001-09-09T02:46:40Z\n");
	shows(arena, overview,
	      "\n\nBACKUP   NODE     AGE  USABLE UNTIL          STATUS\n"
	      "offsite  n1    12m30s  2001-09-09T02:46:40Z  ok\n"
	      "offsite  n2      2h5m  2001-09-09T02:46:40Z  failing\n"
	      "-        n3         -  -                     unconfigured\n"
	      "Warning: backup \"offsite\" on n2 is failing: status 500\n"
	      "  Remedy: Fix the cause, then run `trefoil snapshot backup -name offsite` on n2.\n");
	assert_non_null(strstr(
		printed(print_json, arena, overview),
		"],\"newest_backup\":{\"name\":\"offsite\",\"node\":\"n1\",\"status\":\"ok\",\"interval_s\":3600,"
		"\"age_s\":750,\"taken_at\":\"2001-09-09T01:34:10Z\",\"usable_until\":\"2001-09-09T02:46:40Z\","
		"\"expires_at\":\"2001-09-09T03:46:40Z\",\"size_bytes\":9000,\"has_keys\":true,"
		"\"lacks_keys\":false,\"upstream\":false,\"failures\":0},"
		"\"backups\":[{\"name\":\"offsite\",\"node\":\"n2\",\"status\":\"failing\","));
	newest->has_keys = false;
	shows(arena, overview, "usable until 2001-09-09T02:46:40Z, no keys\n");
	newest->upstream = true;
	shows(arena, overview, "usable until 2001-09-09T02:46:40Z\n");
}

TEST(a_working_block_does_not_hide_an_old_one)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *overview = new_overview(arena);
	Pb__BackupState *offsite = add_block(arena, overview, "offsite", "n1", 3 * HOUR);

	add_block(arena, overview, "local", "n1", 0);
	add_block(arena, overview, "offsite", "n2", 50 * HOUR);
	CHECK_STR(codes(arena, overview), "");
	offsite->taken_at--;
	CHECK_STR(codes(arena, overview), "backup_old");
	shows(arena, overview, "backup \"offsite\" has not succeeded on any node for 3h; its interval is 1h\n");
}

TEST(the_shortest_interval_of_a_name_applies)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *overview = new_overview(arena);
	Pb__BackupState *daily = add_block(arena, overview, "b", "n1", 4 * HOUR);

	daily->interval_s = 24 * HOUR;
	daily->usable_until = NOW + 24 * HOUR;
	CHECK_STR(codes(arena, overview), "");
	add_block(arena, overview, "b", "n2", 5 * HOUR);
	CHECK_STR(codes(arena, overview), "backup_old");
}

TEST(a_first_backup_has_ten_minutes)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *overview = new_overview(arena);
	Pb__BackupState *block = add_block(arena, overview, "b", "n1", -1);

	add_block(arena, overview, "b", "n2", -1)->started_at = NOW;
	block->started_at = NOW - 600;
	CHECK_STR(codes(arena, overview), "");
	shows(arena, overview, "Backup           : no backup has succeeded yet\n");
	shows(arena, overview, "n1    never  -             pending\n");
	block->started_at--;
	shows(arena, overview, "Warning: backup \"b\" has not succeeded on any node yet\n");
}

TEST(the_backup_of_an_unreachable_member_counts_until_it_is_old)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *overview = new_overview(arena);
	Pb__BackupState *block = add_block(arena, overview, "b", "n3", 60);

	block->unreachable = true;
	block->problem = "status 500";
	CHECK_STR(codes(arena, overview), "");
	block->taken_at -= 3 * HOUR;
	shows(arena, overview, "Remedy: Start n3, or add the block backup \"b\" to a member that is up.\n");
	add_block(arena, overview, "b", "n2", -1);
	shows(arena, overview,
	      "Remedy: Run `trefoil snapshot backup -name b` on n2, and fix any error that it reports.");
}

TEST(a_backup_past_its_usable_time_is_reported)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *overview = new_overview(arena);
	Pb__BackupState *block = add_block(arena, overview, "b", "n1", 60);

	block->usable_until = NOW + 20;
	CHECK_STR(codes(arena, overview), "");
	block->usable_until = NOW + 10;
	shows(arena, overview, "is usable only until 2001-09-09T01:46:50Z; after a later loss");
	block->usable_until = NOW;
	CHECK_STR(codes(arena, overview), "backup_unusable");
	shows(arena, overview, "Backup           : 1m ago by n1, unusable since 2001-09-09T01:46:40Z\n");
	shows(arena, overview,
	      "usable only until 2001-09-09T01:46:40Z; after a restore, agents that used a join token");
	block->expires_at = NOW;
	shows(arena, overview, "after a restore, every agent needs a new bootstrap bundle\n");
	block->expires_at = block->usable_until = 0;
	shows(arena, overview, "Warning: the newest backup \"b\" contains no CA;");
}

TEST(a_backup_from_the_future_hides_nothing)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *overview = new_overview(arena);
	Pb__BackupState *block = add_block(arena, overview, "b", "n1", 0);

	add_block(arena, overview, "b", "n2", 4 * HOUR)->usable_until = NOW + 24 * HOUR;
	block->taken_at = NOW + 300;
	shows(arena, overview, "Backup           : 0s ago by n1");
	block->taken_at++;
	CHECK_STR(codes(arena, overview), "backup_old");
	shows(arena, overview, "Backup           : 4h ago by n2");
	shows(arena, overview, "n1    future  ");
}

TEST(a_backup_report_is_small_and_bounded)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *own = new_overview(arena), *received = new_overview(arena);
	OWN_BUF empty = { 0 }, usual = { 0 }, largest = { 0 };

	backup_report_encode(own, &empty);
	assert_true(backup_report_decode(buf_span(&empty), "n2", arena, received));
	add_block(arena, own, "offsite", "", 60);
	backup_report_encode(own, &usual);
	assert_in_range(usual.len, 1, 64);
	own = new_overview(arena);
	for (int i = 0; i < 40; i++) {
		Pb__BackupState *block = add_block(arena, own, arena_printf(arena, "%063d", i), "", 0);

		block->problem = arena_printf(arena, "%05000d", i);
		block->failures = block->size_bytes = UINT64_MAX;
		assert_true(backup_report_sanitize(block, arena));
	}
	backup_report_encode(own, &largest);
	assert_in_range(largest.len, 1, BACKUP_REPORT_MAX);
	assert_true(backup_report_decode(buf_span(&largest), "n2", arena, received));
	CHECK_NUM(received->n_blocks, 16);
	CHECK_NUM(strlen(received->blocks[15]->problem), 511);
}

TEST(a_backup_report_is_not_trusted)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *sent = new_overview(arena), *received = new_overview(arena);
	Pb__BackupState *block = add_block(arena, sent, "b", "n1", 0);
	OWN_BUF report = { 0 };

	block->problem = "a\033[2J\nb\xc3\xa4";
	block->interval_s = block->usable_until = INT64_MAX;
	block->taken_at = block->started_at = INT64_MIN;
	block->unreachable = true;
	add_block(arena, sent, "b; reboot", "", 0);
	add_block(arena, sent, "", "", 0);
	add_block(arena, sent, arena_printf(arena, "%064d", 0), "", 0);
	pb_encode(sent, &report);
	assert_false(backup_report_decode((struct span){ report.data, report.len - 1 }, "n2", arena, received));
	assert_false(backup_report_decode((struct span){ 0 }, "n2", arena, received));
	assert_true(backup_report_decode(buf_span(&report), "n2", arena, received));
	CHECK_NUM(received->n_blocks, 1);
	shows(arena, received, "b       n2    never  9999-12-31T23:59:59Z  failing\n");
	shows(arena, received, "on n2 is failing: a?[2J?b??\n");
}

TEST(backup_ages_have_two_units)
{
	OWN_STRUCT(arena) arena = arena_new();

	CHECK_STR(duration_rounded(59, arena), "59s");
	CHECK_STR(duration_rounded(HOUR - 1, arena), "59m59s");
	CHECK_STR(duration_rounded(24 * HOUR - 1, arena), "23h59m");
	CHECK_STR(duration_rounded(52 * HOUR + 60, arena), "2d4h");
}
