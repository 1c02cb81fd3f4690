/* SPDX-License-Identifier: Apache-2.0 */
#include "base/clock.h"
#include "base/foreign_text.h"
#include "base/rand.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "cmd/agent_names.h"
#include "cmd/caller_roles.h"
#include "cmd/commands.h"
#include "cmd/input/convert.h"
#include "store/entry_set.h"

#include "agent.pb-c.h"

struct token_options {
	struct cli_flags cli;
	int64_t ttl;
	const char *spiffe_id;
};

void token_note_holders(struct cli *cli, Pb__SPIFFEID *alias)
{
	enum { NOTED_AGENTS = 10 };
	const struct roles *roles;
	struct err ignored = { 0 };
	Pb__NamedAgents *found;

	fflush(stdout);
	if (alias == NULL || caller_roles_fetch(cli, &roles, &ignored) != CODE_OK ||
	    !caller_may(roles, PERMIT_AGENTS_READ) || agents_named(cli, alias->path, &found, &ignored) != CODE_OK)
		return;
	for (size_t i = 0, noted = 0; i < found->n_agents && noted < NOTED_AGENTS; i++) {
		const Pb__NamedAgent *agent = found->agents[i];

		if (agent->banned || agent->valid_until <= clock_wall_s() || strstr(agent->id, JOIN_TOKEN_PATH) == NULL)
			continue;
		if (noted++ == 0)
			terminal_say("Warning: this name is in use, and all agents with it get the same entries.");
		terminal_say("If you are replacing an earlier agent, run `" NAME " agent evict -spiffeID %s`",
			     agent->id);
	}
}

enum code token_create(struct cli *cli, Pb__SPIFFEID *alias, int32_t ttl_s, const Pb__JoinToken **out, struct err *err)
{
	Pb__CreateJoinTokenRequest request = PB__CREATE_JOIN_TOKEN_REQUEST__INIT;
	bool retries = reach_by_tcp(cli->reach);
	const struct roles *roles = NULL;
	char chosen[37] = "";
	enum code rc;

	/* A retry at another server can return only a token that the client has chosen. A role may not choose. */
	rc = retries ? caller_roles_fetch(cli, &roles, err) : CODE_OK;
	if (rc != CODE_OK && rc != CODE_PERMISSION_DENIED)
		return rc;
	if (retries && roles == NULL)
		rand_uuid4(chosen);
	request.token = chosen;
	request.agent_id = alias;
	request.ttl = ttl_s;
	rc = cli_call(cli, RPC(CreateJoinToken, &request, out), err);
	/* CallerRoles omits the roles of an ID in cluster.admin_ids. SPIRE's text means that the caller has none. */
	if (rc == CODE_PERMISSION_DENIED && chosen[0] != '\0' && cli->sent &&
	    foreign_reason(FOREIGN_SPIRE, cli_reason(err)) != REASON_NOT_ALLOWED) {
		request.token = "";
		rc = cli_call(cli, RPC(CreateJoinToken, &request, out), err);
	}
	return rc;
}

static enum code run_generate(struct cli *cli, const void *options, struct err *err)
{
	const struct token_options *o = options;
	const Pb__JoinToken *token;
	Pb__SPIFFEID *alias = NULL;
	struct reach *reach;
	int32_t ttl_s;

	TRY(cli_reach(cli, &reach, err));
	if (o->spiffe_id[0] != '\0')
		TRY(convert_id(o->spiffe_id, cli->arena, &alias, err));
	if (cli_int32(o->ttl, &ttl_s, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid value for TTL");
	TRY(token_create(cli, alias, ttl_s, &token, err));
	if (cli_json(cli))
		return cli_print_json(token, err);
	printf("Token: %s\n", token->value);
	if (terminal_width(stderr) > 0 && !flags_are_spires())
		token_note_holders(cli, alias);
	if (o->spiffe_id[0] == '\0')
		printf("Warning: Missing SPIFFE ID.\n");
	return CODE_OK;
}

static const struct flag generate_flags[] = {
	CLI_CHANGE_FLAGS(struct token_options),
	{ "ttl", FLAG_TYPE_INT, offsetof(struct token_options, ttl), .number = 600, .form = FORM_SECONDS,
	  .help = "How long the join token is valid, in seconds or as a duration",
	  .spire_help = "How long the join token is valid, in seconds" },
	FLAG_ID(struct token_options, spiffe_id, "spiffeID", FORM_ID,
		"Additional SPIFFE ID to assign to the agent that uses the token"),
	FLAG_END,
};

const struct cli_command cmd_token_generate = { { "generate", generate_flags, "[SPIFFE_ID]", .argument = "spiffeID",
						  .lenient = "spiffeID" },
						sizeof(struct token_options),
						run_generate };
