/* SPDX-License-Identifier: Apache-2.0 */
/* Waits for the members, and compares what each of them has in effect with what the command has asked for. */
#include "cmd/settings/change.h"

#include "base/clock.h"
#include "base/string_list.h"
#include "cli/client.h"
#include "cli/terminal.h"
#include "setup/waiter.h"

#include <string.h>

enum { ABSENT_MS = 3000, BLOCKED_MS = 5000 }; /* a node that has just restarted needs a moment to see the others */

struct question {
	struct strings keys;
	bool is_live; /* none of them needs a restart, except for a first issuer */
};

static const char *name_of(const Pb__Settings *settings, const Pb__MemberSettings *member)
{
	return settings->n_members == 1 ? "the server" : printable(member->name);
}

static void warn_of_overrides(const Pb__Settings *settings, const Pb__MemberSettings *member, struct arena *arena)
{
	if (member->n_overridden > 0)
		terminal_say("Warning: the configuration file of %s has the last word on %s", name_of(settings, member),
			     printable(strings_join(arena, member->overridden, member->n_overridden, ", ")));
}

void change_warn_of_members(const Pb__Settings *settings, struct arena *arena)
{
	for (size_t i = 0; i < settings->n_members; i++) {
		const Pb__MemberSettings *member = settings->members[i];

		if (!member->applied)
			terminal_say("Warning: %s has not applied these settings: %s", name_of(settings, member),
				     printable(plain_error(member->reason)));
		warn_of_overrides(settings, member, arena);
	}
}

/* --- waiting --- */

/* Live keys do not wait for the restart of an earlier change. */
static bool is_done(const struct question *question, const Pb__MemberSettings *member)
{
	if (member->absent)
		return question->is_live || !member->failed;
	if (question->keys.n == 0) /* nothing to compare */
		return member->applied;
	for (size_t i = 0; i < member->n_differences && !member->applied; i++)
		if (member->differences[i]->line == 0)
			return false;
	return member->compared && (member->applied || question->is_live);
}

/* A member that has failed, or else one that is blocked, or else the first that is at work. */
static const Pb__MemberSettings *find_pending(const struct question *question, const Pb__Settings *settings,
					      bool *has_absent)
{
	const Pb__MemberSettings *found = NULL;

	for (size_t i = 0; i < settings->n_members; i++) {
		const Pb__MemberSettings *member = settings->members[i];

		*has_absent |= member->absent;
		if (!is_done(question, member) &&
		    (found == NULL || 2 * member->failed + member->blocked > 2 * found->failed + found->blocked))
			found = member;
	}
	return found;
}

/* The node that answers restarts too. */
static enum code await_members(struct cli *cli, const struct question *question, Pb__Settings **out, struct err *err)
{
	WAITER(waiter, "the members to apply the settings", cli->flags->timeout_ns / 1000000);

	for (int64_t progress_ms = clock_mono_ms();;) {
		const char *detail = "the server does not answer, probably because it is restarting";
		enum code rc = change_fetch(cli, question->keys, out, err);
		bool has_absent = false;
		const Pb__MemberSettings *member = rc == CODE_OK ? find_pending(question, *out, &has_absent) : NULL;

		if (rc == CODE_PERMISSION_DENIED || rc == CODE_UNAUTHENTICATED)
			return rc;
		if (rc != CODE_OK || (member != NULL && !member->blocked))
			progress_ms = clock_mono_ms();
		if (rc != CODE_OK) {
			client_close(TAKE(cli->client));
		} else if (member == NULL) {
			if (!has_absent || clock_mono_ms() - progress_ms >= ABSENT_MS)
				return CODE_OK;
			detail = "a member is not connected";
		} else {
			detail = arena_printf(cli->arena, "%s: %s", name_of(*out, member),
					      member->applied ? "it does not answer"
							      : printable(plain_error(member->reason)));
			if (member->failed || clock_mono_ms() - progress_ms >= BLOCKED_MS)
				return err_set(err, member->failed ? CODE_ABORTED : CODE_UNAVAILABLE, "%s", detail);
		}
		TRY(waiter_pause(&waiter, detail, err));
	}
}

/* --- the result --- */

struct summary {
	size_t n_applied, n_using;  /* of the members: with all that was asked for, and with any of the change */
	struct strings keep_access; /* members */
	bool has_difference, needs_restart;
};

static bool differs_in(const Pb__MemberSettings *member, const char *key)
{
	for (size_t i = 0; i < member->n_differences; i++)
		if (strcmp(member->differences[i]->key, key) == 0)
			return true;
	return false;
}

/* The removal of a block also reports the block's other keys in the file, which the change does not concern. */
static bool uses_change(const Pb__MemberSettings *member, const Pb__SettingsChanged *changed)
{
	for (size_t i = 0; i < changed->n_changes; i++)
		if (!differs_in(member, changed->changes[i]->key))
			return true;
	return member->n_differences == 0;
}

static void add_member(const Pb__Settings *settings, const Pb__MemberSettings *member, struct arena *arena,
		       struct summary *summary)
{
	const char *name = arena_strdup(arena, name_of(settings, member));
	bool keeps_access = false;

	warn_of_overrides(settings, member, arena);
	if (member->absent)
		terminal_say("Warning: %s is not connected, and applies the settings when it returns. If it "
			     "is only cut off, it keeps the previous ones until then. Repeat this command "
			     "afterwards to check its file",
			     name);
	for (size_t i = 0; i < member->n_differences; i++) {
		const Pb__SettingDifference *found = member->differences[i];
		const char *text = found->value[0] != '\0'
					   ? arena_printf(arena, "with %s = %s", found->key, found->value)
					   : arena_printf(arena, "without %s", found->key);

		if (found->line > 0)
			text = arena_printf(arena, "%s (%s:%u)", text, found->file, found->line);
		terminal_say("Warning: %s runs %s", name, printable(text));
		keeps_access |= found->affects_access;
		summary->needs_restart |= found->needs_restart;
		summary->has_difference = true;
	}
	summary->n_applied += !member->absent && member->n_differences == 0;
	if (keeps_access)
		ARENA_PUSH(arena, summary->keep_access.items, summary->keep_access.n, name);
}

static struct question question_of(const Pb__SettingsChangeRequest *request, struct arena *arena)
{
	struct question out = { .is_live = true };

	for (size_t i = 0; i < request->n_set + request->n_unset; i++) {
		const char *key = i < request->n_set ? request->set[i]->key : request->unset[i - request->n_set];

		ARENA_PUSH(arena, out.keys.items, out.keys.n, request->replace_blocks ? setting_unit(key, arena) : key);
		out.is_live &= (setting_traits(key) & SETTING_LIVE) != 0;
	}
	out.keys.n = strings_sort_unique(out.keys.items, out.keys.n);
	return out;
}

/* Another administrator can replace the settings during the wait. */
static enum code check_still_stored(const Pb__SettingsChanged *changed, const Pb__Settings *settings, struct err *err)
{
	for (size_t i = 0, k = 0; i < changed->n_changes; i++) {
		const Pb__SettingChange *change = changed->changes[i];
		int order = 1;

		while (k < settings->n_settings && (order = strcmp(settings->settings[k]->key, change->key)) < 0)
			k++;
		if (strcmp(order == 0 ? settings->settings[k]->value : "", change->after) != 0)
			return err_set(err, CODE_ABORTED,
				       "another command has changed %s meanwhile; see `" NAME " history`",
				       printable(change->key));
	}
	return CODE_OK;
}

static enum code report(struct cli *cli, const Pb__SettingsChangeRequest *request, const Pb__SettingsChanged *changed,
			const char *next, struct buf *json, struct err *err)
{
	const struct question question = question_of(request, cli->arena);
	bool is_unmatched = changed->n_unmatched > 0 && changed->n_changes == 0;
	struct summary summary = { 0 };
	const char *remedy;
	Pb__Settings *settings;

	if (await_members(cli, &question, &settings, err) != CODE_OK)
		return err_set(err, err->code, "the settings are stored, but not every member has applied them: %s\n%s",
			       arena_strdup(cli->arena, err->text),
			       err->code == CODE_ABORTED
				       ? "Change the settings back, or fix the cause and run this command again"
				       : "The members continue when a restart is safe; `" NAME
					 " status` shows what they wait for");
	TRY(check_still_stored(changed, settings, err));
	for (size_t i = 0; i < settings->n_members; i++) {
		add_member(settings, settings->members[i], cli->arena, &summary);
		summary.n_using += !settings->members[i]->absent && uses_change(settings->members[i], changed);
	}
	json_write(json, J_NUM("nodes", settings->n_members), J_NUM("applied", summary.n_applied));
	remedy = arena_printf(cli->arena,
			      "Delete the setting or its block from those files, and run `" NAME " %s` on those nodes",
			      summary.needs_restart ? "restart" : "reload");
	if (summary.keep_access.n > 0 && !request->replace_blocks)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the access is unchanged on %s, because the configuration files have the last word\n%s",
			       strings_join(cli->arena, summary.keep_access.items, summary.keep_access.n, ", "),
			       remedy);
	if (summary.has_difference && summary.n_using == 0 && !is_unmatched)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the change is stored, but no node applies it, because their files override it\n%s",
			       remedy);
	if (summary.has_difference)
		terminal_say("%s.", remedy);
	if (cli_json(cli) || is_unmatched)
		return CODE_OK;
	printf("Applied on %s%zu %s.\n%s",
	       summary.n_applied < settings->n_members ? arena_printf(cli->arena, "%zu of ", summary.n_applied) : "",
	       settings->n_members, cli_plural(settings->n_members, "node", "nodes"), next ?: "");
	return CODE_OK;
}

enum code change_report_effect(struct cli *cli, const Pb__SettingsChangeRequest *request,
			       const Pb__SettingsChanged *changed, const char *next, struct buf *json, struct err *err)
{
	enum code rc = report(cli, request, changed, next, json, err);

	if (rc != CODE_OK)
		cli->exit_code = EXIT_NOT_APPLIED;
	return rc;
}
