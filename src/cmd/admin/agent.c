/* SPDX-License-Identifier: Apache-2.0 */
/* agent list, count, show, ban, evict. agent_purge.c has the rest. */
#include "base/clock.h"
#include "base/gotime.h"
#include "base/id.h"
#include "cli/cli.h"
#include "cli/listing.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/admin/print_records.h"
#include "cmd/admin/record_tables.h"
#include "cmd/agent_contacts.h"
#include "cmd/agent_names.h"
#include "cmd/commands.h"
#include "cmd/explain/deletion_warnings.h"
#include "cmd/input/convert.h"
#include "proto/mask.h"

#include "agent.pb-c.h"
#include "base/gotext.h"
#include "store/codec.h"

#include <stdio.h>
#include <string.h>

enum yes_no { EITHER, NO, YES };

struct filter_options {
	struct cli_flags cli;
	struct strings selectors;
	const char *match_selectors, *attestation_type, *expires_before;
	enum yes_no banned, can_reattest;
};

/* For SPIRE, any word but "true" and "false" turns the filter off. */
static enum code set_yes_no(void *field, const char *text, struct arena *arena, struct err *err)
{
	*(enum yes_no *)field = strcmp(text, "true") == 0 ? YES : strcmp(text, "false") == 0 ? NO : EITHER;
	if (*(enum yes_no *)field != EITHER || text[0] == '\0')
		return CODE_OK;
	if (!flags_are_spires())
		return err_set(err, CODE_INVALID_ARGUMENT, "expected true or false, in lowercase");
	fprintf(stderr, "Warning: %s is neither true nor false, so the filter is ignored\n", go_quoted(arena, text));
	return CODE_OK;
}

static enum code filter_by_selectors(const struct filter_options *o, struct arena *arena, Pb__SelectorMatch **out,
				     struct err *err)
{
	Pb__SelectorMatch *by = arena_alloc(arena, sizeof *by);
	int match;

	if (!convert_match(o->match_selectors, &match))
		return err_set(err, CODE_INVALID_ARGUMENT, "unsupported match behavior");
	pb__selector_match__init(by);
	by->match = (Pb__SelectorMatch__MatchBehavior)match;
	by->selectors = arena_alloc(arena, o->selectors.n * sizeof *by->selectors);
	for (size_t i = 0; i < o->selectors.n; i++) {
		const char *text = o->selectors.items[i];

		if (convert_selector(text, arena, &by->selectors[by->n_selectors++], err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "error parsing selector %s",
					go_quoted(arena, text));
	}
	*out = by;
	return CODE_OK;
}

/* The server reads the time again: it gets the text. */
static enum code make_filter(const struct filter_options *o, struct arena *arena, Pb__ListAgentsRequest__Filter *filter,
			     struct err *err)
{
	int64_t unused;

	pb__list_agents_request__filter__init(filter);
	if (o->selectors.n > 0)
		TRY(filter_by_selectors(o, arena, &filter->by_selector_match, err));
	if (o->expires_before[0] != '\0' && go_parse_time(o->expires_before, &unused, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "date is not valid");
	filter->by_expires_before = o->expires_before;
	filter->by_attestation_type = o->attestation_type;
	if (o->can_reattest != EITHER)
		filter->by_can_reattest = convert_bool(o->can_reattest == YES, arena);
	if (o->banned != EITHER)
		filter->by_banned = convert_bool(o->banned == YES, arena);
	return CODE_OK;
}

static enum code run_list(struct cli *cli, const void *options, struct err *err)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListAgentsResponse *all;
	Pb__ListAgentsRequest__Filter filter;
	const char **names = NULL;

	TRY(make_filter(options, cli->arena, &filter, err));
	request.filter = &filter;
	TRY(listing_read(cli, RPC(ListAgents, &request, &all), err));
	if (cli_json(cli))
		return flags_are_spires() ? cli_print_json(all, err)
					  : print_agent_list_json(cli, all->agents, all->n_agents, err);
	if (cli_table(cli))
		return print_agent_table(cli, all->agents, all->n_agents, err);
	if (all->n_agents == 0) {
		printf("No attested agents found\n");
		return CODE_OK;
	}
	if (!flags_are_spires() && all->n_agents <= AGENT_NAMES_MAX &&
	    agent_names_fetch(cli, all->agents, all->n_agents, &names, err) != CODE_OK &&
	    err->code != CODE_PERMISSION_DENIED)
		fprintf(stderr, "Warning: the agents' names are unknown: %s\n", cli_reason(err));
	printf("Found %zu attested %s:\n\n", all->n_agents, cli_plural(all->n_agents, "agent", "agents"));
	for (size_t i = 0; i < all->n_agents; i++)
		print_agent(stdout, all->agents[i], names != NULL ? names[i] : "");
	return CODE_OK;
}

static enum code run_count(struct cli *cli, const void *options, struct err *err)
{
	Pb__CountAgentsRequest request = PB__COUNT_AGENTS_REQUEST__INIT;
	Pb__CountAgentsRequest__Filter filter = PB__COUNT_AGENTS_REQUEST__FILTER__INIT;
	Pb__ListAgentsRequest__Filter same;
	Pb__CountAgentsResponse *reply;

	TRY(make_filter(options, cli->arena, &same, err));
	mask_merge(&filter, &same, (uint32_t)MASK_ALL);
	request.filter = &filter;
	TRY(cli_call(cli, RPC(CountAgents, &request, &reply), err));
	if (cli_json(cli))
		return cli_print_json(reply, err);
	printf("%d attested %s\n", reply->count, reply->count == 1 ? "agent" : "agents");
	return CODE_OK;
}

struct id_options {
	struct cli_flags cli;
	const char *spiffe_id, *named_id;
};

static enum code get_id(const struct id_options *o, struct arena *arena, Pb__SPIFFEID **out, struct err *err)
{
	if (o->named_id[0] != '\0' && o->spiffe_id[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "pass either -name or -spiffeID, not both");
	if (o->named_id[0] != '\0')
		return convert_id(o->named_id, arena, out, err);
	if (o->spiffe_id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "a SPIFFE ID is required%s",
			       flags_are_spires() ? "" : "; pass -spiffeID or -name");
	return convert_id(o->spiffe_id, arena, out, err);
}

/* NULL: the server does not say, or the output must be SPIRE's. */
static const Pb__AgentContacts *fetch_contacts(struct cli *cli, const char *id)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;
	Pb__AgentContacts *contacts;

	if (flags_are_spires())
		return NULL;
	request.id = id;
	return agent_contacts_query(cli, &request, &contacts, &(struct err){ 0 }) == CODE_OK ? contacts : NULL;
}

static void print_return(int64_t until_s)
{
	char time[GO_TIME_MAX];

	printf("Can return until  : %s%s\n", go_time_local(until_s, time),
	       until_s <= clock_wall_s() ? " (this time has passed)" : "");
}

static enum code run_show(struct cli *cli, const void *options, struct err *err)
{
	Pb__GetAgentRequest request = PB__GET_AGENT_REQUEST__INIT;
	const Pb__AgentContacts *contacts;
	const Pb__AgentContact *contact;
	const Pb__AgentFacts *facts;
	OWN_BUF members = { 0 };
	Pb__Agent *agent;
	const char *id;

	TRY(get_id(options, cli->arena, &request.id, err));
	TRY(cli_call(cli, RPC(GetAgent, &request, &agent), err));
	id = spiffe_id_text(request.id, cli->arena);
	contacts = fetch_contacts(cli, id);
	if (cli_json(cli) && !flags_are_spires())
		write_agent_facts(&members, agent, agent_name(cli, agent), contacts);
	if (cli_json(cli))
		return cli_print_json_with(agent, &members, err);
	contact = agent_contacts_find(contacts, id);
	facts = contact != NULL ? contact->facts : NULL;
	if (facts != NULL)
		agent->agent_version = facts->version;
	printf("Found an attested agent given its SPIFFE ID\n\n");
	print_agent(stdout, agent, flags_are_spires() ? "" : agent_name(cli, agent));
	if (contacts != NULL && contacts->return_until_s != 0)
		print_return(contacts->return_until_s);
	for (size_t i = 0; i < agent->n_selectors; i++)
		printf("Selectors         : %s:%s\n", printable(agent->selectors[i]->type),
		       printable(agent->selectors[i]->value));
	for (size_t i = 0; facts != NULL && i < facts->n_attestors; i++)
		printf("Workload attestor : %s\n", printable(facts->attestors[i]));
	if (facts != NULL && facts->refused > 0)
		printf("Refused workloads : %u (see `" NAME " agent refusals`)\n", facts->refused);
	return CODE_OK;
}

static enum code finish(struct cli *cli, const Pb__Empty *reply, const char *done, struct err *err)
{
	if (cli_json(cli))
		return cli_print_json(reply, err);
	printf("%s\n", done);
	return CODE_OK;
}

static enum code run_ban(struct cli *cli, const void *options, struct err *err)
{
	Pb__BanAgentRequest request = PB__BAN_AGENT_REQUEST__INIT;
	Pb__Empty *reply;

	TRY(get_id(options, cli->arena, &request.id, err));
	deletion_warn_agent(cli, spiffe_id_text(request.id, cli->arena));
	TRY(cli_call(cli, RPC(BanAgent, &request, &reply), err));
	return finish(cli, reply, "Agent banned successfully", err);
}

static enum code run_evict(struct cli *cli, const void *options, struct err *err)
{
	Pb__DeleteAgentRequest request = PB__DELETE_AGENT_REQUEST__INIT;
	const char *remaining;
	Pb__Empty *reply;

	TRY(get_id(options, cli->arena, &request.id, err));
	deletion_warn_agent(cli, spiffe_id_text(request.id, cli->arena));
	remaining = deletion_remaining_entries(cli, request.id);
	TRY(cli_call(cli, RPC(DeleteAgent, &request, &reply), err));
	if (remaining != NULL)
		terminal_say("Note: %s", printable(remaining));
	return finish(cli, reply, "Agent evicted successfully", err);
}

#define FILTER_FLAGS                                                                                                   \
	FLAG_STRINGS(struct filter_options, selectors, "selector", "Filter by selector, as type:value (repeatable)"),  \
		FLAG_STRING(struct filter_options, match_selectors, "matchSelectorsOn", "superset",                    \
			    "Match mode for -selector: exact, any, superset or subset"),                               \
		FLAG_STRING(struct filter_options, attestation_type, "attestationType", "",                            \
			    "Filter by attestation type, for example join_token"),                                     \
		FLAG_STRING(struct filter_options, expires_before, "expiresBefore", "",                                \
			    "Filter by SVID expiry before this time (format: 2006-01-02 15:04:05 -0700 -07)"),         \
		FLAG_VALUE(struct filter_options, banned, "banned", set_yes_no,                                        \
			   "Filter by whether the agent is banned: true or false"),                                    \
		FLAG_VALUE(struct filter_options, can_reattest, "canReattest", set_yes_no,                             \
			   "Filter by whether the agent can re-attest: true or false")

static const struct flag list_flags[] = { CLI_TABLE_FLAGS(struct filter_options), FILTER_FLAGS, FLAG_END };
static const struct flag count_flags[] = { CLI_FLAGS(struct filter_options), FILTER_FLAGS, FLAG_END };
#define ID_FLAGS                                                                                                       \
	FLAG_ID(struct id_options, spiffe_id, "spiffeID", FORM_AGENT, "SPIFFE ID of the agent"),                       \
		FLAG_ID(struct id_options, named_id, "name", FORM_AGENT, "The same as -spiffeID", .ours = true,        \
			.only_ours = true)
static const struct flag show_flags[] = { CLI_FLAGS(struct id_options), ID_FLAGS, FLAG_END };
static const struct flag id_flags[] = { CLI_CHANGE_FLAGS(struct id_options), ID_FLAGS, FLAG_END };

const struct cli_command cmd_agent_list = { { "agent list", list_flags, .only_reads = true },
					    sizeof(struct filter_options),
					    run_list };
const struct cli_command cmd_agent_count = { { "agent count", count_flags, .only_reads = true },
					     sizeof(struct filter_options),
					     run_count };
const struct cli_command cmd_agent_show = { { "agent show", show_flags, "[AGENT]", .argument = "spiffeID",
					      .only_reads = true },
					    sizeof(struct id_options),
					    run_show };
const struct cli_command cmd_agent_ban = { { "agent ban", id_flags, "[AGENT]", .argument = "spiffeID" },
					   sizeof(struct id_options),
					   run_ban };
const struct cli_command cmd_agent_evict = { { "agent evict", id_flags, "[AGENT]", .argument = "spiffeID" },
					     sizeof(struct id_options),
					     run_evict };
