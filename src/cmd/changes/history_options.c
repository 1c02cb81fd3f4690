/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/changes/history_options.h"

#include "base/gotext.h"
#include "base/id.h"
#include "cli/terminal.h"
#include "cmd/history_client.h"

#include <string.h>

enum code history_selection_filter(const struct history_selection *selection, struct arena *arena,
				   Pb__HistoryFilter *out, struct err *err)
{
	struct spiffe_id id;

	if (selection->path[0] != '\0' && selection->path[0] != '/')
		return err_set(err, CODE_INVALID_ARGUMENT, "-path must begin with a slash, as in /ns/payments/");
	if (selection->spiffe_id[0] != '\0' && id_parse(selection->spiffe_id, arena, &id, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "-spiffeID %s", go_quoted(arena, selection->spiffe_id));
	pb__history_filter__init(out);
	out->caller = selection->caller != NULL ? selection->caller : "";
	out->path = selection->path;
	out->spiffe_id = selection->spiffe_id;
	out->name = selection->entry_id;
	return CODE_OK;
}

void history_explain_path(const Pb__HistoryFilter *filter)
{
	size_t len = strlen(filter->path);

	if (len > 0 && filter->path[len - 1] != '/')
		terminal_say("Note: -path %s matches only that exact path. For the paths below it, add a final slash",
			     printable(filter->path));
}

enum code history_change_argument(const struct cli *cli, uint64_t *out, struct err *err)
{
	struct history_point point;

	if (cli->rest.argc != 1 || history_point_parse(cli->rest.argv[0], 0, &point, err) != CODE_OK ||
	    point.kind != POINT_CHANGE)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected the number of one change; `" NAME " history` lists the changes");
	*out = (uint64_t)point.value;
	return CODE_OK;
}

void history_change_json(struct buf *out, const Pb__HistoryChange *change, struct arena *arena)
{
	json_write(out, J_NUM("change", change->number), J_STR("time", history_time_exact(change->time_ms, arena)),
		   J_STR("by", change->by), J_STR("what", history_change_text(change, arena)),
		   J_STR("note", change->note), J_BOOL("incomplete", change->incomplete), J_OPT("name", change->name),
		   J_OPT("spiffe_id", change->spiffe_id), J_BEGIN_ARRAY("counts"));
	for (size_t i = 0; i < change->n_counts; i++) {
		const Pb__HistoryCount *count = change->counts[i];

		json_write_object(out, J_STR("kind", history_kind_name(count->kind, 1)),
				  J_STR("action", history_action_name(count->kind, count->action)),
				  J_NUM("count", count->count));
	}
	json_write(out, J_END_ARRAY);
}
