/* SPDX-License-Identifier: Apache-2.0 */
/* `explain`: prints the chains of explain_chain.h. */
#include "base/gotime.h"
#include "base/text_file.h"
#include "cli/input.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "cmd/explain/explain_chain.h"
#include "cmd/history_client.h"

#include <stdio.h>

struct explain_options {
	struct cli_flags cli;
	struct explain_question question;
	const char *token_file;
};

/* --- chains --- */

static const char *pod_title(const Pb__ClusterPod *pod, struct arena *arena)
{
	return arena_printf(arena, "Pod %s/%s on node %s in cluster %s", pod->namespace_, pod->name, pod->node,
			    pod->cluster);
}

static bool is_healthy_pod(const struct explain_chain *chain)
{
	for (size_t i = 0; i < chain->n_steps; i++)
		if (chain->steps[i].link != LINK_OK)
			return false;
	return chain->pod != NULL;
}

static void print_chain(const struct explain_chain *chain, struct arena *arena)
{
	if (chain->pod != NULL)
		printf("%s:\n", printable(pod_title(chain->pod, arena)));
	for (size_t i = 0; i < chain->n_steps; i++) {
		const struct explain_step *step = &chain->steps[i];

		printf("%3zu. %-7s %s\n", i + 1, step->link == LINK_BROKEN ? "BROKEN" : explain_link_name(step->link),
		       printable(explain_step_text(step, arena)));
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

static void put_refresh(struct buf *out, const struct explain_step *step)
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

static void put_cause(struct buf *out, const struct explain_cause *cause)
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

static void put_chain(struct buf *out, const struct explain_chain *chain, struct arena *arena)
{
	OWN_BUF steps = { 0 }, pod = { 0 };

	for (const struct explain_step *step = chain->steps; step < chain->steps + chain->n_steps; step++) {
		json_write(&steps, J_BEGIN_OBJECT(NULL), J_STR("link", explain_link_name(step->link)),
			   J_STR("text", explain_step_text(step, arena)));
		if (step->refresh != NULL)
			put_refresh(&steps, step);
		put_cause(&steps, step->cause);
		json_write(&steps, J_END_OBJECT);
	}
	if (chain->pod != NULL)
		json_write(&pod, J_OBJECT("pod", J_STR("cluster", chain->pod->cluster), J_STR("node", chain->pod->node),
					  J_STR("namespace", chain->pod->namespace_), J_STR("name", chain->pod->name)));
	json_write_object(out, J_STR("entry_id", chain->entry_id), J_BOOL("issued", explain_verdict(chain) == LINK_OK),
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

static bool has_entries(const struct explanation *result)
{
	return result->chains[0].entry_id != NULL;
}

static void print_json(struct cli *cli, const struct explanation *result)
{
	OWN_BUF entries = { 0 }, more = { 0 };

	for (size_t i = 0; has_entries(result) && i < result->n_chains; i++)
		if (&result->chains[i] != result->certificates)
			put_chain(&entries, &result->chains[i], cli->arena);
	if (!has_entries(result))
		put_cause(&more, result->chains[0].steps[0].cause);
	if (result->certificates != NULL) {
		OWN_BUF chain = { 0 };

		put_chain(&chain, result->certificates, cli->arena);
		json_write(&more, J_RAW("pod_certificates", buf_text(&chain)));
	}
	put_pods(result->pods, &more);
	print_object(stdout, J_STR("spiffe_id", result->spiffe_id), J_BOOL("issued", result->issued),
		     J_IF(result->unknown, J_BOOL("unknown", true)), J_ARRAY("entries", J_FROM(&entries)),
		     J_FROM(&more));
}

static bool leads_to_agent(const struct explain_chain *chain)
{
	for (size_t i = 0; i < chain->n_steps; i++)
		if (chain->steps[i].part == EXPLAIN_AGENT)
			return true;
	return false;
}

/* The label of a doubt, if every chain that may work has one. */
static const char *doubt_of(const struct explanation *result)
{
	const char *doubt = NULL;

	for (const struct explain_chain *chain = result->chains; chain < result->chains + result->n_chains; chain++) {
		if (explain_verdict(chain) != LINK_OK)
			continue;
		doubt = NULL;
		for (size_t i = 0; i < chain->n_steps; i++)
			doubt = doubt ?: chain->steps[i].label;
		if (doubt == NULL)
			break;
	}
	return doubt;
}

static void print_pretty(struct cli *cli, const struct explain_question *question, const struct explanation *result)
{
	for (size_t i = 0; (has_entries(result) || result->issued) && i < result->n_chains; i++)
		if (result->n_chains == 1 || !is_healthy_pod(&result->chains[i]))
			print_chain(&result->chains[i], cli->arena);
	for (size_t i = 0; result->n_chains > 1 && i < result->n_chains; i++)
		if (is_healthy_pod(&result->chains[i]))
			printf("%s: ok\n", printable(pod_title(result->chains[i].pod, cli->arena)));
	if (result->issued)
		printf("%s is issued\n", result->spiffe_id);
	print_pods(cli, result->pods);
	fflush(stdout);
	if (doubt_of(result) != NULL)
		terminal_say("Warning: this result is uncertain (%s); see the note above", doubt_of(result));
	if (result->issued && has_entries(result) && question->selectors.n == 0 && result->chains[0].pod == NULL &&
	    leads_to_agent(&result->chains[0]))
		terminal_say("Only workloads with all of the entry's selectors get this SPIFFE ID. To check a "
			     "workload, pass each of its\nselectors with -selector. `" NAME
			     " agent refusals` shows those of refused workloads.");
}

static const struct explain_step *first_unknown(const struct explanation *result)
{
	const struct explain_chain *chain = result->chains;
	const struct explain_step *step;

	while (explain_verdict(chain) != LINK_UNKNOWN)
		chain++;
	for (step = chain->steps; step->link != LINK_UNKNOWN;)
		step++;
	return step;
}

static enum code run_explain(struct cli *cli, const void *options, struct err *err)
{
	struct explain_options o = *(const struct explain_options *)options;
	struct explain_question *question = &o.question;
	const struct explain_chain *last;
	struct explanation result;

	if (o.token_file[0] != '\0' && (question->agent[0] != '\0' || question->selectors.n > 0))
		return err_set(err, CODE_INVALID_ARGUMENT, "-tokenFile cannot be used with -agent or -selector");
	if (o.token_file[0] != '\0')
		TRY(text_file_read_token(input_name(o.token_file), cli->arena, &question->token, err));
	else if (question->spiffe_id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "a SPIFFE ID is required: -spiffeID");
	TRY(BUSY(CLI_WAITING, explain(cli, question, &result, err)));
	if (cli_json(cli))
		print_json(cli, &result);
	else
		print_pretty(cli, question, &result);
	if (result.issued)
		return CODE_OK;
	if (question->token != NULL)
		return err_set(err, CODE_NOT_FOUND, "the token gets no SVID: %s",
			       printable(result.chains->steps[result.chains->n_steps - 1].finding));
	if (result.unknown)
		return err_set(err, CODE_PERMISSION_DENIED, "cannot tell whether %s is issued: %s", result.spiffe_id,
			       printable(first_unknown(&result)->finding));
	if (has_entries(&result) && !cli_json(cli))
		return err_set(err, CODE_NOT_FOUND, "%s is not issued: see the %s marked BROKEN", result.spiffe_id,
			       cli_plural(result.n_chains, "step", "steps"));
	last = &result.chains[result.n_chains - 1];
	return err_set(err, CODE_NOT_FOUND, "%s is not issued: %s", result.spiffe_id,
		       printable(explain_step_text(&last->steps[last->n_steps - 1], cli->arena)));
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
