/* SPDX-License-Identifier: Apache-2.0 */
/* `explain`: prints the chains of Cluster.Explain. */
#include "base/gotime.h"
#include "base/text_file.h"
#include "cli/input.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "cmd/explain/explanation.h"
#include "store/history_text.h"

#include <stdio.h>

struct explain_options {
	struct cli_flags cli;
	struct explain_question question;
	const char *token_file;
};

/* --- chains --- */

static bool has_link(const Pb__CheckStep *step, const char *link)
{
	return strcmp(step->link, link) == 0;
}

static const Pb__CheckStep *last_step(const Pb__CheckChain *chain)
{
	return chain->steps[chain->n_steps - 1];
}

static const char *pod_title(const Pb__ClusterPod *pod, struct arena *arena)
{
	return arena_printf(arena, "Pod %s/%s on node %s in cluster %s", pod->namespace_, pod->name, pod->node,
			    pod->cluster);
}

static bool is_healthy_pod(const Pb__CheckChain *chain)
{
	for (size_t i = 0; i < chain->n_steps; i++)
		if (!has_link(chain->steps[i], "ok"))
			return false;
	return chain->pod != NULL;
}

static void print_chain(const Pb__CheckChain *chain, struct arena *arena)
{
	if (chain->pod != NULL)
		printf("%s:\n", printable(pod_title(chain->pod, arena)));
	for (size_t i = 0; i < chain->n_steps; i++) {
		const Pb__CheckStep *step = chain->steps[i];

		printf("%3zu. %-7s %s\n", i + 1, has_link(step, "broken") ? "BROKEN" : printable(step->link),
		       printable(step->text));
	}
	printf("\n");
}

/* An unknown time is left out. */
static void put_time(struct buf *out, const char *name, int64_t unix_ms)
{
	char time[GO_TIME_MAX];

	if (unix_ms != 0)
		json_write(out, J_STR(name, go_time_rfc3339(unix_ms / 1000, time)));
}

static void put_refresh(struct buf *out, const Pb__CheckStep *step)
{
	json_write(out, J_BEGIN_OBJECT("refresh"), J_STR("trust_domain", step->subject));
	put_time(out, "current_at", step->refresh->current_at);
	put_time(out, "next_at", step->refresh->next_at);
	if (step->refresh->failed_at != 0) {
		put_time(out, "failing_since", step->refresh->failing_since);
		json_write(out, J_STR("error", step->refresh->error));
	}
	json_write(out, J_END_OBJECT);
}

static void put_cause(struct buf *out, const Pb__StepCause *cause)
{
	if (cause == NULL)
		return;
	json_write(out, J_BEGIN_OBJECT("cause"), J_NUM("change", cause->change->number));
	put_time(out, "time", cause->record->time_ms);
	json_write(out, J_STR("by", cause->change->by), J_STR("note", cause->change->note),
		   J_STR("action", history_action_name(cause->record->kind, cause->record->action)),
		   J_STR("kind", history_kind_name(cause->record->kind, 1)), J_STR("name", cause->record->name),
		   J_END_OBJECT);
}

static void put_chain(struct buf *out, const Pb__CheckChain *chain)
{
	OWN_BUF steps = { 0 }, pod = { 0 };

	for (size_t i = 0; i < chain->n_steps; i++) {
		const Pb__CheckStep *step = chain->steps[i];

		json_write(&steps, J_BEGIN_OBJECT(NULL), J_STR("link", step->link), J_STR("text", step->text));
		if (step->refresh != NULL)
			put_refresh(&steps, step);
		put_cause(&steps, step->cause);
		json_write(&steps, J_END_OBJECT);
	}
	if (chain->pod != NULL)
		json_write(&pod, J_OBJECT("pod", J_STR("cluster", chain->pod->cluster), J_STR("node", chain->pod->node),
					  J_STR("namespace", chain->pod->namespace_), J_STR("name", chain->pod->name)));
	json_write_object(out, J_STR("entry_id", chain->entry_id), J_BOOL("issued", strcmp(chain->verdict, "ok") == 0),
			  J_ARRAY("steps", J_FROM(&steps)), J_OPT("use", chain->use), J_FROM(&pod));
}

/* --- pods that request the SPIFFE ID in their annotation, and are refused --- */

static const char *pod_text(struct cli *cli, const Pb__ClusterPod *pod)
{
	return arena_printf(cli->arena, "pod %s/%s in cluster %s requests this SPIFFE ID, but %s%s%s", pod->namespace_,
			    pod->name, pod->cluster, pod->reason, pod->remedy[0] == '\0' ? "" : "; ", pod->remedy);
}

static void print_pods(struct cli *cli, const Pb__ClusterPods *pods)
{
	for (size_t i = 0; pods != NULL && i < pods->n_pods; i++)
		printf("%s\n", printable(pod_text(cli, pods->pods[i])));
	if (pods != NULL && pods->count > pods->n_pods)
		printf("and %zu more pods\n", pods->count - pods->n_pods);
}

static void put_pods(const Pb__ClusterPods *pods, struct buf *out)
{
	OWN_BUF some = { 0 };

	if (pods == NULL)
		return;
	for (size_t i = 0; i < pods->n_pods; i++) {
		const Pb__ClusterPod *pod = pods->pods[i];

		json_write_object(&some, J_STR("cluster", pod->cluster), J_STR("namespace", pod->namespace_),
				  J_STR("pod", pod->name), J_STR("reason", pod->reason), J_STR("remedy", pod->remedy));
	}
	json_write(out, J_OBJECT("pods", J_NUM("refused", pods->count), J_ARRAY("some", J_FROM(&some))));
}

/* --- the command --- */

static bool has_entries(const Pb__Explanation *result)
{
	return result->chains[0]->entry_id[0] != '\0' || result->chains[0]->is_for_token;
}

static void print_json(const Pb__Explanation *result)
{
	const Pb__CheckChain *last = result->chains[result->n_chains - 1];
	OWN_BUF entries = { 0 }, more = { 0 };

	for (size_t i = 0; has_entries(result) && i < result->n_chains - last->is_for_certificates; i++)
		put_chain(&entries, result->chains[i]);
	if (!has_entries(result))
		put_cause(&more, result->chains[0]->steps[0]->cause);
	if (last->is_for_certificates || (!has_entries(result) && is_issued(result))) {
		OWN_BUF chain = { 0 };

		put_chain(&chain, last);
		json_write(&more, J_RAW(last->is_for_certificates ? "pod_certificates" : "agent", buf_text(&chain)));
	}
	put_pods(result->pods, &more);
	print_object(stdout, J_STR("spiffe_id", result->spiffe_id), J_BOOL("issued", is_issued(result)),
		     J_IF(may_be_issued(result), J_BOOL("unknown", true)), J_ARRAY("entries", J_FROM(&entries)),
		     J_FROM(&more));
}

static bool leads_to_agent(const Pb__CheckChain *chain)
{
	for (size_t i = 0; i < chain->n_steps; i++)
		if (strcmp(chain->steps[i]->part, "agent") == 0)
			return true;
	return false;
}

/* The label of a doubt, if every chain that may work has one. */
static const char *doubt_of(const Pb__Explanation *result)
{
	const char *doubt = NULL;

	for (size_t k = 0; k < result->n_chains; k++) {
		const Pb__CheckChain *chain = result->chains[k];

		if (strcmp(chain->verdict, "ok") != 0)
			continue;
		doubt = NULL;
		for (size_t i = 0; i < chain->n_steps && doubt == NULL; i++)
			doubt = chain->steps[i]->label[0] != '\0' ? chain->steps[i]->label : NULL;
		if (doubt == NULL)
			break;
	}
	return doubt;
}

static void print_pretty(struct cli *cli, const struct explain_question *question, const Pb__Explanation *result)
{
	for (size_t i = 0; (has_entries(result) || is_issued(result)) && i < result->n_chains; i++)
		if (result->n_chains == 1 || !is_healthy_pod(result->chains[i]))
			print_chain(result->chains[i], cli->arena);
	for (size_t i = 0; result->n_chains > 1 && i < result->n_chains; i++)
		if (is_healthy_pod(result->chains[i]))
			printf("%s: ok\n", printable(pod_title(result->chains[i]->pod, cli->arena)));
	if (is_issued(result))
		printf("%s is issued\n", result->spiffe_id);
	print_pods(cli, result->pods);
	fflush(stdout);
	if (doubt_of(result) != NULL)
		terminal_say("Warning: this result is uncertain (%s); see the note above", doubt_of(result));
	if (is_issued(result) && has_entries(result) && question->selectors.n == 0 && result->chains[0]->pod == NULL &&
	    leads_to_agent(result->chains[0]))
		terminal_say("Only workloads with all of the entry's selectors get this SPIFFE ID. To check a "
			     "workload, pass each of its\nselectors with -selector. `" NAME
			     " agent refusals` shows those of refused workloads.");
}

static const Pb__CheckStep *first_unknown(const Pb__Explanation *result)
{
	const Pb__CheckChain *chain = chain_with_verdict(result, "unknown");
	size_t i = 0;

	while (i + 1 < chain->n_steps && !has_link(chain->steps[i], "unknown"))
		i++;
	return chain->steps[i];
}

static enum code run_explain(struct cli *cli, const void *options, struct err *err)
{
	struct explain_options o = *(const struct explain_options *)options;
	struct explain_question *question = &o.question;
	Pb__Explanation *result;

	if (o.token_file[0] != '\0' && (question->agent[0] != '\0' || question->selectors.n > 0))
		return err_set(err, CODE_INVALID_ARGUMENT, "-tokenFile cannot be used with -agent or -selector");
	if (o.token_file[0] != '\0')
		TRY(text_file_read_token(input_name(o.token_file), cli->arena, &question->token, err));
	else if (question->spiffe_id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "a SPIFFE ID is required: -spiffeID");
	TRY(BUSY(CLI_WAITING, explain(cli, question, &result, err)));
	if (cli_json(cli))
		print_json(result);
	else
		print_pretty(cli, question, result);
	if (is_issued(result))
		return CODE_OK;
	if (question->token != NULL)
		return err_set(err, CODE_NOT_FOUND, "the token gets no SVID: %s",
			       printable(last_step(result->chains[0])->finding));
	if (may_be_issued(result))
		return err_set(err, CODE_PERMISSION_DENIED, "cannot tell whether %s is issued: %s", result->spiffe_id,
			       printable(first_unknown(result)->finding));
	if (has_entries(result) && !cli_json(cli))
		return err_set(err, CODE_NOT_FOUND, "%s is not issued: see the %s marked BROKEN", result->spiffe_id,
			       cli_plural(result->n_chains, "step", "steps"));
	return err_set(err, CODE_NOT_FOUND, "%s is not issued: %s", result->spiffe_id,
		       printable(last_step(result->chains[result->n_chains - 1])->text));
}

static const struct flag explain_flags[] = {
	CLI_FLAGS(struct explain_options),
	FLAG_ID(struct explain_options, question.spiffe_id, "spiffeID", FORM_ID, "SPIFFE ID to explain"),
	FLAG_ID(struct explain_options, question.agent, "agent", FORM_PARENT,
		"SPIFFE ID of the agent that should issue the identity; any agent if omitted"),
	FLAG_STRINGS(struct explain_options, question.selectors, "selector",
		     "Selector of the workload, as type:value (repeatable)"),
	FLAG_STRING(struct explain_options, token_file, "tokenFile", "",
		    "File with an OIDC token, or - for standard input; shows what the token exchange does with it"),
	FLAG_END,
};
const struct cli_command cmd_explain = { { "explain", explain_flags, "[SPIFFE_ID]", .argument = "spiffeID",
					   .only_reads = true },
					 sizeof(struct explain_options),
					 run_explain };
