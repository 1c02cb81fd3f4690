/* SPDX-License-Identifier: Apache-2.0 */
/* Backups have a table of their own, because the table of members has no room left at 80 columns and scripts read it.
 * The rows begin with the block's name, so a script that looks for a member's row still finds only one. */
#include "cmd/cluster/backup_print.h"

#include "api/status/cluster_decode.h"
#include "backup/summary.h"
#include "base/duration_text.h"
#include "base/gotime.h"
#include "cli/print.h"
#include "cli/table.h"

#include <string.h>

static const char *time_text(int64_t unix_s, const char *if_zero, struct arena *arena)
{
	return unix_s == 0 ? if_zero : go_time_rfc3339(unix_s, arena_alloc(arena, GO_TIME_MAX));
}

/* --- the line --- */

static const char *describe_newest(const Pb__BackupOverview *overview, const Pb__BackupState *newest,
				   struct arena *arena)
{
	const char *age = duration_rounded(backup_age_s(overview, newest), arena);
	const char *by = newest->node[0] != '\0' ? " by " : "";

	if (newest->usable_until == 0)
		return arena_printf(arena, "%s ago%s%s, not usable: it contains no %s", age, by, newest->node,
				    newest->lacks_keys ? "keys" : "CA");
	return arena_printf(arena, "%s ago%s%s, %s %s%s", age, by, newest->node,
			    newest->usable_until > overview->now ? "usable until" : "unusable since",
			    time_text(newest->usable_until, "", arena),
			    newest->has_keys || newest->upstream ? "" : ", no keys");
}

const char *backup_describe(const Pb__BackupOverview *overview, struct arena *arena)
{
	const Pb__BackupState *newest;
	OWN_BUF names = { 0 };

	if (overview == NULL)
		return "unknown";
	newest = backup_newest(overview, NULL);
	if (newest != NULL)
		return describe_newest(overview, newest, arena);
	for (size_t i = 0; i < overview->n_unreported; i++)
		buf_printf(&names, "%s%s", i == 0 ? "" : ", ", overview->unreported[i]);
	if (names.len > 0)
		return arena_printf(arena, "unknown: no report from %s", buf_text(&names));
	if (overview->n_blocks > 0)
		return "no backup has succeeded yet";
	return "no node has a backup block (see docs/operate/backup-restore.md)";
}

/* --- the table --- */

static void add_row(struct text_table *table, const char *name, const char *node, const char *age,
		    const char *usable_until, const char *result)
{
	table_cell(table, name);
	table_cell(table, node);
	table_cell(table, age);
	table_cell(table, usable_until);
	table_cell(table, result);
}

static const char *result_of(const Pb__BackupState *block)
{
	if (block->unreachable)
		return "unreachable";
	if (block->problem[0] != '\0')
		return "failing";
	if (block->lacks_keys)
		return "unusable";
	return block->taken_at == 0 ? "pending" : "ok";
}

static const char *age_of(const Pb__BackupOverview *overview, const Pb__BackupState *block, struct arena *arena)
{
	if (!backup_counts(overview, block))
		return block->taken_at == 0 ? "never" : "future";
	return duration_rounded(backup_age_s(overview, block), arena);
}

static bool is_unreported(const Pb__BackupOverview *overview, const char *node)
{
	for (size_t i = 0; i < overview->n_unreported; i++)
		if (strcmp(overview->unreported[i], node) == 0)
			return true;
	return false;
}

/* `node` is empty for a single server. */
static void add_node(struct text_table *table, const Pb__BackupOverview *overview, const char *node)
{
	OWN_STRUCT(arena) arena = arena_new();
	bool has_block = false;

	for (size_t i = 0; i < overview->n_blocks; i++) {
		const Pb__BackupState *block = overview->blocks[i];

		if (strcmp(block->node, node) != 0)
			continue;
		has_block = true;
		add_row(table, block->name, node[0] != '\0' ? node : "-", age_of(overview, block, arena),
			time_text(block->usable_until, "-", arena), result_of(block));
	}
	if (!has_block)
		add_row(table, "-", node, "-", "-", is_unreported(overview, node) ? "unknown" : "unconfigured");
}

void backup_print_table(FILE *out, const Pb__ClusterStatus *status)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("BACKUP", "NODE", ">AGE", "USABLE UNTIL", "STATUS");

	if (status->backups == NULL || status->backups->n_blocks == 0)
		return;
	fputc('\n', out);
	if (status->n_members == 0)
		add_node(table, status->backups, status->node);
	for (size_t i = 0; i < status->n_members; i++)
		if (member_state_of(status->members[i]) != STATE_REMOVED)
			add_node(table, status->backups, status->members[i]->name);
	table_print(table, out);
}

/* --- JSON --- */

static void put_block(struct buf *out, const Pb__BackupOverview *overview, const Pb__BackupState *block)
{
	OWN_STRUCT(arena) arena = arena_new();

	json_write_object(out, J_STR("name", block->name), J_STR("node", block->node),
			  J_STR("status", result_of(block)), J_NUM("interval_s", block->interval_s),
			  J_NUM("age_s", backup_counts(overview, block) ? backup_age_s(overview, block) : -1),
			  J_STR("taken_at", time_text(block->taken_at, "", arena)),
			  J_STR("usable_until", time_text(block->usable_until, "", arena)),
			  J_STR("expires_at", time_text(block->expires_at, "", arena)),
			  J_NUM("size_bytes", block->size_bytes), J_BOOL("has_keys", block->has_keys),
			  J_BOOL("lacks_keys", block->lacks_keys), J_BOOL("upstream", block->upstream),
			  J_NUM("failures", block->failures), J_OPT("error", block->problem));
}

void backup_put_json(struct buf *out, const Pb__ClusterStatus *status)
{
	const Pb__BackupOverview *overview = status->backups;
	OWN_BUF newest = { 0 }, blocks = { 0 };
	const Pb__BackupState *block;

	if (overview == NULL)
		return;
	block = backup_newest(overview, NULL);
	if (block != NULL)
		put_block(&newest, overview, block);
	for (size_t i = 0; i < overview->n_blocks; i++)
		put_block(&blocks, overview, overview->blocks[i]);
	json_write(out, J_IF(newest.len > 0, J_RAW("newest_backup", buf_text(&newest))),
		   J_IF(blocks.len > 0, J_ARRAY("backups", J_FROM(&blocks))),
		   J_IF(overview->n_unreported > 0,
			J_STRINGS("backups_unreported", overview->unreported, overview->n_unreported)));
}
