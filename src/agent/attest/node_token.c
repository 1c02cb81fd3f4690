/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestors "join_token", "k8s_psat" and "oidc": the agent presents a token, and gets no challenge. */
#include "agent/attest/node.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/json_writer.h"
#include "base/text_file.h"
#include "config/agent.h"
#include "plugin_host/credential_command.h"

#include <string.h>

void node_attestor_set(struct check *c, const struct node_attestor *attestor)
{
	c->out->agent->node_attestor = arena_memdup(c->arena, attestor, sizeof *attestor);
}

static enum code read_token(const char *path, struct arena *arena, const char **out, struct err *err)
{
	if (text_file_read_token(path, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load token from %s", path);
	*out = arena_strndup(arena, *out, strcspn(*out, " \t")); /* a comment may follow the token */
	return CODE_OK;
}

static enum code show(struct attestation *attestation, const char *payload, struct err *err)
{
	struct span challenge;

	return attestation->say(attestation, (struct span){ (const uint8_t *)payload, strlen(payload) }, &challenge, err);
}

static enum code attest_join(const struct node_attestor *attestor, struct attestation *attestation, struct err *err)
{
	const struct config *config = attestor->keys;
	const struct config_agent *agent = config->agent;
	const char *token = agent->join_token;

	if (agent->join_token_file != NULL)
		TRY(read_token(agent->join_token_file, attestation->arena, &token, err));
	if (token == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "join token was not provided: create one with `" NAME
			       " agent token` and pass it with -joinToken");
	TRY(enrollment_token_unwrap(token, attestation->arena, &attestation->enrollment, err));
	if (attestation->enrollment == NULL)
		return show(attestation, token, err);
	TRY(enrollment_token_check(attestation->enrollment, config->trust_domain,
				   attestation->is_repeat ? 0 : clock_wall_s(), err));
	return show(attestation, attestation->enrollment->join_token, err);
}

/* NULL: there is none, or it can be read only once. */
static const char *peek_token(const struct config_agent *agent, struct arena *arena)
{
	const char *token = agent->join_token;
	struct err ignored;

	if (agent->join_token_file != NULL &&
	    (agent->join_token_is_pipe || read_token(agent->join_token_file, arena, &token, &ignored) != CODE_OK))
		return NULL;
	return token;
}

bool node_has_enrollment_token(const struct config_agent *agent)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *token = peek_token(agent, arena);

	return token != NULL && token_kind_of(token) != TOKEN_KINDS;
}

bool node_has_other_token(const struct config_agent *agent, const char *agent_id)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *token = peek_token(agent, arena);
	const struct enrollment_token *enrollment;

	if (token == NULL || enrollment_token_unwrap(token, arena, &enrollment, &(struct err){ 0 }) != CODE_OK)
		return false;
	return strcmp(enrollment != NULL ? enrollment->join_token : token, strrchr(agent_id, '/') + 1) != 0;
}

struct node_attestor node_attestor_of(const struct config *config)
{
	const struct config_agent *agent = config->agent;

	if (agent->node_attestor != NULL && agent->join_token == NULL && agent->join_token_file == NULL)
		return *agent->node_attestor;
	return (struct node_attestor){ .name = "join_token",
				       .keys = config,
				       .attest = attest_join,
				       .reads_files = agent->join_token_file != NULL };
}

static enum code attest_given(const struct node_attestor *attestor, struct attestation *attestation, struct err *err)
{
	return show(attestation, attestor->keys, err);
}

struct node_attestor node_attestor_of_token(const char *join_token)
{
	return (struct node_attestor){ .name = "join_token", .keys = join_token, .attest = attest_given };
}

static enum code check_join(struct check *c __attribute__((unused)), void *data __attribute__((unused)), struct err *err __attribute__((unused)))
{
	return CODE_OK;
}

static const struct option no_options[] = { END };
PLUGIN(node_join_token) = { .type = "NodeAttestor", .name = "join_token", .keys = { .options = no_options }, .check = check_join };

struct psat {
	const char *cluster, *token_path;
};

static const struct option psat_options[] = {
	OPT(STRING, psat, cluster, "cluster", NULL,
	    "Name of the Kubernetes cluster. Must match an entry in `clusters` of the server's k8s_psat NodeAttestor. "
	    "Required"),
	OPT(STRING, psat, token_path, "token_path", "/var/run/secrets/tokens/spire-agent",
	    "Path to the projected service account token. The agent reads the file each time it attests"),
	END,
};

static enum code attest_psat(const struct node_attestor *attestor, struct attestation *attestation, struct err *err)
{
	const struct psat *psat = attestor->keys;
	OWN_BUF payload = { 0 };
	const char *token;

	TRY(read_token(psat->token_path, attestation->arena, &token, err));
	json_write_object(&payload, J_STR("cluster", psat->cluster), J_STR("token", token));
	return show(attestation, buf_text(&payload), err);
}

static enum code check_psat(struct check *c, void *data, struct err *err)
{
	const struct psat *psat = data;

	TRY(plugin_require(psat->cluster, "cluster", err));
	node_attestor_set(c, &(struct node_attestor){ .name = "k8s_psat",
						      .keys = psat,
						      .token_file = psat->token_path,
						      .reads_files = true,
						      .attest = attest_psat });
	return CODE_OK;
}

PLUGIN(node_k8s_psat) = { .type = "NodeAttestor", .name = "k8s_psat", .keys = { .size = sizeof(struct psat), .options = psat_options }, .check = check_psat };

enum { TOKEN_COMMAND_MS = 30 * 1000 };

struct token_source {
	const char *path;
	struct strings command;
};

static const struct option oidc_options[] = {
	OPT(STRING, token_source, path, "token_path", NULL,
	    "Path to a file with the OIDC token. The agent reads the file for each attempt to attest"),
	OPT(STRINGS, token_source, command, "token_command", NULL,
	    "Instead of `token_path`: the absolute path and the arguments of a program that prints the token within 30 "
	    "seconds. The agent runs the program for each attempt, without a shell, and retries if the program fails"),
	END,
};

/* Another kind of credential must not reach the server. For an error page, the server could not name the cause. */
static enum code take_jwt(const char *output, struct arena *arena, const char **out, struct err *err)
{
	*out = token_trim_jwt(output, arena);
	return *out != NULL ? CODE_OK
			    : err_set(err, CODE_UNAVAILABLE, "the command must print one JWT and nothing else");
}

static enum code run_token_command(const char *const *argv, struct arena *arena, const char **out, struct err *err)
{
	OWN_STRUCT(command_output) run = arena_zalloc(arena, sizeof *run);
	int64_t limit_ms = fault_number("agent.token_command_ms", TOKEN_COMMAND_MS);

	if (command_capture(argv[0], argv, process_environment(NULL, 0, arena), limit_ms, run, err) == CODE_OK &&
	    take_jwt(buf_text(&run->output), arena, out, err) == CODE_OK)
		return CODE_OK;
	command_append_errors(run, arena, err);
	return err_wrap(err, CODE_UNAVAILABLE, "cannot get a token from token_command");
}

static enum code attest_oidc(const struct node_attestor *attestor, struct attestation *attestation, struct err *err)
{
	const char *token = "";

	if (attestor->command != NULL)
		TRY(run_token_command(attestor->command, attestation->arena, &token, err));
	else
		TRY(read_token(attestor->token_file, attestation->arena, &token, err));
	return show(attestation, token, err);
}

static enum code check_oidc(struct check *c, void *data, struct err *err)
{
	const struct token_source *source = data;
	const char **argv = NULL;

	if ((source->path != NULL) == (source->command.n > 0))
		return WRONG(err, "set exactly one of token_path and token_command");
	if (source->command.n > 0) {
		argv = arena_zalloc(c->arena, (source->command.n + 1) * sizeof *argv);
		memcpy(argv, source->command.items, source->command.n * sizeof *argv);
		if (argv[0][0] != '/')
			return WRONG(err, "token_command must begin with an absolute path, as in "
					  "[\"/usr/bin/curl\", \"-sSf\", \"URL\"]");
	}
	node_attestor_set(c, &(struct node_attestor){ .name = "oidc",
						      .token_file = source->path,
						      .command = argv,
						      .reads_files = argv == NULL,
						      .attest = attest_oidc });
	return CODE_OK;
}

PLUGIN(node_oidc) = {
	.type = "NodeAttestor",
	.name = "oidc",
	.keys = { .size = sizeof(struct token_source), .options = oidc_options },
	.check = check_oidc,
};
