/* SPDX-License-Identifier: Apache-2.0 */
/* `doctor`: collects the status and the members' facts, checks them against the production checklist, and prints the
 * findings. If the facts are unavailable, the checks that need only the status still run. */
#include "cmd/commands.h"

#include "base/gotext.h"
#include "base/pod_remedy.h"
#include "cli/guess.h"
#include "cli/terminal.h"
#include "cmd/cluster/status_report.h"
#include "cmd/doctor/doctor.h"
#include "cmd/doctor/report.h"
#include "cmd/doctor/support_bundle.h"
#include "proto/pb.h"

#include <string.h>

enum { EXIT_WARNINGS = 3, EXIT_FAILURES = 4 }; /* as with `status -check` */

struct doctor_options {
	struct cli_flags cli;
	bool all, check;
	struct strings skips;
	const char *support_bundle;
};

/* --- -skip --- */

static enum code check_item_name(const char *name, struct arena *arena, struct err *err)
{
	struct guess guess = { name };

	for (size_t i = 0; i < n_checklist; i++) {
		if (strcmp(checklist[i].name, name) == 0)
			return CODE_OK;
		guess_offer(&guess, checklist[i].name);
	}
	if (guess.best[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "-skip: there is no check %s; did you mean \"%s\"?",
			       go_quoted(arena, name), guess.best);
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "-skip: there is no check %s; `" NAME " doctor -all` lists the names", go_quoted(arena, name));
}

static enum code parse_skips(struct strings flags, struct arena *arena, struct strings *out, struct err *err)
{
	for (size_t i = 0; i < flags.n; i++) {
		char *rest = arena_strdup(arena, flags.items[i]), *skip;

		while ((skip = strsep(&rest, ", ")) != NULL) {
			if (skip[0] == '\0')
				continue;
			TRY(check_item_name(arena_strndup(arena, skip, strcspn(skip, ":")), arena, err));
			ARENA_PUSH(arena, out->items, out->n, skip);
		}
	}
	return CODE_OK;
}

/* A script may still name a member that has been replaced, so this is no error. */
static void warn_of_unknown_members(struct strings skips, const struct evidence *evidence)
{
	for (size_t i = 0; i < skips.n; i++) {
		const char *colon = strchr(skips.items[i], ':');
		bool known = colon == NULL;

		for (size_t k = 0; k < evidence->status->n_members && !known; k++)
			known = strcmp(evidence->status->members[k]->name, colon + 1) == 0;
		if (!known)
			terminal_say("Warning: -skip %s: there is no such member", printable(skips.items[i]));
	}
}

/* --- the evidence --- */

static void add_silent_member(struct evidence *evidence, const char *name, enum code rc, const char *why,
			      struct arena *arena)
{
	Pb__MemberDiagnostics *member = pb_new(&pb__member_diagnostics__descriptor, arena);

	member->name = name;
	member->failure = rc == CODE_PERMISSION_DENIED ? "denied" : "unreachable";
	member->error = why;
	ARENA_PUSH(arena, evidence->members, evidence->n_members, member);
}

enum code doctor_collect(struct cli *cli, struct evidence *out, struct err *err)
{
	Pb__DiagnosticsRequest request = PB__DIAGNOSTICS_REQUEST__INIT;
	struct status_report report;
	struct err why = { 0 };
	Pb__Diagnostics *reply;
	const char *reason;
	enum code rc;

	TRY(status_report_collect(cli, &report, err));
	*out = (struct evidence){ report.status };
	if (out->status->kubernetes != NULL)
		pod_remedies_enable();
	rc = cli_call(cli, RPC(Diagnostics, &request, &reply), &why);
	if (rc == CODE_OK) {
		out->members = reply->members;
		out->n_members = reply->n_members;
		return CODE_OK;
	}
	reason = arena_strdup(cli->arena, cli_reason(&why));
	for (size_t i = 0; i < out->status->n_members; i++)
		if (member_state_of(out->status->members[i]) != STATE_REMOVED)
			add_silent_member(out, out->status->members[i]->name, rc, reason, cli->arena);
	if (out->n_members == 0)
		add_silent_member(out, "", rc, reason, cli->arena);
	return CODE_OK;
}

/* --- the command --- */

static void print(const struct cli *cli, const struct doctor_options *options, const struct assessment *all)
{
	OWN_BUF fields = { 0 };

	if (cli_json(cli)) {
		doctor_put_json(&fields, all);
		print_object(stdout, J_FROM(&fields), J_OPT("support_bundle", options->support_bundle));
		return;
	}
	doctor_print(stdout, all, options->all);
	if (options->support_bundle[0] != '\0')
		printf("\nWrote the support bundle to %s\n", printable(options->support_bundle));
}

static enum code run(struct cli *cli, const void *flags, struct err *err)
{
	const struct doctor_options *options = flags;
	const char *path = options->support_bundle;
	struct strings skips = { 0 };
	const struct assessment *all;
	struct evidence evidence;

	TRY(parse_skips(options->skips, cli->arena, &skips, err));
	if (path[0] != '\0')
		TRY(support_bundle_check_path(path, err));
	TRY(doctor_collect(cli, &evidence, err));
	warn_of_unknown_members(skips, &evidence);
	all = checklist_assess(&evidence, skips, cli->arena);
	if (path[0] != '\0')
		TRY(support_bundle_write(cli, path, all, err));
	if (strcmp(path, "-") != 0)
		print(cli, options, all);
	if (!options->check || doctor_verdict(all) == RESULT_OK)
		return CODE_OK;
	cli->exit_code = doctor_verdict(all) == RESULT_FAILURE ? EXIT_FAILURES : EXIT_WARNINGS;
	return err_set(err, CODE_ABORTED, "production check failed: %s", doctor_summary(all, cli->arena));
}

static const struct flag flags[] = {
	CLI_FLAGS(struct doctor_options),
	FLAG_BOOL(struct doctor_options, all, "all",
		  "Also list the checks that passed, and the items that you must check"),
	FLAG_BOOL(struct doctor_options, check, "check",
		  "Exit with status 4 if a check fails, or 3 if one gives a warning or cannot be made"),
	FLAG_STRINGS(
		struct doctor_options, skips, "skip",
		"Accept the findings of a check, as CHECK or CHECK:MEMBER. Separate several with commas, or repeat "
		"the flag"),
	FLAG_STRING(struct doctor_options, support_bundle, "supportBundle", "",
		    "Write the findings and each member's status, metrics, recent log and configuration, without "
		    "secrets, to this tar.gz file; - is standard output"),
	FLAG_END,
};

const struct cli_command cmd_doctor = { { "doctor", flags, .only_reads = true }, sizeof(struct doctor_options), run };
