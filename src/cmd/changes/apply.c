/* SPDX-License-Identifier: Apache-2.0 */
/* diff and apply: both make and check the same plan, and apply writes it. */
#include "base/clock.h"
#include "base/fault.h"
#include "base/gotext.h"
#include "base/memory.h"
#include "cli/terminal.h"
#include "cmd/changes/apply_plan.h"
#include "cmd/changes/batch_write.h"
#include "cmd/commands.h"
#include "store/entry_set.h"
#include "store/role.h"

#include "caller.pb-c.h"

enum {
	EXIT_DIFFERS = 3,
	FREE_DELETIONS = 10, /* -prune may delete this many objects, or this part of them, without -allowDelete */
	FREE_PART = 5,
	PLAN_AGE_MAX_MS = 30 * 60 * 1000, /* the cluster remembers the last write to a set for an hour */
};

struct apply_options {
	struct cli_flags cli;
	struct strings paths, classes;
	const char *set;
	struct apply_rules rules;
	int64_t allow_delete;
	bool yes;
};

struct job {
	struct cli *cli;
	const struct apply_options *o;
	bool writes; /* apply, not diff */
	const char *td;
	enum { SERVER_ATOMIC, SERVER_BATCHES } server;
	struct desired desired;
	struct plan plan;
	struct apply_counts counts;
	int64_t planned_ms;
};

/* --- making the plan --- */

static enum code check_flags(const struct job *job, struct err *err)
{
	const struct apply_options *o = job->o;

	if (o->paths.n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "-f is required: a file, a folder, or - for standard input");
	if (o->set[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-set is required: a name of your choice for the entries that these files own");
	if (o->allow_delete < 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "-allowDelete must not be negative");
	if (o->allow_delete > 0 && !o->rules.prune && !o->rules.prune_federation)
		return err_set(err, CODE_INVALID_ARGUMENT, "-allowDelete needs -prune or -pruneFederation");
	return set_check_name(o->set, err);
}

static enum code read_files(struct job *job, struct err *err)
{
	const struct apply_options *o = job->o;
	const struct desired_input input = { o->paths, o->set, job->td, o->rules.prune || o->rules.prune_federation,
					     o->classes };
	enum code rc = BUSY("Reading the files", desired_read(&input, job->cli->arena, &job->desired, err));

	desired_print_messages(&job->desired);
	TRY(rc);
	if (input.prune && job->desired.n_entries + job->desired.n_relationships == 0 && o->allow_delete == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the files define nothing, so pruning would delete everything. If you want that, pass "
			       "-allowDelete with the number of objects");
	return CODE_OK;
}

static enum code probe_server(struct job *job, struct err *err)
{
	enum code rc = plan_begin(job->cli, &job->plan, err);

	if (rc != CODE_UNIMPLEMENTED)
		return rc;
	job->server = SERVER_BATCHES;
	if (!job->o->rules.adopt)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "-adopt needs atomic changes, but the server does not support them. Delete the similar entries "
		       "yourself; nothing was changed");
}

static void add_remedies(struct job *job)
{
	struct plan *plan = &job->plan;

	for (struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++) {
		if (step->state != STEP_PROBLEM || step->cause != PB__WRITE_PROBLEM__CAUSE__NO_BUNDLE)
			continue;
		step->problem = arena_printf(
			plan->arena, "%s. %s", step->problem,
			apply_find_relationship(&job->desired, step->other) != NULL
				? "Add the first bundle to the relationship, or apply the relationship alone and wait "
				  "until the server has fetched the bundle"
				: "Add a relationship with a first bundle, or run `" NAME " bundle set`");
	}
}

static enum code make_plan(struct job *job, struct err *err)
{
	struct cli *cli = job->cli;

	TRY(check_flags(job, err));
	job->plan = (struct plan){ .arena = cli->arena, .set = job->o->set };
	job->planned_ms = clock_boot_ms();
	TRY(probe_server(job, err));
	TRY(cli_trust_domain(cli, &job->td, err));
	TRY(read_files(job, err));
	memory_for_input("the plan for these files");
	TRY(BUSY("Comparing with the server",
		 apply_plan(cli, &job->desired, &job->o->rules, &job->plan, &job->counts, err)));
	if (job->server == SERVER_ATOMIC)
		TRY(plan_check(cli, &job->plan, err));
	else
		TRY(apply_check_bundles(cli, job->td, &job->plan, err));
	add_remedies(job);
	memory_for_input(NULL);
	return CODE_OK;
}

/* --- refusing it --- */

static bool is_mass_deletion(struct prune_count count)
{
	return (count.pruned > 0 && !count.any_remains) ||
	       (count.pruned > FREE_DELETIONS && count.pruned * FREE_PART > count.stored);
}

static enum code refuse_mass_deletion(const struct job *job, struct err *err)
{
	const struct prune_count entries = job->counts.entries, relationships = job->counts.relationships;
	size_t all = entries.pruned + relationships.pruned;
	const char *what;

	if (all <= (uint64_t)job->o->allow_delete)
		return CODE_OK;
	if (is_mass_deletion(entries))
		what = arena_printf(job->cli->arena, "-prune would delete %zu of %zu entries in the set '%s'",
				    entries.pruned, entries.stored, job->o->set);
	else if (is_mass_deletion(relationships))
		what = arena_printf(job->cli->arena, "-pruneFederation would delete %zu of %zu relationships",
				    relationships.pruned, relationships.stored);
	else
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "%s; nothing was changed. Check that -f names the right files, and that none is missing. To "
		       "delete them, pass -allowDelete %zu",
		       what, all);
}

static enum code refuse(struct job *job, struct err *err)
{
	plan_print_skipped(&job->plan);
	TRY(plan_refuse_problems(&job->plan, err));
	TRY(refuse_mass_deletion(job, err));
	return plan_warn_of_workloads(job->cli, &job->plan, err);
}

/* --- the commands --- */

static void print_json_plan(const struct job *job, enum code rc, const struct err *err)
{
	OWN_BUF members = { 0 };

	json_write(&members, J_STR("set", job->o->set),
		   J_IF(job->writes, J_BOOL("atomic", job->server == SERVER_ATOMIC && job->plan.parts <= 1)),
		   J_IF(rc != CODE_OK, J_STR("error", err->text)));
	plan_print_json(stdout, &job->plan, &members);
}

/* Every step of a caller who may only read is denied. That says nothing about the files, so diff ignores it. */
static enum code ignore_denials_of_reader(struct job *job, struct err *err)
{
	const Pb__CallerRoles *own;

	if (job->server != SERVER_ATOMIC || plan_count(&job->plan, STEP_PROBLEM) == 0)
		return CODE_OK;
	TRY(cli_caller(job->cli, &own, err));
	if (own->n_roles == 0 ||
	    roles_have(&(struct roles){ own->roles, own->n_roles }, PERMIT_ENTRIES_WRITE | PERMIT_FEDERATION_WRITE))
		return CODE_OK;
	for (struct plan_step *step = job->plan.steps; step < job->plan.steps + job->plan.n; step++)
		if (step->state == STEP_PROBLEM && step->cause == PB__WRITE_PROBLEM__CAUSE__DENIED) {
			step->state = STEP_PENDING;
			step->problem = NULL;
		}
	terminal_say("Warning: you may only read, so the server has checked the plan only in part");
	return CODE_OK;
}

static enum code run_diff(struct cli *cli, const void *options, struct err *err)
{
	struct job job = { cli, options, false };
	const struct plan *plan = &job.plan;
	size_t unchanged, kept, steps;
	enum code rc;

	TRY(make_plan(&job, err));
	TRY(ignore_denials_of_reader(&job, err));
	unchanged = plan->unchanged + plan_count(plan, STEP_UNCHANGED);
	kept = plan_count(plan, STEP_KEPT);
	steps = plan_count(plan, STEP_PENDING) + plan_count(plan, STEP_PROBLEM) + kept;
	if (!cli_json(cli)) {
		plan_print(stdout, plan, true);
		printf("%s%s, unchanged %zu%s\n", steps > 0 ? "Plan: " : "No differences",
		       steps > 0 ? plan_summary(plan) : "", unchanged,
		       kept > 0 ? arena_printf(cli->arena, ", kept %zu", kept) : "");
	}
	rc = refuse(&job, err);
	if (cli_json(cli))
		print_json_plan(&job, rc, err);
	if (rc != CODE_OK || steps == 0)
		return rc;
	cli->exit_code = EXIT_DIFFERS;
	return err_set(err, CODE_FAILED_PRECONDITION, "%s", ""); /* without a text, it only sets the exit code */
}

static enum code confirm(const struct job *job, struct err *err)
{
	TRY(plan_confirm(job->cli, &job->plan, job->o->yes, err));
	if (clock_boot_ms() - job->planned_ms >= fault_number("plan.max_age_ms", PLAN_AGE_MAX_MS))
		return err_set(err, CODE_ABORTED,
			       "the plan is older than %d minutes; nothing was changed. Run the command again",
			       PLAN_AGE_MAX_MS / 60000);
	return CODE_OK;
}

static enum code write_in_batches(struct job *job, struct err *err)
{
	job->plan.parts = 0;
	terminal_say("Warning: this apply is not atomic, because the server does not support atomic changes. A failure "
		     "can leave a part of the plan written, and concurrent changes are overwritten");
	TRY(confirm(job, err));
	return batch_write(job->cli, &job->plan, err);
}

static enum code write_plan(struct job *job, struct err *err)
{
	if (plan_count(&job->plan, STEP_PENDING) == 0)
		return CODE_OK;
	if (job->server == SERVER_BATCHES)
		return write_in_batches(job, err);
	TRY(confirm(job, err));
	return plan_write(job->cli, &job->plan, err);
}

static enum code run_apply(struct cli *cli, const void *options, struct err *err)
{
	struct job job = { cli, options, true };
	enum code rc;

	TRY(make_plan(&job, err));
	if (!cli_json(cli))
		plan_print(stdout, &job.plan, job.o->yes);
	rc = refuse(&job, err);
	if (rc == CODE_OK)
		rc = write_plan(&job, err);
	if (cli_json(cli))
		print_json_plan(&job, rc, err);
	else if (rc == CODE_OK)
		plan_print_result(stdout, &job.plan);
	return rc == CODE_OK ? plan_flush_result(&job.plan, err) : rc;
}

#define PLAN_FLAGS                                                                                                     \
	FLAG_STRINGS(                                                                                                  \
		struct apply_options, paths, "f",                                                                      \
		"File or folder with entries and federation relationships, or - for standard input (repeatable)"),     \
		FLAG_STRING(struct apply_options, set, "set", "",                                                      \
			    "Name of the set that owns the entries. Their IDs have the form set.SET.NAME"),            \
		FLAG_STRINGS(struct apply_options, classes, "className",                                               \
			     "Read only the Kubernetes resources of this class, or with '' of no class (repeatable)"), \
		FLAG_BOOL(struct apply_options, rules.prune, "prune",                                                  \
			  "Delete the entries of the set that are not in the files"),                                  \
		FLAG_BOOL(struct apply_options, rules.prune_federation, "pruneFederation",                             \
			  "Delete the relationships that are not in the files, and stop trusting those partners"),     \
		FLAG_INT(struct apply_options, allow_delete, "allowDelete", 0,                                         \
			 "Allow pruning to delete up to this many objects. Required to delete more than 10 that are "  \
			 "also more than a fifth, or if the files keep none of the set's SPIFFE IDs"),                 \
		FLAG_BOOL(struct apply_options, rules.adopt, "adopt",                                                  \
			  "Replace an entry that has the same SPIFFE ID, parent and selectors under another ID")

static const struct flag diff_flags[] = { CLI_FLAGS(struct apply_options), PLAN_FLAGS, FLAG_END };
static const struct flag apply_flags[] = {
	CLI_CHANGE_FLAGS(struct apply_options),
	PLAN_FLAGS,
	FLAG_BOOL(struct apply_options, yes, "yes",
		  "Do not ask for confirmation. Without a terminal, a plan that widens access needs this"),
	FLAG_END,
};

const struct cli_command cmd_diff = { { "diff", diff_flags, "[PATH]", .argument = "f", .may_be_empty = "className",
					.only_reads = true },
				      sizeof(struct apply_options),
				      run_diff };
const struct cli_command cmd_apply = { { "apply", apply_flags, "[PATH]", .argument = "f", .may_be_empty = "className" },
				       sizeof(struct apply_options),
				       run_apply };
