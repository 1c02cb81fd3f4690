/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot list`: the backups at the destination of a backup block, grouped by cluster ID. */
#include "base/clock.h"
#include "base/gotime.h"
#include "cli/terminal.h"
#include "cmd/cluster/backup_source.h"
#include "cmd/commands.h"

#include <inttypes.h>
#include <string.h>

struct list_options {
	struct cli_flags cli;
	struct backup_source_flags source;
};

/* The backups of one cluster. */
struct group {
	struct catalog catalog;
	const struct catalog_entry *latest; /* NULL: there are two histories */
};

/* The group whose newest backup is the most recent comes last, next to the prompt. */
static size_t group_by_cluster(const struct backup_source *source, struct group **out)
{
	const struct catalog *all = &source->catalog;
	struct group *groups = NULL;
	struct strings seen = { 0 };
	struct err why;

	for (size_t i = all->n; i-- > 0;) {
		const char *id = all->entries[i].cluster_id;
		struct catalog *own;

		if (strings_have(&seen, id))
			continue;
		groups = arena_grow(source->arena, groups, seen.n, sizeof *groups);
		seen.items = arena_grow(source->arena, seen.items, seen.n, sizeof *seen.items);
		own = &groups[seen.n].catalog;
		for (size_t k = 0; k <= i; k++) {
			if (strcmp(all->entries[k].cluster_id, id) != 0)
				continue;
			ARENA_PUSH(source->arena, own->entries, own->n, all->entries[k]);
		}
		if (catalog_latest(own, clock_wall_s(), &groups[seen.n].latest, &why) != CODE_OK)
			terminal_say("Warning: %s", why.text);
		else if (groups[seen.n].latest->epoch > 1)
			backup_source_warn_skipped(own, groups[seen.n].latest, source->arena);
		seen.items[seen.n++] = id;
	}
	for (size_t i = 0; i < seen.n / 2; i++) {
		struct group first = groups[i];

		groups[i] = groups[seen.n - 1 - i];
		groups[seen.n - 1 - i] = first;
	}
	*out = groups;
	return seen.n;
}

static const char *size_text(uint64_t bytes, struct arena *arena)
{
	static const char *const units[] = { "KiB", "MiB", "GiB" };
	double size = (double)bytes / 1024;
	size_t unit = 0;

	if (bytes < 1024)
		return arena_printf(arena, "%" PRIu64 " B", bytes);
	for (; size >= 1024 && unit + 1 < sizeof units / sizeof units[0]; unit++)
		size /= 1024;
	return arena_printf(arena, "%.1f %s", size, units[unit]);
}

static void print_group(const struct backup_source *source, const struct group *group)
{
	const struct catalog *catalog = &group->catalog;
	int node_width = (int)strlen("NODE");
	char time[GO_TIME_MAX];

	for (size_t i = 0; i < catalog->n; i++)
		if ((int)strlen(catalog->entries[i].node) > node_width)
			node_width = (int)strlen(catalog->entries[i].node);
	printf("Cluster %s: %zu %s\n", catalog->entries[0].cluster_id, catalog->n,
	       cli_plural(catalog->n, "backup", "backups"));
	printf("%-20s  %-*s  %10s  %10s  %s\n", "TIME", node_width, "NODE", "REVISION", "SIZE", "LOCATION");
	for (size_t i = 0; i < catalog->n; i++) {
		const struct catalog_entry *entry = &catalog->entries[i];

		printf("%-20s  %-*s  %10" PRIu64 "  %10s  %s\n", go_time_rfc3339(entry->taken_at, time), node_width,
		       entry->node, entry->revision, size_text(entry->len, source->arena),
		       printable(storage_location(source->block, entry->key, source->arena)));
	}
	if (group->latest == NULL) {
		puts("Latest: unknown, because the backups may belong to two histories");
		return;
	}
	printf("Latest: %s on %s, revision %" PRIu64 "\n", go_time_rfc3339(group->latest->taken_at, time),
	       group->latest->node, group->latest->revision);
}

static void put_group(struct buf *out, const struct backup_source *source, const struct group *group)
{
	char time[GO_TIME_MAX];

	for (size_t i = 0; i < group->catalog.n; i++) {
		const struct catalog_entry *entry = &group->catalog.entries[i];

		json_write_object(out, J_STR("cluster_id", entry->cluster_id),
				  J_STR("taken_at", go_time_rfc3339(entry->taken_at, time)), J_STR("node", entry->node),
				  J_IF(entry->epoch != 0, J_NUM("epoch", entry->epoch)),
				  J_NUM("revision", entry->revision), J_NUM("bytes", entry->len),
				  J_BOOL("encrypted", entry->encrypted), J_BOOL("latest", entry == group->latest),
				  J_STR("location", storage_location(source->block, entry->key, source->arena)));
	}
}

static enum code print_list(const struct backup_source *source, void *cli, struct err *err)
{
	const struct catalog *all = &source->catalog;
	struct group *groups;
	size_t n = group_by_cluster(source, &groups);
	OWN_BUF json = { 0 };

	(void)err;
	for (size_t i = 0; i < n; i++) {
		if (cli_json(cli)) {
			put_group(&json, source, &groups[i]);
			continue;
		}
		if (i > 0)
			putchar('\n');
		print_group(source, &groups[i]);
	}
	if (cli_json(cli))
		print_object(stdout, J_STR("name", source->block->name),
			     J_STR("location", backup_source_location(source)), J_ARRAY("backups", J_FROM(&json)));
	else if (n == 0)
		printf("No backups in %s\n", printable(backup_source_location(source)));
	if (n > 0 && catalog_is_future(&all->entries[all->n - 1], clock_wall_s()))
		terminal_say("Warning: some backups are dated in the future; check the clocks of this machine and the "
			     "servers");
	return CODE_OK;
}

static enum code run_list(struct cli *cli, const void *options, struct err *err)
{
	struct backup_source_flags flags = ((const struct list_options *)options)->source;
	struct config *config = arena_alloc(cli->arena, sizeof *config);

	backup_source_find_config(&flags);
	TRY(backup_source_load(&flags, cli->arena, config, err));
	return backup_source_run(&flags, config, cli->arena, print_list, cli, err);
}

static const struct flag list_flags[] = {
	BACKUP_SOURCE_FLAGS(struct list_options, source),
	CLI_OUTPUT_FLAG(struct list_options),
	FLAG_END,
};
const struct cli_command cmd_snapshot_list = { { "snapshot list", list_flags, .only_reads = true },
					       sizeof(struct list_options),
					       run_list };
