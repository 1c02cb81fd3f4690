/* SPDX-License-Identifier: Apache-2.0 */
/* A task copies this node's report to the replica, so the Raft loop never calls the scheduler or waits for its lock.
 * The task also runs on a single server, because the scheduler notices a hung destination only when its status is
 * read. */
#include "backup/overview.h"

#include "backup/report.h"
#include "backup/schedule.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/task.h"
#include "proto/pb.h"
#include "raft/backup_reports.h"
#include "store/store.h"

static Pb__BackupOverview *new_overview(struct arena *arena)
{
	Pb__BackupOverview *overview = pb_new(&pb__backup_overview__descriptor, arena);

	overview->now = clock_wall_s();
	return overview;
}

static void add_own_blocks(struct server *server, const char *node, struct arena *arena, Pb__BackupOverview *out)
{
	struct backup_status *own;
	size_t n = backups_status(server->backups, arena, &own);

	for (size_t i = 0; i < n; i++) {
		Pb__BackupState *block = pb_new(&pb__backup_state__descriptor, arena);

		block->node = node;
		block->name = own[i].name;
		block->interval_s = own[i].interval_s;
		block->started_at = out->now - (clock_mono_ms() - server->started_ms) / 1000;
		block->taken_at = own[i].taken_at_s;
		block->lacks_keys = own[i].lacks_keys;
		block->usable_until = own[i].lacks_keys ? 0 : own[i].usable_until_s;
		block->expires_at = own[i].expires_s;
		block->size_bytes = own[i].sum.len;
		block->has_keys = own[i].has_keys;
		block->upstream = own[i].upstream;
		block->failures = own[i].failures;
		block->problem = own[i].problem;
		block->warning = own[i].warning;
		if (!backup_report_sanitize(block, arena))
			continue;
		ARENA_PUSH(arena, out->blocks, out->n_blocks, block);
	}
}

static enum code update_report(void *arg, struct err *err __attribute__((unused)))
{
	struct server *server = arg;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__BackupOverview *own = new_overview(arena);
	OWN_BUF report = { 0 };

	add_own_blocks(server, "", arena, own);
	backup_report_encode(own, &report);
	backup_reports_set_own(server->replica, buf_span(&report));
	return CODE_OK;
}

void backup_overview_publish(struct server *server, struct loop *loop)
{
	update_report(server, NULL);
	if (server->backups != NULL)
		job_start(loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "report backups", update_report,
						    server, HEALTH_REPORT_MS });
}

static void add_member_blocks(struct server *server, const struct replica_member *member, struct arena *arena,
			      Pb__BackupOverview *out)
{
	size_t first = out->n_blocks;

	if (backup_report_decode(backup_reports_get(server->replica, member->id, arena), member->name, arena, out)) {
		for (size_t i = first; i < out->n_blocks; i++)
			out->blocks[i]->unreachable = !member->up || member->state == STATE_UNREACHABLE;
	} else {
		ARENA_PUSH(arena, out->unreported, out->n_unreported, member->name);
	}
}

Pb__BackupOverview *backup_overview_collect(struct server *server, const struct replica_cluster *cluster,
					    struct arena *arena)
{
	Pb__BackupOverview *overview = new_overview(arena);

	add_own_blocks(server, cluster == NULL ? "" : cluster->name, arena, overview);
	for (size_t i = 0; cluster != NULL && i < cluster->n; i++)
		if (!cluster->members[i].self && !cluster->members[i].removed)
			add_member_blocks(server, &cluster->members[i], arena, overview);
	return overview;
}
