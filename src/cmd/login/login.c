/* SPDX-License-Identifier: Apache-2.0 */
/* `login`: redeems a login token and stores a context. The new keys are on disk, under a hidden name, before the token
 * is redeemed. So the same command finishes a login that was interrupted at any point. */
#include "base/gotime.h"
#include "base/host_name.h"
#include "base/pem_text.h"
#include "base/rand.h"
#include "base/reason.h"
#include "base/string_list.h"
#include "base/token_text.h"
#include "ca/key.h"
#include "cli/login_hello.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "cli/token_argument.h"
#include "cmd/commands.h"
#include "cmd/login/token_format.h"
#include "proto/pb.h"

#include <limits.h>
#include <pwd.h>
#include <string.h>
#include <unistd.h>

enum { CLIENT_NAME_MAX = 80, BRIEF_MS = 5000 };

struct login_options {
	struct cli_flags cli;
	const char *name;
};

struct login {
	struct arena *arena;
	const Pb__LoginToken *token;
	struct login_token_keys keys;
	struct context context;
	Pb__LoginRedeemRequest request;
	const Pb__LoginSummary *summary;
	bool is_finished; /* by an earlier run, so the token's proof key is no longer a secret */
};

/* --- the context --- */

/* A loopback address says nothing, because it can be a tunnel to any cluster. */
static bool shares_an_address(const struct context *context, struct strings addresses)
{
	for (size_t i = 0; i < context->addresses.n; i++)
		for (size_t j = 0; j < addresses.n; j++)
			if (!host_is_loopback(addresses.items[j]) &&
			    host_same_address(context->addresses.items[i], addresses.items[j]))
				return true;
	return false;
}

static bool is_known_at(const struct context *context, struct strings addresses, struct arena *arena)
{
	for (size_t i = 0; i < addresses.n; i++) {
		struct client_options options = { .tcp = addresses.items[i], .connect_timeout_ms = BRIEF_MS };
		const Pb__LoginFacts *facts;
		struct err why = { 0 };
		enum code rc = login_hello(context, NULL, &options, arena, &facts, &why);

		if (rc != CODE_UNAVAILABLE && rc != CODE_DEADLINE_EXCEEDED)
			return rc != CODE_PERMISSION_DENIED;
	}
	return false;
}

/* Staging and production can have the same trust domain, so a default name never replaces another cluster's context. */
static enum code choose_name(const struct login *login, const char *given, const char **out, struct err *err)
{
	const char *domain = login->token->trust_domain;
	struct context known;

	*out = given[0] != '\0' ? given : domain;
	if (!login_is_name(*out) || strcmp(*out, CONTEXT_LOCAL) == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "pass -name with " LOGIN_NAME_RULE ", other than '" CONTEXT_LOCAL "'");
	if (given[0] != '\0' || context_read(domain, login->arena, &known, err) != CODE_OK ||
	    strcmp(known.login_id, login->token->id) == 0 || shares_an_address(&known, login->context.addresses) ||
	    is_known_at(&known, login->context.addresses, login->arena))
		return CODE_OK;
	return err_set(
		err, CODE_ALREADY_EXISTS,
		"the context '%s' exists and may belong to another cluster (%s); pass -name NAME to add a context, or "
		"-name %s to replace that one; the token has not been used",
		domain, strings_join(login->arena, known.addresses.items, known.addresses.n, ", "), domain);
}

static enum code create_keys(struct login *login, struct err *err)
{
	OWN_BUF der = { 0 }, pem = { 0 };
	OWN(EVP_PKEY) key = NULL;

	TRY(key_generate(KEY_EC_P256, &key, err));
	TRY(key_private_der(key, &der, err));
	pem_write(&pem, "PRIVATE KEY", buf_span(&der));
	login->context.key_pem = (struct span){ arena_memdup(login->arena, pem.data, pem.len), pem.len };
	explicit_bzero(der.data, der.len);
	explicit_bzero(pem.data, pem.len);
	rand_bytes(login->context.proof_key, LOGIN_KEY_LEN);
	return CODE_OK;
}

static bool take_keys_of(struct login *login, const char *name)
{
	struct err ignored = { 0 };
	struct context known;

	if (context_read(name, login->arena, &known, &ignored) != CODE_OK ||
	    strcmp(known.login_id, login->token->id) != 0)
		return false;
	login->context.key_pem = known.key_pem;
	memcpy(login->context.proof_key, known.proof_key, LOGIN_KEY_LEN);
	return true;
}

/* Uses the keys of an earlier run with this token, if there was one. */
static enum code prepare_keys(struct login *login, struct err *err)
{
	struct strings names = context_names(login->arena);

	for (size_t i = 0; i < names.n && !login->is_finished; i++)
		login->is_finished = take_keys_of(login, names.items[i]);
	if (login->is_finished)
		return CODE_OK;
	if (!take_keys_of(login, login->context.name))
		TRY(create_keys(login, err));
	return context_write(&login->context, err);
}

/* --- redeeming the token --- */

static const char *client_name(struct arena *arena)
{
	const struct passwd *user = getpwuid(geteuid());
	char host[HOST_NAME_MAX + 1] = "", *name;

	gethostname(host, sizeof host - 1);
	name = arena_printf(arena, "%.*s@%s", CLIENT_NAME_MAX, user != NULL ? user->pw_name : "unknown", host);
	for (char *c = name; *c != '\0'; c++)
		if ((unsigned char)*c <= ' ' || (unsigned char)*c > '~')
			*c = '?';
	return name;
}

static enum code sign_claim(struct login *login, struct err *err)
{
	uint8_t hash[LOGIN_KEY_LEN], *signature = arena_alloc(login->arena, LOGIN_SIGNATURE_LEN);
	Pb__LoginClaim claim = PB__LOGIN_CLAIM__INIT;
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF bytes = { 0 };

	TRY(key_parse_pem(login->context.key_pem, context_path(login->context.name, login->arena), &key, err));
	TRY(login_key_hash(key, hash, err));
	claim.id = login->token->id;
	claim.key_hash = (ProtobufCBinaryData){ sizeof hash, hash };
	claim.proof_key = (ProtobufCBinaryData){ LOGIN_KEY_LEN, login->context.proof_key };
	claim.client = client_name(login->arena);
	pb_encode(&claim, &bytes);
	login->request.claim = (ProtobufCBinaryData){ bytes.len, arena_memdup(login->arena, bytes.data, bytes.len) };
	login->request.signature = (ProtobufCBinaryData){ LOGIN_SIGNATURE_LEN, signature };
	return login_sign_claim(&login->keys, buf_span(&bytes), signature, err);
}

static enum code redeem(struct cli *cli, struct login *login, struct err *err)
{
	struct err ignored = { 0 };
	enum code rc;

	TRY(sign_claim(login, err));
	TRY(reach_for_context(cli->flags, &login->context, login->is_finished ? NULL : login->keys.proof_key,
			      cli->arena, &cli->reach, err));
	rc = cli_call(cli, RPC(LoginRedeem, &login->request, &login->summary), err);
	if (rc == CODE_UNAUTHENTICATED) /* these keys will never be of use */
		context_delete(login->context.name, &ignored);
	if (rc == CODE_UNAVAILABLE || rc == CODE_DEADLINE_EXCEEDED)
		return err_set(
			err, rc,
			"cannot log in at %s: %s\n%sRun the same command again. If this machine reaches the servers at "
			"another address, add -server HOST:PORT",
			strings_join(cli->arena, login->context.addresses.items, login->context.addresses.n, ", "),
			cli_reason(err),
			reason_is_after_dial(err->reason)
				? ""
				: "Check that the servers are running, and that no firewall blocks these ports. ");
	return rc == CODE_OK ? rc : err_set(err, rc, "%s", cli_reason(err));
}

/* The replaced login's key is gone, so it only clutters `login list`. Another cluster does not know its ID. */
static void revoke_replaced(struct cli *cli, const struct context *context, const char *id)
{
	struct cli_flags flags = *cli->flags;
	Pb__LoginRevokeRequest request = PB__LOGIN_REVOKE_REQUEST__INIT;
	struct cli other = { .arena = cli->arena, .flags = &flags };
	struct err ignored = { 0 };
	const Pb__Logins *reply;

	flags.timeout_ns = (int64_t)BRIEF_MS * 1000000;
	request.which = id;
	if (reach_for_context(&flags, context, NULL, cli->arena, &other.reach, &ignored) == CODE_OK)
		cli_call(&other, RPC(LoginRevoke, &request, &reply), &ignored);
	client_close(other.client);
	reach_free(other.reach);
}

static enum code store(struct cli *cli, struct login *login, const char *name, struct err *err)
{
	const char *unfinished = login->context.name;
	struct context replaced;
	bool replaces = context_read(name, cli->arena, &replaced, err) == CODE_OK &&
			strcmp(replaced.login_id, login->token->id) != 0;

	login->context.name = name;
	login->context.login_name = login->summary->name;
	login->context.role = login->summary->role;
	login->context.expires_at = login->summary->expires_at;
	TRY(context_write(&login->context, err));
	TRY(context_set_current(name, err));
	TRY(context_delete(unfinished, err));
	if (!replaces)
		return CODE_OK;
	replaced.addresses = login->context.addresses;
	/* A login with a role can revoke only itself. */
	revoke_replaced(cli, login->context.role[0] == '\0' ? &login->context : &replaced, replaced.login_id);
	return CODE_OK;
}

static void report(struct cli *cli, const struct context *context)
{
	char time[GO_TIME_MAX];

	go_time_rfc3339(context->expires_at, time);
	if (cli_json(cli))
		print_object(stdout, J_STR("context", context->name), J_STR("trust_domain", context->trust_domain),
			     J_STR("id", context->login_id), J_STR("name", context->login_name),
			     J_STR("expires_at", time), J_STR("role", context->role));
	else if (context->role[0] != '\0')
		printf("Logged in to %s as %s with the role '%s' until %s.\nCommands now use the context '%s'.\n",
		       context->trust_domain, printable(context->login_name), printable(context->role), time,
		       context->name);
	else
		printf("Logged in to %s as %s until %s.\nCommands now use the context '%s'. Try `" NAME " status`.\n",
		       context->trust_domain, printable(context->login_name), time, context->name);
	if (access(reach_socket(cli->reach), F_OK) == 0)
		terminal_say("Note: a server runs on this machine. To use its socket again, run `" NAME
			     " context use " CONTEXT_LOCAL "`");
	if (reach_overriding_variable() != NULL)
		terminal_say("Warning: %s is set, and overrides the context; unset it", reach_overriding_variable());
}

static enum code read_addresses(struct login *login, const char *given, struct err *err)
{
	struct context *context = &login->context;

	context->addresses = (struct strings){ login->token->addresses, login->token->n_addresses };
	context->fixed_addresses = login->token->fixed_addresses || given[0] != '\0';
	if (given[0] != '\0')
		TRY(reach_split(given, login->arena, &context->addresses, err));
	for (size_t i = 0; i < context->addresses.n; i++)
		if (!token_is_address(context->addresses.items[i]))
			return err_set(err, CODE_INVALID_ARGUMENT, "-server: expected HOST:PORT, got '%s'",
				       printable(context->addresses.items[i]));
	if (context->addresses.n == 0 || context->addresses.n > CONTEXT_ADDRESSES_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-server: expected 1 to %d addresses",
			       CONTEXT_ADDRESSES_MAX);
	return CODE_OK;
}

static enum code run_login(struct cli *cli, const void *options, struct err *err)
{
	const struct login_options *o = options;
	struct login login = { cli->arena, .request = PB__LOGIN_REDEEM_REQUEST__INIT };
	Pb__LoginToken *token;
	const char *text, *name;

	if (cli->rest.argc == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "a token is required: create one with `" NAME " login token` on a server");
	TRY(token_argument(cli->rest, cli->arena, &text, err));
	TRY(login_token_decode(text, cli->arena, &token, err));
	TRY(login_token_keys(token->secret.data, &login.keys, err));
	login.token = token;
	login.context =
		(struct context){ arena_printf(cli->arena, ".%s", token->id), token->trust_domain, token->id, "" };
	TRY(read_addresses(&login, o->cli.servers, err));
	TRY(choose_name(&login, o->name, &name, err));
	TRY(prepare_keys(&login, err));
	TRY(redeem(cli, &login, err));
	TRY(store(cli, &login, name, err));
	report(cli, &login.context);
	return CODE_OK;
}

static const struct flag login_flags[] = {
	FLAG_STRING(struct login_options, name, "name", "", "Name of the context (default: the trust domain)"),
	FLAG_STRING(struct login_options, cli.servers, "server", "",
		    "Comma-separated HOST:PORT addresses to use instead of those in the token"),
	FLAG_DURATION(struct login_options, cli.timeout_ns, "timeout", CLI_TIMEOUT_NS,
		      "Time limit, including retries on other servers"),
	CLI_OUTPUT_FLAG(struct login_options),
	FLAG_END,
};

const struct cli_command cmd_login = { { "login", login_flags, "TOKEN", .lenient = "name" },
				       sizeof(struct login_options),
				       run_login };
