/* SPDX-License-Identifier: Apache-2.0 */
/* The steps of the agent's preflight. Add a step for each new setting that names a file, an address or a program. */
#include "agent/checks.h"

#include "agent/attest/node.h"
#include "agent/attest/workload.h"
#include "agent/sync/agent.h"
#include "base/clock.h"
#include "base/file_access.h"
#include "base/text_file.h"
#include "ca/chain.h"
#include "ca/crypto.h"
#include "ca/keyfile.h"
#include "config/agent.h"
#include "net/listener.h"
#include "net/tls_policy.h"
#include "plugin_host/external.h"
#include "preflight/certificates.h"
#include "preflight/paths.h"
#include "preflight/plugin_version.h"
#include "preflight/ports.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define CANNOT_ATTEST "The agent cannot attest with its current credentials"

static enum code check_socket_length(struct preflight *preflight, struct err *err)
{
	return listener_unix_check(preflight->config->socket_path, err);
}

static enum code check_sockets(struct preflight *preflight, struct err *err)
{
	TRY(preflight_socket(preflight, "socket_path", preflight->config->socket_path, err));
	return preflight_socket(preflight, "admin_socket_path", preflight->config->agent->admin_socket_path, err);
}

static enum code check_data_dir(struct preflight *preflight, struct err *err)
{
	TRY(preflight_directory(preflight, "data_dir", preflight->config->data_dir, err));
	return agent_check_data(preflight->config, err);
}

static enum code check_keys(struct preflight *preflight, struct err *err)
{
	const char *path = preflight->config->agent->keys_path;
	struct key_table keys;

	if (path == NULL || preflight_is_hidden(preflight, path))
		return CODE_OK;
	TRY(preflight_parent(preflight, "the KeyManager's directory", path, err));
	TRY(key_file_read(path, &keys, err));
	key_table_done(&keys);
	return CODE_OK;
}

/* The metrics endpoint is the agent's only TLS listener. */
static enum code check_tls_config(struct preflight *preflight, struct err *err)
{
	return preflight->config->metrics_tls.enabled ? tls_policy_check(preflight->config, err) : CODE_OK;
}

/* --- plugins --- */

static bool is_external(const struct config *config, const char *type, const char *name)
{
	for (size_t i = 0; i < config->n_plugins; i++)
		if (strcmp(config->plugins[i].type, type) == 0 && strcmp(config->plugins[i].name, name) == 0)
			return config->plugins[i].cmd != NULL;
	return false;
}

static enum code check_external_plugins(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;

	for (size_t i = 0; i < config->n_plugins; i++)
		if (config->plugins[i].enabled && config->plugins[i].cmd != NULL)
			TRY(preflight_excuse(preflight, external_validate(config, &config->plugins[i], err), err));
	return CODE_OK;
}

static enum code check_node_attestor(struct preflight *preflight, struct err *err)
{
	struct node_attestor attestor = node_attestor_of(preflight->config);
	enum code rc;

	if (attestor.open == NULL || is_external(preflight->config, "NodeAttestor", attestor.name))
		return CODE_OK;
	rc = attestor.open(preflight->config, &attestor, err);
	if (rc == CODE_OK && attestor.close != NULL && attestor.self != NULL)
		attestor.close(&attestor);
	if (!attestor.reads_files)
		return rc;
	if (preflight_excuse(preflight, rc, err) != CODE_OK) /* the agent starts, and waits for the files */
		preflight_warn(preflight, PREFLIGHT_ATTESTATION, CANNOT_ATTEST, "plugin", attestor.name, err->text);
	return CODE_OK;
}

static enum code check_workload_attestors(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;

	for (const struct workload_attestor *at = config->agent->workload_attestors; at != NULL; at = at->next) {
		struct workload_attestor attestor = *at;
		enum code rc;

		if (attestor.open == NULL || is_external(config, "WorkloadAttestor", attestor.name))
			continue;
		rc = attestor.open(config, &attestor, err);
		if (rc == CODE_OK && attestor.close != NULL && attestor.self != NULL)
			attestor.close(&attestor);
		TRY(preflight_excuse(preflight, rc, err));
	}
	return CODE_OK;
}

/* --- files that the agent needs only to attest, so that an agent with an SVID starts without them --- */

static enum code check_certificate(const char *path, struct err *err)
{
	OWN_CERTS certs = { 0 };

	if (certs_load(path, &certs, err) != CODE_OK) /* opening the attestor reports this */
		return CODE_OK;
	if (cert_time(X509_get0_notAfter(certs.list[0])) > clock_wall_s())
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION, "the certificate in %s has expired; renew it", path);
}

static enum code check_credentials(struct preflight *preflight, struct err *err __attribute__((unused)))
{
	const struct node_attestor attestor = node_attestor_of(preflight->config);
	OWN_STRUCT(arena) arena = arena_new();
	struct err why = { 0 };
	enum code rc = CODE_OK;
	const char *token;

	if (attestor.token_file != NULL)
		rc = text_file_read_token(attestor.token_file, arena, &token, &why);
	else if (attestor.certificate_file != NULL)
		rc = check_certificate(attestor.certificate_file, &why);
	else if (attestor.command != NULL && access(attestor.command[0], X_OK) != 0)
		rc = err_errno(&why, CODE_UNAVAILABLE, errno, "token_command: run", attestor.command[0]);
	if (preflight_excuse(preflight, rc, &why) != CODE_OK)
		preflight_warn(preflight, PREFLIGHT_ATTESTATION, CANNOT_ATTEST, "plugin", attestor.name, why.text);
	return CODE_OK;
}

static enum code check_trust_bundle(struct preflight *preflight, struct err *err __attribute__((unused)))
{
	struct err why = { 0 };

	if (preflight_excuse(preflight, agent_check_trust_bundle(preflight->config, &why), &why) != CODE_OK)
		preflight_warn(preflight, PREFLIGHT_ATTESTATION,
			       "Cannot load trust_bundle_path; the agent needs it unless it has already attested", NULL,
			       NULL, why.text);
	else if (why.code == CODE_OK && preflight->mode == PREFLIGHT_VALIDATE &&
		 agent_check_trust_bundle_age(preflight->config, &why) != CODE_OK)
		preflight_warn(preflight, PREFLIGHT_MINOR,
			       "The agent could not attest again without its data; write the output of `" NAME
			       " bundle show` to trust_bundle_path",
			       NULL, NULL, why.text);
	return CODE_OK;
}

enum code agent_checks_run(struct preflight *preflight, struct err *err)
{
	static const struct preflight_step steps[] = {
		{ check_socket_length },
		{ preflight_socket_owners },
		{ check_tls_config },
		{ preflight_metrics_files },
		{ preflight_plugin_versions, .predicts = true },
		{ check_external_plugins, .predicts = true },
		{ preflight_log_rotation, .predicts = true },
		{ check_data_dir, .predicts = true },
		{ check_keys, .predicts = true },
		{ check_sockets, .predicts = true },
		{ preflight_ports, .predicts = true },
		{ check_node_attestor, .predicts = true },
		{ check_workload_attestors, .predicts = true },
		{ check_trust_bundle, .predicts = true },
		{ check_credentials },
		{ 0 },
	};

	preflight_permissions(preflight, preflight->config->agent->keys_path);
	file_access_warn(preflight->config->agent->keys_path, FILE_SECRET);
	file_access_warn(preflight->config->agent->join_token_file, FILE_SECRET);
	return preflight_run(preflight, steps, err);
}

enum code agent_checks_run_basic(struct preflight *preflight, struct err *err)
{
	TRY(check_external_plugins(preflight, err));
	return check_socket_length(preflight, err);
}

enum code agent_checks_run_files(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;

	for (const struct config_plugin *at = config->plugins; at < config->plugins + config->n_plugins; at++)
		if (at->enabled && at->cmd != NULL && strchr(at->cmd, '/') != NULL && access(at->cmd, X_OK) != 0)
			return err_errno(err, CODE_INVALID_ARGUMENT, errno, "run plugin", at->cmd);
	TRY(check_socket_length(preflight, err));
	TRY(preflight_socket_owners(preflight, err));
	TRY(check_tls_config(preflight, err));
	TRY(check_node_attestor(preflight, err));
	return agent_check_data(config, err);
}
