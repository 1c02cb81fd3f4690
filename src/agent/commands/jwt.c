/* SPDX-License-Identifier: Apache-2.0 */
/* `api fetch jwt` and `api validate jwt`. */
#include "agent/commands/ask.h"
#include "agent/commands/commands.h"
#include "agent/commands/svids.h"
#include "cli/print_json.h"
#include "proto/pb.h"
#include "proto/struct_json.h"

#include <string.h>

enum { CLAIMS_MAX = 64 << 10 }; /* pb_parse follows any depth: this bounds it */

struct fetch_options {
	struct cli_flags cli;
	struct strings audience;
	struct svid_choice choice;
	bool raw;
};

static enum code set_audience(void *field, const char *text, struct arena *arena, struct err *err __attribute__((unused)))
{
	struct strings *list = field;

	*list = (struct strings){ arena_alloc(arena, (strlen(text) + 1) * sizeof *list->items), 0 };
	for (char *rest = arena_strdup(arena, text); rest != NULL;)
		list->items[list->n++] = strsep(&rest, ",");
	return CODE_OK;
}

static void print_tokens(const Pb__WorkloadJwtResponse *tokens, const Pb__WorkloadJwtBundles *bundles, struct arena *arena)
{
	for (size_t i = 0; i < tokens->n_svids; i++) {
		const Pb__WorkloadJwt *token = tokens->svids[i];

		printf("token(%s):\n\t%s\n", printable(token->spiffe_id), printable(token->svid));
		if (token->hint[0] != '\0')
			printf("hint(%s):\n\t%s\n", printable(token->spiffe_id), printable(token->hint));
	}
	for (size_t i = 0; i < bundles->n_bundles; i++) {
		const Pb__WorkloadBundle *bundle = bundles->bundles[i];

		printf("bundle(%s):\n\t", printable(bundle->key));
		for (char *rest = arena_printf(arena, "%.*s", (int)bundle->value.len, bundle->value.data); rest != NULL;)
			puts(printable(strsep(&rest, "\n")));
	}
}

static enum code fetch(struct cli *cli, const void *options, struct err *err)
{
	const struct fetch_options *o = options;
	bool is_path = o->choice.spiffe_id[0] == '/' && !flags_are_spires();
	const Pb__Empty nothing = PB__EMPTY__INIT;
	Pb__WorkloadJwtRequest request = PB__WORKLOAD_JWT_REQUEST__INIT;
	Pb__WorkloadJwtResponse *tokens;
	Pb__WorkloadJwtBundles *bundles;
	OWN_BUF json = { 0 };
	enum code rc;

	if (o->audience.n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "audience must be specified");
	if (o->raw && cli_json(cli))
		return err_set(err, CODE_INVALID_ARGUMENT, "use either -raw or -output json");
	rc = ask(cli, RPC(FetchJWTBundles, &nothing, &bundles), err);
	if (rc != CODE_OK)
		return cli->sent ? rc : err_wrap(err, rc, "failed to receive JWT bundles");
	sort_bundles(bundles->bundles, bundles->n_bundles);
	request.audience = o->audience.items;
	request.n_audience = o->audience.n;
	request.spiffe_id = is_path ? "" : o->choice.spiffe_id;
	TRY(ask(cli, RPC(FetchJWTSVID, &request, &tokens), err));
	if (is_path || o->raw || o->choice.hint[0] != '\0') {
		TRY(svid_choose_jwt(&o->choice, tokens, err));
		tokens->n_svids = 1;
	}
	if (o->raw) {
		puts(printable(tokens->svids[0]->svid));
		return CODE_OK;
	}
	if (!cli_json(cli)) {
		print_tokens(tokens, bundles, cli->arena);
		return CODE_OK;
	}
	print_json(&json, &tokens->base);
	print_json(&json, &bundles->base);
	print_document(stdout, J_ARRAY(NULL, J_FROM(&json)));
	return CODE_OK;
}

static const struct flag fetch_flags[] = {
	ASK_FLAGS(struct fetch_options),
	FLAG_VALUE(struct fetch_options, cli.output, "format", cli_set_output, "Deprecated: use -output"),
	FLAG_VALUE(struct fetch_options, audience, "audience", set_audience,
		   "Comma-separated audiences of the JWT-SVIDs (required)"),
	CLI_OURS(struct fetch_options, raw, "raw", FLAG_TYPE_BOOL, NULL, 0,
		 "Print only the token. Fails if several SVIDs match"),
	SVID_HINT_FLAG(struct fetch_options),
	FLAG_ID(struct fetch_options, choice.spiffe_id, "spiffeID", FORM_ID,
		"Fetch only the JWT-SVID of this SPIFFE ID"),
	FLAG_END,
};
const struct cli_command cmd_fetch_jwt = {
	{ "fetch jwt", fetch_flags, .only_reads = true }, sizeof(struct fetch_options), fetch, .bare = true
};

struct validate_options {
	struct cli_flags cli;
	const char *audience, *svid;
};

static enum code print_valid(struct cli *cli, const Pb__WorkloadValidateResponse *reply, struct err *err)
{
	OWN_BUF claims = { 0 };
	void *fields;

	if (reply->claims.len > CLAIMS_MAX)
		return err_set(err, CODE_INTERNAL, "the SVID is valid, but its claims are too long to print: more than %d bytes", CLAIMS_MAX);
	TRY(pb_parse(&pb__plugin_struct__descriptor, pb_span(reply->claims), cli->arena, &fields, err));
	if (!struct_json(&claims, fields))
		return err_set(err, CODE_INTERNAL, "the SVID is valid, but its claims cannot be written as JSON");
	if (cli_json(cli))
		print_object(stdout, J_RAW("claims", buf_text(&claims)), J_STR("spiffe_id", reply->spiffe_id));
	else
		printf("SVID is valid.\nSPIFFE ID : %s\nClaims    : %s\n", printable(reply->spiffe_id), printable(buf_text(&claims)));
	return CODE_OK;
}

static enum code validate(struct cli *cli, const void *options, struct err *err)
{
	const struct validate_options *o = options;
	Pb__WorkloadValidateRequest request = PB__WORKLOAD_VALIDATE_REQUEST__INIT;
	Pb__WorkloadValidateResponse *reply;
	enum code rc;

	if (o->audience[0] == '\0' || o->svid[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "%s must be specified", o->audience[0] == '\0' ? "audience" : "svid");
	request.audience = o->audience;
	request.svid = o->svid;
	rc = ask(cli, RPC(ValidateJWTSVID, &request, &reply), err);
	if (rc == CODE_INVALID_ARGUMENT)
		return err_set(err, rc, "SVID is not valid: %s", cli_reason(err));
	if (rc != CODE_OK)
		return err_wrap(err, rc, "unable to validate JWT SVID");
	return print_valid(cli, reply, err);
}

static const struct flag validate_flags[] = {
	ASK_FLAGS(struct validate_options),
	FLAG_STRING(struct validate_options, audience, "audience", "", "Audience that the token must have (required)"),
	{ .name = "svid", .type = FLAG_TYPE_STRING, .offset = offsetof(struct validate_options, svid),
	  .text = "", .secret = true, .help = "JWT-SVID to validate (required)" },
	FLAG_END,
};
const struct cli_command cmd_validate_jwt = {
	{ "validate jwt", validate_flags, .only_reads = true }, sizeof(struct validate_options), validate, .bare = true
};
