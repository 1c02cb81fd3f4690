/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SETTINGS_CHANGE_H
#define CMD_SETTINGS_CHANGE_H

#include "cli/cli.h"
#include "config/settings.h"
#include "settings.pb-c.h"

/* What all commands that change the shared settings share. */

enum { EXIT_NOT_APPLIED = 2 };

struct change_options {
	struct cli_flags cli;
	bool dry_run, yes;
};

/* For options that begin with a struct change_options. */
#define CHANGE_FLAGS                                                                                                   \
	CLI_LONG_FLAGS(struct change_options), CLI_NOTE_FLAG(struct change_options),                                   \
		FLAG_BOOL(struct change_options, dry_run, "dry-run",                                                   \
			  "Check the change on every member and show it, but change nothing")

/* For a command that can change the bundle endpoint. */
#define CHANGE_YES_FLAG                                                                                                \
	FLAG_BOOL(struct change_options, yes, "yes", "Do not ask before cutting off clients of the bundle endpoint")

/* A request that replaces the blocks which `settings` has. */
Pb__SettingsChangeRequest change_request(const struct settings *settings);
void change_add(Pb__SettingsChangeRequest *request, const char *key, const char *value, struct arena *arena);

/* Only has every member check the change. */
enum code change_check(struct cli *cli, Pb__SettingsChangeRequest request, struct err *err);

/* Makes the change, prints it, and waits until all members have applied it. `next` is printed at the end, and may be
 * NULL. */
enum code change_run(struct cli *cli, const struct change_options *options, Pb__SettingsChangeRequest request,
		     const char *next, struct err *err);

enum code change_fetch(struct cli *cli, struct strings keys, Pb__Settings **out, struct err *err);

/* effect.c. Adds the members of the result to `json`. */
enum code change_report_effect(struct cli *cli, const Pb__SettingsChangeRequest *request,
			       const Pb__SettingsChanged *changed, const char *next, struct buf *json, struct err *err);
void change_warn_of_members(const Pb__Settings *settings, struct arena *arena); /* that do not use the settings */

#endif
