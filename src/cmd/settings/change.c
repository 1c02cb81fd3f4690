/* SPDX-License-Identifier: Apache-2.0 */
/* The members apply a stored change without this command, so it may be interrupted at any time. */
#include "cmd/settings/change.h"

#include "base/string_list.h"
#include "cli/client.h"
#include "cli/terminal.h"
#include "proto/pb.h"
#include "setup/waiter.h"

enum { EXIT_NOT_APPLIED = 2 };

void change_add(Pb__SettingsChangeRequest *request, const char *key, const char *value, struct arena *arena)
{
	Pb__Setting *setting = pb_new(&pb__setting__descriptor, arena);

	setting->key = key;
	setting->value = value;
	ARENA_PUSH(arena, request->set, request->n_set, setting);
}

Pb__SettingsChangeRequest change_request(const struct settings *settings)
{
	Pb__SettingsChangeRequest request = PB__SETTINGS_CHANGE_REQUEST__INIT;

	request.replace_blocks = true;
	for (size_t i = 0; i < settings->n; i++)
		change_add(&request, settings->items[i].key, settings->items[i].value, settings->arena);
	return request;
}

static enum code call(struct cli *cli, struct rpc rpc, struct err *err)
{
	enum code rc = cli_call(cli, rpc, err);

	if (rc == CODE_UNIMPLEMENTED)
		return err_set(err, rc, "the server is too old for shared settings; upgrade all members first");
	return rc == CODE_OK ? rc : err_set(err, rc, "%s", arena_strdup(cli->arena, cli_reason(err)));
}

enum code change_fetch(struct cli *cli, Pb__Settings **out, struct err *err)
{
	const Pb__SettingsRequest request = PB__SETTINGS_REQUEST__INIT;

	return call(cli, RPC(Settings, &request, out), err);
}

enum code change_check(struct cli *cli, Pb__SettingsChangeRequest request, struct err *err)
{
	Pb__SettingsChanged *changed;

	request.dry_run = true;
	return call(cli, RPC(SettingsChange, &request, &changed), err);
}

static const char *name_of(const Pb__Settings *settings, const Pb__MemberSettings *member)
{
	return settings->n_members == 1 ? "the server" : printable(member->name);
}

void change_warn_of_members(const Pb__Settings *settings, struct arena *arena)
{
	for (size_t i = 0; i < settings->n_members; i++) {
		const Pb__MemberSettings *member = settings->members[i];

		if (!member->applied)
			terminal_say("Warning: %s has not applied these settings: %s", name_of(settings, member),
				     printable(plain_error(member->reason)));
		if (member->n_overridden > 0)
			terminal_say("Warning: the configuration file of %s has the last word on %s",
				     name_of(settings, member),
				     printable(strings_join(arena, member->overridden, member->n_overridden, ", ")));
	}
}

/* The first member that is still at work, or else the first that has failed. */
static const Pb__MemberSettings *first_pending(const Pb__Settings *settings)
{
	const Pb__MemberSettings *failed = NULL;

	for (size_t i = 0; i < settings->n_members; i++) {
		if (!settings->members[i]->applied && !settings->members[i]->failed)
			return settings->members[i];
		if (failed == NULL && settings->members[i]->failed)
			failed = settings->members[i];
	}
	return failed;
}

/* The node that answers restarts too. */
static enum code await_members(struct cli *cli, Pb__Settings **out, struct err *err)
{
	WAITER(waiter, "the members to apply the settings", cli->flags->timeout_ns / 1000000);

	for (;;) {
		const Pb__MemberSettings *member;
		const char *detail = "the server does not answer, probably because it is restarting";
		enum code rc = change_fetch(cli, out, err);

		if (rc == CODE_PERMISSION_DENIED || rc == CODE_UNAUTHENTICATED)
			return rc;
		if (rc != CODE_OK) {
			client_close(TAKE(cli->client));
		} else if ((member = first_pending(*out)) == NULL) {
			return CODE_OK;
		} else {
			detail = arena_printf(cli->arena, "%s: %s", name_of(*out, member),
					      printable(plain_error(member->reason)));
			if (member->failed)
				return err_set(err, CODE_ABORTED, "%s", detail);
		}
		TRY(waiter_pause(&waiter, detail, err));
	}
}

static void print_changes(const Pb__SettingsChanged *changed)
{
	for (size_t i = 0; i < changed->n_changes; i++) {
		const Pb__SettingChange *change = changed->changes[i];

		if (change->before[0] != '\0' && change->after[0] != '\0')
			printf("~ %s = %s (was %s)\n", printable(change->key), printable(change->after),
			       printable(change->before));
		else if (change->after[0] != '\0')
			printf("+ %s = %s\n", printable(change->key), printable(change->after));
		else
			printf("- %s = %s\n", printable(change->key), printable(change->before));
	}
	if (changed->n_changes == 0)
		printf("The cluster already has these settings.\n");
}

enum code change_run(struct cli *cli, const struct change_options *options, Pb__SettingsChangeRequest request,
		     const char *next, struct err *err)
{
	Pb__SettingsChanged *changed;
	Pb__Settings *settings;

	request.dry_run = options->dry_run;
	if (call(cli, RPC(SettingsChange, &request, &changed), err) != CODE_OK) {
		if (!cli->lost || options->dry_run)
			return err->code;
		cli->exit_code = EXIT_NOT_APPLIED;
		return err_set(err, err->code, "%s\nThe outcome is unknown. You can safely run the command again",
			       arena_strdup(cli->arena, err->text));
	}
	if (cli_json(cli))
		TRY(cli_print_json(changed, err));
	else
		print_changes(changed);
	for (size_t i = 0; i < changed->n_warnings; i++)
		terminal_say("Warning: %s", printable(changed->warnings[i]));
	if (options->dry_run) {
		if (!cli_json(cli))
			printf("Nothing was changed.\n");
		return CODE_OK;
	}
	fflush(stdout);
	if (await_members(cli, &settings, err) != CODE_OK) {
		cli->exit_code = EXIT_NOT_APPLIED;
		return err_set(err, err->code,
			       "the settings are stored, but not every member has applied them: %s\nFix the cause and "
			       "run this command again, or change the settings back",
			       arena_strdup(cli->arena, err->text));
	}
	change_warn_of_members(settings, cli->arena);
	if (!cli_json(cli))
		printf("Applied on %zu %s.\n%s", settings->n_members, cli_plural(settings->n_members, "node", "nodes"),
		       next ?: "");
	return CODE_OK;
}
