/* SPDX-License-Identifier: Apache-2.0 */
/* `explain` for the page: the chains as JSON, with the parts of each step apart. */
#include "base/json_writer.h"
#include "base/url.h"
#include "cmd/console/join_tokens.h"
#include "cmd/console/listing.h"
#include "cmd/console/queries.h"
#include "cmd/explain/explanation.h"
#include "cmd/short_forms.h"

enum { SELECTORS_MAX = 64, CHAINS_SHOWN = 50 };

struct attested {
	const Pb__Explanation *explanation;
	const struct listing *agents; /* NULL: not listed yet */
};

static bool is_attested(const void *ctx, const char *path)
{
	const struct attested *attested = ctx;

	for (size_t i = 0; i < attested->explanation->n_chains; i++) {
		const Pb__CheckChain *chain = attested->explanation->chains[i];

		for (size_t k = 0; k < chain->n_steps; k++) {
			const Pb__CheckStep *step = chain->steps[k];
			const char *text = step->subject[0] != '\0' ? step->subject : step->finding;

			if (step->is_attested && strstr(text, path) != NULL)
				return true;
		}
	}
	return listing_find_agent(attested->agents, path) != NULL;
}

static void put_text(struct buf *out, const char *key, const char *text, const struct attested *attested)
{
	OWN_BUF visible = { 0 };

	join_tokens_hide(&visible, text, is_attested, attested);
	json_write(out, J_STR(key, buf_text(&visible)));
}

static void put_chain(struct buf *out, const Pb__CheckChain *chain, const struct attested *attested)
{
	json_write(out, J_BEGIN_ARRAY(NULL));
	for (size_t i = 0; i < chain->n_steps; i++) {
		const Pb__CheckStep *step = chain->steps[i];

		json_write(out, J_BEGIN_OBJECT(NULL), J_STR("link", step->link), J_STR("part", step->part),
			   J_OPT("entry_id", step->entry_id));
		put_text(out, "subject", step->subject, attested);
		put_text(out, "finding", step->finding, attested);
		put_text(out, "remedy", step->remedy, attested);
		if (step->cause != NULL)
			json_write(out, J_OBJECT("cause", J_STR("event", step->cause->event),
						 J_NUM("time_ms", step->cause->record->time_ms),
						 J_NUM("change", step->cause->change->number),
						 J_STR("by", step->cause->change->by),
						 J_STR("note", step->cause->change->note)));
		json_write(out, J_END_OBJECT);
	}
	json_write(out, J_END_ARRAY);
}

static void put_explanation(struct buf *out, const struct attested *attested)
{
	static const char *const order[] = { "ok", "unknown", "broken" };
	const Pb__Explanation *result = attested->explanation;
	OWN_BUF chains = { 0 }, pods = { 0 };
	size_t shown = 0;

	/* The chains that decide the verdict come first. */
	for (size_t k = 0; k < sizeof order / sizeof order[0]; k++)
		for (size_t i = 0; i < result->n_chains; i++)
			if (strcmp(result->chains[i]->verdict, order[k]) == 0 && shown++ < CHAINS_SHOWN)
				put_chain(&chains, result->chains[i], attested);
	for (size_t i = 0; result->pods != NULL && i < result->pods->n_pods; i++) {
		const Pb__ClusterPod *pod = result->pods->pods[i];

		json_write_object(&pods, J_STR("cluster", pod->cluster), J_STR("namespace", pod->namespace_),
				  J_STR("pod", pod->name), J_STR("reason", pod->reason), J_STR("remedy", pod->remedy));
	}
	json_write(out, J_STR("spiffe_id", result->spiffe_id), J_BOOL("issued", is_issued(result)),
		   J_BOOL("unknown", may_be_issued(result)), J_NUM("total", result->n_chains),
		   J_ARRAY("chains", J_FROM(&chains)), J_ARRAY("pods", J_FROM(&pods)));
}

static void read_question(const char *query, struct arena *arena, struct explain_question *out)
{
	struct strings selectors = { arena_alloc(arena, SELECTORS_MAX * sizeof *selectors.items) };
	const char *selector;

	while (selectors.n < SELECTORS_MAX &&
	       (selector = url_query_value(query, "selector", selectors.n, arena)) != NULL)
		selectors.items[selectors.n++] = selector;
	*out = (struct explain_question){ query_parameter(query, "id", arena), query_parameter(query, "agent", arena),
					  selectors };
}

enum code query_explain(const struct console *console, struct cli *cli, const char *query, struct buf *out,
			struct err *err)
{
	struct explain_question question;
	OWN_READING agents = { 0 };
	Pb__Explanation *result;

	read_question(query, cli->arena, &question);
	TRY(short_form_expand(cli, FORM_ID, "SPIFFE ID", &question.spiffe_id, err));
	TRY(short_form_expand(cli, FORM_PARENT, "agent", &question.agent, err));
	TRY(explain(cli, &question, &result, err));
	feed_read(console->agents, &agents);
	put_explanation(out, &(struct attested){ result, feed_data(&agents) });
	return CODE_OK;
}
