/* SPDX-License-Identifier: Apache-2.0 */
/* `agent token` creates an ordinary join token, and wraps it in an enrollment token (config/enrollment_token.h). The
 * join token is created last, so that a mistake leaves nothing behind on the server. */
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/host_name.h"
#include "base/id.h"
#include "base/string_list.h"
#include "bundle.pb-c.h"
#include "ca/x509.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "cmd/input/convert.h"
#include "cmd/token_addresses.h"
#include "config/enrollment_token.h"
#include "proto/pb.h"

#include <stdio.h>

enum { DEFAULT_TTL_S = 600, WEEK_S = 7 * 24 * 3600 };

struct options {
	struct cli_flags cli;
	const char *name, *spiffe_id, *address;
	int64_t ttl_ns;
};

/* Until when the pinned CAs can verify a server. */
struct horizon {
	int64_t replaced_s, expires_s;
};

static enum code check_flags(const struct options *o, struct arena *arena, struct err *err)
{
	if (o->ttl_ns < GO_SECOND)
		return err_set(err, CODE_INVALID_ARGUMENT, "-ttl must be at least 1s");
	if (o->name[0] != '\0' && o->spiffe_id[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "pass either -name or -spiffeID, not both");
	if (o->name[0] != '\0' && id_check_segment(o->name, err) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-name %s: use only letters, digits, dots, dashes and underscores, or pass a whole "
			       "SPIFFE ID with -spiffeID",
			       go_quoted(arena, o->name));
	return CODE_OK;
}

static enum code choose_alias(const struct options *o, struct arena *arena, struct enrollment_token *token,
			      struct err *err)
{
	struct spiffe_id id;

	token->alias_path = o->name[0] != '\0' ? arena_printf(arena, "/host/%s", o->name) : "";
	if (o->spiffe_id[0] == '\0')
		return CODE_OK;
	if (id_parse(o->spiffe_id, arena, &id, err) != CODE_OK ||
	    id_check_workload(&id, token->trust_domain, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid -spiffeID %s", go_quoted(arena, o->spiffe_id));
	token->alias_path = id.path;
	return CODE_OK;
}

/* A node activates its next CA when a sixth of the lifetime is left, but at most a week (authority/slots.h). */
static void extend(struct horizon *horizon, const struct x509_facts *root)
{
	int64_t margin_s = (root->not_after_s - root->not_before_s) / 6;

	if (root->not_after_s > horizon->expires_s)
		*horizon = (struct horizon){ root->not_after_s - (margin_s < WEEK_S ? margin_s : WEEK_S),
					     root->not_after_s };
}

static enum code pin_roots(struct cli *cli, struct enrollment_token *token, struct horizon *horizon, struct err *err)
{
	const Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	struct enrollment_pin *pins = arena_alloc(cli->arena, ENROLLMENT_PINS_MAX * sizeof *pins);
	const Pb__Bundle *bundle;

	TRY(cli_call(cli, RPC(GetBundle, &request, &bundle), err));
	token->pins = pins;
	/* The newest roots come last. They are the ones to keep if there are too many. */
	for (size_t i = bundle->n_x509_authorities; i-- > 0 && token->n_pins < ENROLLMENT_PINS_MAX;) {
		struct span der = pb_span(bundle->x509_authorities[i]->asn1);
		struct x509_facts root;

		if (bundle->x509_authorities[i]->tainted || x509_read(der, cli->arena, &root, NULL) != CODE_OK ||
		    root.not_after_s <= clock_wall_s())
			continue;
		pins[token->n_pins++] = enrollment_pin_of(der);
		extend(horizon, &root);
	}
	if (token->n_pins == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the trust bundle has no valid root CA; check this machine's clock, and run `" NAME
			       " status`");
	return CODE_OK;
}

/* The default lifetime gives way to short-lived CAs. A longer one was asked for, so it must not shrink unnoticed. */
static enum code choose_ttl(const struct options *o, const struct horizon *horizon, int32_t *out, struct err *err)
{
	int64_t now_s = clock_wall_s(), left_s = horizon->expires_s > now_s ? horizon->expires_s - now_s : 1;
	OWN_STRUCT(arena) arena = arena_new();
	char when[GO_TIME_MAX];
	int32_t ttl_s;

	if (cli_ttl_seconds(o->ttl_ns, &ttl_s, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid -ttl");
	if (ttl_s > left_s && ttl_s > DEFAULT_TTL_S)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-ttl is too long: the token pins the current root CAs, and the last of them expires in "
			       "%s; use a shorter -ttl, or an upstream CA with a long-lived root",
			       duration_rounded(left_s, arena));
	*out = ttl_s > left_s ? (int32_t)left_s : ttl_s;
	if (now_s + *out > horizon->replaced_s)
		terminal_say("Warning: the token may stop working before it expires, because the servers can replace "
			     "the CAs that it pins from %s on",
			     go_time_rfc3339(horizon->replaced_s, when));
	return CODE_OK;
}

static void print_token(struct cli *cli, const struct enrollment_token *token, const char *text)
{
	const char *agent_id = arena_printf(cli->arena, "spiffe://%s/spire/agent/join_token/%s", token->trust_domain,
					    token->join_token);
	const char *alias = arena_printf(cli->arena, "spiffe://%s%s", token->trust_domain, token->alias_path);
	const char *parent_id = token->alias_path[0] != '\0' ? alias : agent_id;
	char when[GO_TIME_MAX];

	if (cli_json(cli)) {
		print_object(stdout, J_STR("token", text), J_NUM("expires_at", token->expires_at),
			     J_STR("parent_id", parent_id), J_STR("agent_id", agent_id),
			     J_STRINGS("addresses", token->addresses, token->n_addresses));
		return;
	}
	printf("Token: %s\n\n", text);
	printf("The token works once, until %s. On the agent's machine, run as root:\n\n",
	       go_time_rfc3339(token->expires_at, when));
	printf("    " NAME "-agent enroll %s\n\n", text);
	printf("The agent will connect to %s\n", strings_join(cli->arena, token->addresses, token->n_addresses, ", "));
	printf("Create the agent's entries with -parentID %s\n", parent_id == alias ? token->alias_path : agent_id);
	if (parent_id == agent_id)
		terminal_say(
			"Warning: this parent ID changes with each new token; -name gives the agent a lasting one");
}

static void warn_of_loopback(const struct enrollment_token *token)
{
	for (size_t i = 0; i < token->n_addresses; i++)
		if (!host_is_loopback(token->addresses[i]))
			return;
	terminal_say("Note: the token has only loopback addresses, so the agent must run on a server's machine");
}

static enum code run(struct cli *cli, const void *options, struct err *err)
{
	const struct options *o = options;
	struct enrollment_token token = { .expires_at = clock_wall_s() };
	struct token_addresses addresses;
	struct horizon horizon = { 0 };
	const Pb__JoinToken *created;
	Pb__SPIFFEID *alias = NULL;
	const char *text;
	int32_t ttl_s = 0;

	TRY(check_flags(o, cli->arena, err));
	TRY(token_addresses(cli, TOKEN_AGENT, o->address, &addresses, err));
	token.join_token = "00000000-0000-4000-8000-000000000000"; /* for the trial encoding */
	token.trust_domain = addresses.trust_domain;
	token.addresses = addresses.items;
	token.n_addresses = addresses.n;
	token.follow = o->address[0] != '\0' ? FOLLOW_NEVER : FOLLOW_ALWAYS;
	TRY(choose_alias(o, cli->arena, &token, err));
	TRY(pin_roots(cli, &token, &horizon, err));
	TRY(enrollment_token_encode(&token, cli->arena, &text, err));
	TRY(choose_ttl(o, &horizon, &ttl_s, err));
	if (token.alias_path[0] != '\0')
		TRY(convert_id(arena_printf(cli->arena, "spiffe://%s%s", token.trust_domain, token.alias_path),
			       cli->arena, &alias, err));
	TRY(token_create(cli, alias, ttl_s, &created, err));
	token.join_token = created->value;
	token.expires_at = created->expires_at;
	TRY(enrollment_token_encode(&token, cli->arena, &text, err));
	print_token(cli, &token, text);
	if (o->address[0] == '\0' && !cli_json(cli))
		warn_of_loopback(&token);
	token_note_holders(cli, alias);
	return CODE_OK;
}

static const struct flag flags[] = {
	CLI_CHANGE_FLAGS(struct options),
	FLAG_STRING(struct options, name, "name", "",
		    "Name of the agent's machine. The agent gets the alias spiffe://TRUST_DOMAIN/host/NAME, which "
		    "entries use as their parent ID"),
	FLAG_ID(struct options, spiffe_id, "spiffeID", FORM_ID, "Alias of the agent as a SPIFFE ID; replaces -name"),
	FLAG_DURATION(struct options, ttl_ns, "ttl", DEFAULT_TTL_S *GO_SECOND, "How long the token is valid"),
	TOKEN_ADDRESS_FLAG(struct options, address),
	FLAG_END,
};

const struct cli_command cmd_agent_token = { { "agent token", flags, "[NAME]", .argument = "name",
					       .lenient = "name spiffeID address" },
					     sizeof(struct options),
					     run };
