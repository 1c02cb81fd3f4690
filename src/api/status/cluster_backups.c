/* SPDX-License-Identifier: Apache-2.0 */
/* What the status says about backups. A failing or old backup does not degrade the cluster: scripts use the verdict to
 * decide whether a restart or an upgrade is safe, and a broken bucket must not hold up either of them. */
#include "api/status/cluster_backups.h"

#include "api/status/cluster_problems.h"
#include "backup/summary.h"
#include "base/duration_text.h"
#include "base/gotime.h"

#include <string.h>

enum {
	OLD_AFTER_INTERVALS = 3,
	FIRST_BACKUP_S = 10 * 60,
	USABLE_PART = 4, /* the last quarter of a backup's usable time is left for taking another one */
};

static const char *backup_command(struct arena *arena, const char *name, const char *node)
{
	return arena_printf(arena, "`" NAME " snapshot backup -name %s`%s%s", name, node[0] != '\0' ? " on " : "",
			    node);
}

static void check_block(struct arena *arena, Pb__ClusterStatus *status, const Pb__BackupState *block)
{
	bool failing = block->problem[0] != '\0';
	struct cluster_problem problem = { .kind = failing ? PROBLEM_BACKUP_FAILING : PROBLEM_BACKUP_WARNING,
					   .subject = block->name };

	/* An unreachable member has a problem of its own. */
	if ((!failing && block->warning[0] == '\0') || block->unreachable)
		return;
	problem.member = block->node[0] != '\0' ? block->node : NULL;
	problem.text = arena_printf(arena, "backup \"%s\"%s%s %s%s", block->name, problem.member != NULL ? " on " : "",
				    block->node, failing ? "is failing: " : "succeeded, but ",
				    failing ? block->problem : block->warning);
	problem.remedy =
		arena_printf(arena, "Fix the cause, then run %s.", backup_command(arena, block->name, block->node));
	cluster_add_problem(arena, status, &problem);
}

/* Names a reachable node that has the block, if there is one. */
static const char *retry_remedy(struct arena *arena, const Pb__BackupOverview *overview, const char *name)
{
	const Pb__BackupState *choice = NULL;

	for (size_t i = 0; i < overview->n_blocks; i++)
		if (strcmp(overview->blocks[i]->name, name) == 0 &&
		    (choice == NULL || (choice->unreachable && !overview->blocks[i]->unreachable)))
			choice = overview->blocks[i];
	if (choice != NULL && choice->unreachable)
		return arena_printf(arena, "Start %s, or add the block backup \"%s\" to a member that is up.",
				    choice->node, name);
	return arena_printf(arena, "Run %s, and fix any error that it reports.",
			    backup_command(arena, name, choice != NULL ? choice->node : ""));
}

static void check_age(struct arena *arena, Pb__ClusterStatus *status, const struct backup_group *group)
{
	int64_t limit_s = OLD_AFTER_INTERVALS * group->interval_s;
	struct cluster_problem problem = { .kind = PROBLEM_BACKUP_OLD, .subject = group->name };

	if (group->newest == NULL) {
		if (status->backups->now - group->started_at <= (limit_s < FIRST_BACKUP_S ? limit_s : FIRST_BACKUP_S))
			return;
		problem.text = arena_printf(arena, "backup \"%s\" has not succeeded on any node yet", group->name);
	} else {
		int64_t age_s = backup_age_s(status->backups, group->newest);

		if (age_s <= limit_s)
			return;
		problem.text = arena_printf(
			arena, "backup \"%s\" has not succeeded on any node for %s; its interval is %s", group->name,
			duration_rounded(age_s, arena), duration_rounded(group->interval_s, arena));
	}
	problem.remedy = retry_remedy(arena, status->backups, group->name);
	cluster_add_problem(arena, status, &problem);
}

static void check_usable(struct arena *arena, Pb__ClusterStatus *status, const struct backup_group *group)
{
	struct cluster_problem problem = { .kind = PROBLEM_BACKUP_UNUSABLE, .subject = group->name };
	const Pb__BackupState *newest = group->newest;
	const char *state = "contains no CA", *effect = "every agent needs a new bootstrap bundle";
	char time[GO_TIME_MAX];
	int64_t left_s;

	if (newest == NULL || newest->lacks_keys)
		return;
	left_s = newest->usable_until - status->backups->now;
	if (left_s > 0 && left_s >= (left_s + backup_age_s(status->backups, newest)) / USABLE_PART)
		return;
	if (newest->usable_until != 0)
		state = arena_printf(arena, "%s usable only until %s", left_s > 0 ? "is" : "was",
				     go_time_rfc3339(newest->usable_until, time));
	if (newest->expires_at > status->backups->now)
		effect = "agents that used a join token may need a new token";
	problem.text = arena_printf(arena, "the newest backup \"%s\" %s; after a %srestore, %s", group->name, state,
				    left_s > 0 ? "later loss and a " : "", effect);
	problem.remedy = retry_remedy(arena, status->backups, group->name);
	cluster_add_problem(arena, status, &problem);
}

/* Such backups succeed for years, so this degrades the cluster unless another backup can restore it. */
static void check_keys(struct arena *arena, Pb__ClusterStatus *status, const struct backup_group *group)
{
	struct cluster_problem problem = { .kind = PROBLEM_BACKUP_WITHOUT_KEYS,
					   .subject = group->name,
					   .degrades = true };
	bool lacks_keys = false;

	for (size_t i = 0; i < status->backups->n_blocks; i++) {
		const Pb__BackupState *block = status->backups->blocks[i];

		lacks_keys |= block->lacks_keys && strcmp(block->name, group->name) == 0;
		problem.degrades &= block->usable_until <= status->backups->now;
	}
	problem.text = arena_printf(arena,
				    "backup \"%s\" contains no CA keys, so it cannot restore the trust domain; after a "
				    "restore, every agent needs a new bootstrap bundle",
				    group->name);
	if (lacks_keys)
		cluster_add_problem(arena, status, &problem);
}

void cluster_add_backup_problems(struct arena *arena, Pb__ClusterStatus *status)
{
	struct backup_group *groups;
	size_t n;

	if (status->backups == NULL)
		return;
	for (size_t i = 0; i < status->backups->n_blocks; i++)
		check_block(arena, status, status->backups->blocks[i]);
	n = backup_groups(status->backups, arena, &groups);
	for (size_t i = 0; i < n; i++) {
		check_age(arena, status, &groups[i]);
		check_usable(arena, status, &groups[i]);
		check_keys(arena, status, &groups[i]);
	}
}
