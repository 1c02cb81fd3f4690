/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestors "join_token" and "k8s_psat": a token is shown, and nothing is asked. */
#include "agent/attest/node.h"

#include "base/clock.h"
#include "base/json_writer.h"
#include "base/text_file.h"
#include "config/agent.h"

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
	TRY(enrollment_token_check(attestation->enrollment, config->trust_domain, clock_wall_s(), err));
	return show(attestation, attestation->enrollment->join_token, err);
}

bool node_has_enrollment_token(const struct config_agent *agent)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *token = agent->join_token;
	struct err ignored;

	if (agent->join_token_file != NULL &&
	    (agent->join_token_is_pipe || read_token(agent->join_token_file, arena, &token, &ignored) != CODE_OK))
		return false;
	return token != NULL && token_kind_of(token) != TOKEN_KINDS;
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
