/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/entry_edit.h"

#include "cli/print_json.h"
#include "cli/terminal.h"
#include "cmd/agent_names.h"
#include "cmd/changes/plan.h"
#include "cmd/explain/write_check.h"
#include "proto/mask.h"
#include "store/entry_set.h"
#include "store/object.h"

static enum code find_by_id(struct cli *cli, const char *id, Pb__Entry **out, struct err *err)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT;

	request.id = id;
	return cli_call(cli, RPC(GetEntry, &request, out), err);
}

static enum code find_by_spiffe_id(struct cli *cli, const char *id, Pb__Entry **out, struct err *err)
{
	Pb__ListEntriesResponse *found;

	TRY(entries_with_spiffe_id(cli, id, &found, err));
	if (found->n_entries == 0)
		return err_set(err, CODE_NOT_FOUND, "found no entry for %s", id);
	if (found->n_entries > 1)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%zu entries have this SPIFFE ID, so nothing was changed; choose one with -entryID from "
			       "`" NAME " entry show -spiffeID %s`",
			       found->n_entries, id);
	*out = found->entries[0];
	return CODE_OK;
}

enum code entry_choose(struct cli *cli, const char *entry_id, const char *spiffe_id, Pb__Entry **out, struct err *err)
{
	const char *set;

	if ((entry_id[0] == '\0') == (spiffe_id[0] == '\0'))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "choose the entry either with -entryID, or with its SPIFFE ID as the argument");
	TRY(entry_id[0] != '\0' ? find_by_id(cli, entry_id, out, err) : find_by_spiffe_id(cli, spiffe_id, out, err));
	if (entry_is_generated(*out) && !entry_is_token_alias(*out))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the registrar owns the entry %s, and would revert the change; change the pod or the "
			       "registrar's rules instead",
			       printable((*out)->id));
	set = set_of_id((*out)->id, cli->arena);
	if (set != NULL)
		terminal_say("Warning: the entry belongs to the set \"%s\"; change its files too, or the next `" NAME
			     " apply` reverts this change",
			     set);
	return CODE_OK;
}

/* The server merges the fields, so a concurrent change of another field is kept. */
static enum code write_masked(struct cli *cli, Pb__Entry *wanted, Pb__EntryMask *mask, Pb__Entry **out, struct err *err)
{
	Pb__BatchUpdateEntryRequest request = PB__BATCH_UPDATE_ENTRY_REQUEST__INIT;
	Pb__BatchUpdateEntryResponse *reply;

	request.entries = &wanted;
	request.n_entries = 1;
	request.input_mask = mask;
	TRY(cli_call(cli, RPC(BatchUpdateEntry, &request, &reply), err));
	if (reply->n_results != 1 || reply->results[0]->status == NULL)
		return err_set(err, CODE_INTERNAL, "the server's response has no status");
	if (reply->results[0]->status->code != CODE_OK || reply->results[0]->entry == NULL)
		return err_set(err, CODE_UNKNOWN, "%s", printable(reply->results[0]->status->message));
	*out = reply->results[0]->entry;
	return CODE_OK;
}

static enum code print_edit_json(const Pb__Entry *entry, const Pb__Entry *before, struct err *err)
{
	OWN_BUF old = { 0 }, members = { 0 };

	print_json(&old, &before->base);
	json_write(&members, J_OBJECT(NAME, J_RAW("before", buf_text(&old))));
	return cli_print_json_with(entry, &members, err);
}

enum code entry_edit(struct cli *cli, Pb__Entry **entry, const Pb__Entry *values, Pb__EntryMask *mask, bool yes,
		     struct err *err)
{
	Pb__Entry wanted = **entry;
	struct plan plan = { .arena = cli->arena };
	struct plan_step step = { PB__OBJECT_KIND__ENTRY, wanted.id };
	OWN_WRITE_CHECK check = { cli };
	struct entry_write write = { wanted.id, &wanted };

	mask_merge(&wanted, values, mask_of_entry(mask));
	wanted.id = step.name;
	step.before = object_value(step.kind, *entry, cli->arena);
	step.after = object_value(step.kind, &wanted, cli->arena);
	TRY(write_check_run(&check, &write, 1, mask->spiffe_id ? CHECK_ALL : CHECK_PROBLEMS | CHECK_DEFAULTS, err));
	TRY(write_check_confirm(&check, yes, err));
	if (mask->additional_attributes) { /* a mask cannot select one attribute, so the write must be conditional */
		plan_add(&plan, step);
		TRY(plan_check(cli, &plan, err));
		TRY(plan_refuse_problems(&plan, err));
		TRY(plan_write(cli, &plan, err));
		*entry = arena_memdup(cli->arena, &wanted, sizeof wanted);
		(*entry)->revision_number += (int64_t)plan_count(&plan, STEP_WRITTEN);
	} else {
		TRY(write_masked(cli, &wanted, mask, entry, err));
	}
	step.after = object_value(step.kind, *entry, cli->arena);
	if (cli_json(cli))
		TRY(print_edit_json(*entry, step.before->entry, err));
	else
		plan_print_step(stdout, &step, true);
	write_check_report(&check, &write);
	return CODE_OK;
}
