/* SPDX-License-Identifier: Apache-2.0 */
/* What `status` says about settings. The texts have keys and the names of plugins, but no values, because every role
 * that reads the cluster sees them. */
#include "api/status/cluster_settings.h"

#include "api/status/cluster_problems.h"
#include "base/string_list.h"
#include "server/compared_settings.h"
#include "server/settings_report.h"
#include "store/shared_settings.h"

#include <string.h>

struct survey {
	struct call *call;
	Pb__ClusterStatus *status;
	struct settings compared;
};

struct peer {
	const struct replica_member *member;
	const Pb__SettingsReport *report;
};

static void add_progress(const struct survey *survey, const char *name, const Pb__MemberSettings *progress)
{
	struct arena *arena = survey->call->arena;
	struct cluster_problem problem = { .member = survey->status->n_members > 0 ? progress->name : NULL };

	if (!progress->applied) {
		problem.kind = PROBLEM_SETTINGS_PENDING;
		problem.degrades = progress->failed;
		problem.text =
			arena_printf(arena, "%s has not applied the shared settings: %s", name, progress->reason);
		problem.remedy = "Wait. The members restart one at a time, when the quorum allows it.";
		if (progress->failed || progress->blocked)
			problem.remedy = "Start any member that is down, or change the settings back; `" NAME
					 " history` shows them. Only after you have fixed the cause of a "
					 "failed restart, repeat the last `" NAME " settings` command.";
	} else if (progress->n_overridden > 0) {
		problem.kind = PROBLEM_SETTINGS_OVERRIDDEN;
		problem.text =
			arena_printf(arena, "the configuration file of %s overrides the shared settings: %s", name,
				     strings_join(arena, progress->overridden, progress->n_overridden, ", "));
	}
	if (problem.text != NULL)
		cluster_add_problem(arena, survey->status, &problem);
}

/* An overridden setting has its own problem. */
static bool is_overridden(const struct peer *peer, const char *key)
{
	for (size_t i = 0; i < peer->report->n_overridden; i++)
		if (strncmp(peer->report->overridden[i], key, strlen(key)) == 0)
			return true;
	return false;
}

static const char *differences(const struct survey *survey, const struct peer *a, const struct peer *b)
{
	const Pb__SettingsReport *one = a->report, *two = b->report;
	const char **keys = arena_alloc(survey->call->arena, (survey->compared.n + 1) * sizeof *keys);
	size_t n = 0;

	for (size_t i = 0; i < survey->compared.n && i < one->n_compared && i < two->n_compared; i++) {
		const char *key = survey->compared.items[i].key;

		if (one->compared[i] != two->compared[i] && !is_overridden(a, key) && !is_overridden(b, key))
			keys[n++] = key;
	}
	if (one->takes_backups != two->takes_backups && !a->member->signer && !b->member->signer)
		keys[n++] = "backup";
	return n == 0 ? NULL : strings_join(survey->call->arena, keys, n, ", ");
}

static void add_differences(const struct survey *survey, const struct peer *peer, const struct peer *oldest)
{
	struct arena *arena = survey->call->arena;
	const char *keys = differences(survey, peer, oldest);
	struct cluster_problem problem = { PROBLEM_SETTINGS_DIFFER, peer->member->name, oldest->member->name };

	if (keys == NULL)
		return;
	problem.text = arena_printf(arena, "the settings of %s differ from those of %s: %s", problem.member,
				    problem.other_member, keys);
	cluster_add_problem(arena, survey->status, &problem);
}

static void compare_roots(const struct survey *survey, const struct peer *peer, const struct peer *oldest)
{
	const char *one = peer->report->upstream_roots, *two = oldest->report->upstream_roots;
	struct cluster_problem problem = { PROBLEM_UPSTREAM_ROOT_DIFFERS, peer->member->name, oldest->member->name };

	if (one[0] == '\0' || two[0] == '\0' || strcmp(one, two) == 0)
		return;
	problem.text = arena_printf(survey->call->arena,
				    "the upstream CA files of %s have the root %s, but those of %s have %s",
				    problem.member, one, problem.other_member, two);
	cluster_add_problem(survey->call->arena, survey->status, &problem);
}

/* The KeyManager cannot be a shared setting, so a new node gets "disk" unless its own file has the block. */
static void compare_key_managers(const struct survey *survey, const struct peer *peer, const struct peer *oldest)
{
	const char *one = peer->report->key_manager, *two = oldest->report->key_manager;
	struct cluster_problem problem = { PROBLEM_KEY_MANAGER_DIFFERS, peer->member->name, oldest->member->name };

	if (one[0] == '\0' || two[0] == '\0' || strcmp(one, two) == 0)
		return;
	problem.text = arena_printf(survey->call->arena,
				    "%s keeps its CA keys in KeyManager \"%s\", but %s has the block KeyManager \"%s\"",
				    problem.member, one, problem.other_member, two);
	cluster_add_problem(survey->call->arena, survey->status, &problem);
}

enum code cluster_add_settings_problems(struct call *call, Pb__ClusterStatus *status)
{
	struct survey survey = { call, status, compared_settings(call->server, call->arena) };
	struct replica_member *members;
	size_t n = replica_members(call->server->replica, call->arena, &members);
	OWN_STRUCT(view) view = NULL;
	struct peer oldest = { 0 };
	const char *text;

	TRY(call_view(call, &view));
	TRY(view_shared_settings(view, call->arena, &text, call->err));
	for (size_t i = 0; i < n; i++) {
		const struct peer peer = { &members[i], settings_report_of(call->server, &members[i], call->arena) };
		const Pb__MemberSettings *progress =
			settings_progress(peer.member, peer.report, text ?: "", call->arena);

		if (peer.report == NULL || (!settings_member_is_up(&members[i]) && !progress->failed))
			continue;
		add_progress(&survey, status->n_members > 0 ? members[i].name : "the server", progress);
		if (!progress->applied)
			continue;
		if (oldest.member == NULL)
			oldest = peer;
		add_differences(&survey, &peer, &oldest);
		compare_roots(&survey, &peer, &oldest);
		compare_key_managers(&survey, &peer, &oldest);
	}
	return CODE_OK;
}
