/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/explain/explanation.h"

#include "base/json_writer.h"
#include "cli/listing.h"
#include "cmd/input/convert.h"

/* Release 0.6.0 lacks these calls too. */
static enum code call_for_checks(struct cli *cli, struct rpc rpc, struct err *err)
{
	enum code rc = cli_call(cli, rpc, err);

	if (rc != CODE_UNIMPLEMENTED)
		return rc;
	return err_set(err, rc,
		       "the server cannot check entries: it is SPIRE's server, or is older than this program (" VERSION
		       "). Use an upgraded node");
}

static enum code fetch_page(struct list_reader *list, struct arena *, struct err *err)
{
	return call_for_checks(list->cli, list->rpc, err);
}

enum code explain(struct cli *cli, const struct explain_question *question, Pb__Explanation **out, struct err *err)
{
	Pb__ExplainRequest request = PB__EXPLAIN_REQUEST__INIT;
	struct list_reader list = { cli, RPC(Explain, &request, out), "Checking the entries", fetch_page };
	bool is_complete;

	request.has_token = question->token != NULL;
	request.token = question->token ?: "";
	if (!request.has_token || question->spiffe_id[0] != '\0')
		TRY(convert_id(question->spiffe_id, cli->arena, &request.spiffe_id, err));
	if (question->agent[0] != '\0')
		TRY(convert_id(question->agent, cli->arena, &request.agent, err));
	TRY(convert_selectors(&question->selectors, cli->arena, &request.selectors, &request.n_selectors, err));
	TRY(listing_collect(&list, err));
	is_complete = (*out)->n_chains > 0;
	for (size_t i = 0; i < (*out)->n_chains; i++)
		is_complete &= (*out)->chains[i]->n_steps > 0;
	return is_complete ? CODE_OK : err_set(err, CODE_INTERNAL, "the server's explanation is incomplete");
}

const Pb__CheckChain *chain_with_verdict(const Pb__Explanation *explanation, const char *verdict)
{
	for (size_t i = 0; i < explanation->n_chains; i++)
		if (strcmp(explanation->chains[i]->verdict, verdict) == 0)
			return explanation->chains[i];
	return NULL;
}

enum code refusals_fetch(struct cli *cli, const char *agent_id, size_t limit, bool list_offline,
			 const Pb__RefusedWorkloads **out, struct err *err)
{
	Pb__RefusedWorkloadsRequest request = PB__REFUSED_WORKLOADS_REQUEST__INIT;

	request.agent_id = agent_id ?: "";
	request.limit = limit;
	request.list_offline = list_offline;
	return call_for_checks(cli, RPC(RefusedWorkloads, &request, out), err);
}

void refusals_put_json(struct buf *out, const Pb__RefusedWorkloads *refusals)
{
	json_write(out, J_NUM("total", refusals->total), J_STRINGS("silent", refusals->silent, refusals->n_silent),
		   J_BEGIN_ARRAY("refusals"));
	for (size_t i = 0; i < refusals->n_workloads; i++) {
		const Pb__RefusedWorkload *w = refusals->workloads[i];

		json_write(out, J_BEGIN_OBJECT(NULL), J_STR("agent_id", w->agent_id),
			   J_STR("agent_name", w->agent_name),
			   J_STRINGS("selectors", w->report->selectors, w->report->n_selectors),
			   J_NUM("selectors_omitted", w->report->selectors_omitted), J_NUM("count", w->report->count),
			   J_NUM("last_at", refusals->now_ms / 1000 - w->report->age_s), J_STR("label", w->label),
			   J_STR("finding", w->finding), J_OPT("remedy", w->remedy));
		if (w->nearest_entry_id[0] != '\0')
			json_write(out, J_OBJECT("nearest", J_STR("entry_id", w->nearest_entry_id),
						 J_STR("spiffe_id", w->nearest_spiffe_id),
						 J_IF(w->deleted_by != 0, J_NUM("deleted_by_change", w->deleted_by))));
		json_write(out, J_END_OBJECT);
	}
	json_write(out, J_END_ARRAY);
}
