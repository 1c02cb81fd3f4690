/* SPDX-License-Identifier: Apache-2.0 */
/* The members apply a stored change without this command, so it may be interrupted at any time. */
#include "cmd/settings/change.h"

#include "cli/terminal.h"
#include "proto/pb.h"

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

	return rc == CODE_OK ? rc : err_set(err, rc, "%s", arena_strdup(cli->arena, cli_reason(err)));
}

enum code change_fetch(struct cli *cli, struct strings keys, Pb__Settings **out, struct err *err)
{
	Pb__SettingsRequest request = PB__SETTINGS_REQUEST__INIT;

	request.keys = keys.items;
	request.n_keys = keys.n;
	return call(cli, RPC(Settings, &request, out), err);
}

enum code change_check(struct cli *cli, Pb__SettingsChangeRequest request, struct err *err)
{
	Pb__SettingsChanged *changed;

	request.dry_run = true;
	return call(cli, RPC(SettingsChange, &request, &changed), err);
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
	for (size_t i = 0; i < changed->n_unmatched; i++)
		printf("No shared setting matches %s; `" NAME " settings show` lists them.\n",
		       printable(changed->unmatched[i]));
	if (changed->n_changes + changed->n_unmatched == 0)
		printf("The cluster already has these settings.\n");
}

static enum code send_change(struct cli *cli, const Pb__SettingsChangeRequest *request, Pb__SettingsChanged **out,
			     struct err *err)
{
	enum code rc = call(cli, RPC(SettingsChange, request, out), err);

	if (rc == CODE_OK || !cli->lost || request->dry_run)
		return rc;
	cli->exit_code = EXIT_NOT_APPLIED;
	return err_set(err, rc, "%s\nThe outcome is unknown. You can safely run the command again",
		       arena_strdup(cli->arena, err->text));
}

static void warn_of_closed_endpoints(const Pb__SettingsChanged *changed)
{
	for (size_t i = 0; i < changed->n_closed_endpoints; i++)
		terminal_say("Warning: with this change, the bundle endpoint no longer serves %s, so its partners and "
			     "other clients need a new file or URL. To add a profile instead, see "
			     "docs/use/federation.md#serve-both-profiles",
			     printable(changed->closed_endpoints[i]));
}

enum code change_run(struct cli *cli, const struct change_options *options, Pb__SettingsChangeRequest request,
		     const char *next, struct err *err)
{
	Pb__SettingsChanged *changed;
	OWN_BUF json = { 0 };
	enum code rc;

	request.dry_run = options->dry_run;
	request.keep_endpoints = !options->yes;
	TRY(send_change(cli, &request, &changed, err));
	warn_of_closed_endpoints(changed);
	if (changed->n_closed_endpoints > 0 && request.keep_endpoints && !request.dry_run) {
		TRY(cli_confirm(cli, "This change cuts off clients of the bundle endpoint.", err));
		request.keep_endpoints = false;
		TRY(send_change(cli, &request, &changed, err));
	}
	if (!cli_json(cli))
		print_changes(changed);
	for (size_t i = 0; i < changed->n_warnings; i++)
		terminal_say("Warning: %s", printable(changed->warnings[i]));
	if (options->dry_run && !cli_json(cli))
		printf("Nothing was changed.\n");
	fflush(stdout);
	json_write(&json, J_BOOL("dry_run", options->dry_run));
	rc = options->dry_run ? CODE_OK : change_report_effect(cli, &request, changed, next, &json, err);
	if (cli_json(cli)) /* also after a failure, because the change is stored */
		TRY(cli_print_json_with(changed, &json, err));
	return rc;
}
