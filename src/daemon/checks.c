/* SPDX-License-Identifier: Apache-2.0 */
/* The steps of the server's preflight. Add a step for each new setting that names a file, an address or a program. */
#include "daemon/checks.h"

#include "api/attest/attest.h"
#include "api/attest/oidc.h"
#include "authority/compose.h"
#include "authority/upstream.h"
#include "base/reason.h"
#include "ca/chain.h"
#include "ca/key_manager.h"
#include "config/backup.h"
#include "config/istio.h"
#include "config/kubernetes.h"
#include "config/plugin_advice.h"
#include "config/pod_certificates.h"
#include "config/registrar.h"
#include "config/settings.h"
#include "daemon/backup_checks.h"
#include "daemon/initial_entries.h"
#include "federation/poll.h"
#include "kube_bootstrap/pod.h"
#include "net/tls.h"
#include "net/tls_policy.h"
#include "plugin_host/external.h"
#include "preflight/certificates.h"
#include "preflight/paths.h"
#include "preflight/plugin_version.h"
#include "preflight/ports.h"
#include "preflight/service_environment.h"
#include "publish/aws.h"
#include "publish/publish.h"
#include "raft/consensus/conf.h"
#include "raft/node.h"
#include "raft/state_files.h"
#include "store/store.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* --- data and keys --- */

static enum code check_marks(const struct config *config, struct arena *arena, struct err *err)
{
	struct err why = { 0 };

	if (access(arena_printf(arena, "%s/node", config->data_dir), X_OK) != 0 ||
	    node_check(config->data_dir, &why) == CODE_OK)
		return CODE_OK;
	if (why.reason == REASON_RETIRED && config->cluster.kubernetes != NULL)
		return CODE_OK; /* a pod discards such data and joins again */
	return err_set(err, why.code, "%s", why.text);
}

static enum code check_state(const struct config *config, struct arena *arena, struct err *err)
{
	const char *state = generations_peek(config->data_dir, arena);
	struct store_position at;
	struct conf conf;

	if (state == NULL)
		return CODE_OK;
	TRY(store_look(state, config->trust_domain, arena, &at, err));
	if (config->cluster.enabled || at.conf.len == 0 ||
	    conf_decode(at.conf.data, at.conf.len, &conf, NULL) != CODE_OK || conf.n <= 1)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "the data directory belongs to a cluster of %u members, but the configuration has no cluster {} "
		       "block; add the block again",
		       conf.n);
}

static enum code check_data_dir(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;

	if (preflight_is_migration(preflight)) /* the import examines the contents itself */
		return preflight_own_directory(preflight, "data_dir", config->data_dir, err);
	TRY(preflight_directory(preflight, "data_dir", config->data_dir, err));
	TRY(check_marks(config, preflight->arena, err));
	return check_state(config, preflight->arena, err);
}

static enum code check_single_pod(struct preflight *preflight, struct err *err)
{
	if (preflight->config->cluster.enabled || preflight_is_migration(preflight))
		return CODE_OK;
	return pod_check_single(preflight->config->data_dir, err);
}

static enum code check_keys(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;
	const struct key_manager_plugin *plugin = config->key_manager;
	struct stat st;
	char node[37];

	node_peek(config->data_dir, node);
	if (plugin->look != NULL)
		TRY(plugin->look(config, plugin->keys, node, err));
	if (plugin->file == NULL)
		return CODE_OK;
	if (stat(plugin->file, &st) != 0)
		return preflight_parent(preflight, "keys_path", plugin->file, err);
	if (!preflight_is_migration(preflight))
		return CODE_OK;
	/* The import makes SPIRE's file this server's own, and keeps a copy next to it. */
	if ((st.st_mode & S_IWOTH) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" contains private CA keys and is world-writable; run chmod 600 on the file",
			       plugin->file);
	return preflight_parent(preflight, "keys_path", plugin->file, err);
}

/* --- listeners --- */

static enum code check_socket(struct preflight *preflight, struct err *err)
{
	return preflight_socket(preflight, "socket_path", preflight->config->socket_path, err);
}

static enum code check_key_exchange(struct preflight *preflight, struct err *err)
{
	struct err why = { 0 };

	if (!preflight->config->require_pq_kem || tls_check_pq(&why) == CODE_OK)
		return tls_policy_check(preflight->config, err);
	return err_set(err, why.code, "server.experimental.require_pq_kem = true: %s", why.text);
}

static enum code check_endpoint(struct preflight *preflight, struct err *err)
{
	const struct config_bundle_endpoint *endpoint = &preflight->config->bundle_endpoint;

	if (!endpoint->ports[ENDPOINT_HTTPS_WEB].is_served || endpoint->acme)
		return CODE_OK;
	return preflight_feature(preflight, ENDPOINT_KEY,
				 preflight_key_pair(preflight, "bundle endpoint", endpoint->cert_file_path,
						    endpoint->key_file_path, err),
				 err);
}

static enum code check_metrics_files(struct preflight *preflight, struct err *err)
{
	return preflight_feature(preflight, "telemetry", preflight_metrics_files(preflight, err), err);
}

static enum code check_bootstrap_bundles(struct preflight *preflight, struct err *err __attribute__((unused)))
{
	for (size_t i = 0; i < preflight->config->n_federates_with; i++) {
		const struct config_federates_with *with = &preflight->config->federates_with[i];
		struct err why = { 0 };
		Pb__Bundle *bundle;

		if (with->bootstrap_bundle_path != NULL &&
		    !preflight_is_hidden(preflight, with->bootstrap_bundle_path) &&
		    poll_read_bootstrap(with, preflight->arena, &bundle, &why) != CODE_OK)
			preflight_warn(
				preflight, PREFLIGHT_MINOR,
				"Cannot load a bootstrap bundle, which the server needs until a bundle is stored",
				"trust_domain", with->trust_domain, why.text);
	}
	return CODE_OK;
}

/* --- Kubernetes: a kubeconfig is read for each use, so the server starts without a usable one --- */

static void check_cluster(struct preflight *preflight, const char *msg, const char *name, const char *kubeconfig)
{
	const char *problem = kubeconfig_problem(preflight, kubeconfig);

	if (problem != NULL)
		preflight_warn(preflight, PREFLIGHT_OUTAGE, msg, "cluster", name, problem);
}

static bool has_psat(const struct config *config)
{
	for (const struct attestor *attestor = config->attestors; attestor != NULL; attestor = attestor->next)
		if (strcmp(attestor->type, "k8s_psat") == 0)
			return true;
	return false;
}

static enum code check_kubernetes(struct preflight *preflight, struct err *err __attribute__((unused)))
{
	const struct config *config = preflight->config;
	const struct config_registrar *registrar = config->registrar;
	const struct config_istio_cluster *istio = config->istio == NULL ? NULL : config->istio->clusters.items;
	const struct config_pod_certificates *signer = config->pod_certificates;
	const struct config_certificate_cluster *served = signer == NULL ? NULL : signer->clusters.items;

	for (size_t i = 0; istio != NULL && i < config->istio->clusters.n; i++)
		check_cluster(preflight,
			      "Cannot load the kubeconfig of a Kubernetes cluster; its Istio proxies cannot get "
			      "certificates",
			      istio[i].name, istio[i].kube_config_file);
	for (size_t i = 0; served != NULL && i < signer->clusters.n; i++)
		check_cluster(preflight,
			      "Cannot load the kubeconfig of a Kubernetes cluster; it gets no Pod Certificates",
			      served[i].name, served[i].kube_config_file);
	for (size_t i = 0; registrar != NULL && i < registrar->n_clusters; i++)
		check_cluster(preflight, "Registrar cannot load the kubeconfig of a Kubernetes cluster",
			      registrar->clusters[i].name, registrar->clusters[i].kube_config_file);
	if (registrar != NULL && !has_psat(config))
		preflight_warn(preflight, PREFLIGHT_MINOR,
			       "Registrar creates entries for k8s_psat agents, but that attestor is not enabled; no "
			       "agent will receive the entries",
			       "remedy", "configure NodeAttestor \"k8s_psat\"", NULL);
	if (config->cluster.kubernetes != NULL)
		check_cluster(preflight,
			      "Cannot load the kubeconfig for cluster { kubernetes {} }; a pod without data cannot "
			      "join the cluster",
			      NULL, config->cluster.kubernetes->kube_config_file);
	return CODE_OK;
}

/* --- plugins --- */

static bool has_hidden_file(struct preflight *preflight, const struct strings *files)
{
	bool hidden = false;

	for (size_t i = 0; i < files->n; i++)
		hidden |= preflight_is_hidden(preflight, files->items[i]);
	return hidden;
}

static enum code check_attestor(struct preflight *preflight, struct attestor *attestor, struct err *err)
{
	enum code rc;

	if (preflight->mode == PREFLIGHT_RUN)
		return attest_open(preflight->config, attestor, err);
	if (attestor->external)
		return external_validate(preflight->config, attestor->keys, err);
	if (has_hidden_file(preflight, &attestor->files))
		return CODE_OK;
	rc = attest_open(preflight->config, attestor, err);
	attest_close(attestor);
	return rc;
}

static enum code check_attestors(struct preflight *preflight, struct err *err)
{
	for (struct attestor *attestor = preflight->config->attestors; attestor != NULL; attestor = attestor->next) {
		enum code rc = check_attestor(preflight, attestor, err);

		if (rc != CODE_OK && !attestor->external && err->reason != REASON_FILE_ACCESS)
			return rc; /* a mistake in the configuration itself */
		TRY(preflight_feature(preflight,
				      setting_labelled("plugins.NodeAttestor", attestor->type, preflight->arena), rc,
				      err));
	}
	return CODE_OK;
}

/* The configuration loader logs these plugins, but an import shows no log. */
static void warn_of_missing_publishers(struct preflight *preflight)
{
	for (size_t i = 0; i < preflight->config->n_plugins; i++) {
		const struct config_plugin *plugin = &preflight->config->plugins[i];

		if (plugin->enabled && !config_has_plugin(plugin) &&
		    (strcmp(plugin->type, "Notifier") == 0 || strcmp(plugin->type, "BundlePublisher") == 0))
			preflight_warn(preflight, PREFLIGHT_OUTAGE, "The published bundle would not be updated",
				       plugin->type, plugin->name,
				       plugin_advice_for(plugin->type, plugin->name, preflight->arena));
	}
}

static enum code check_publisher_program(struct preflight *preflight, const struct publish_place *place,
					 struct err *err)
{
	const char *key = arena_printf(preflight->arena, "plugins.%s.%s", place->program->type, place->plugin);
	enum code rc = preflight->mode == PREFLIGHT_RUN
			       ? external_open_optional(preflight->config, place->program, place->running, err)
			       : external_validate(preflight->config, place->program, err);

	if (preflight->mode == PREFLIGHT_RUN && *place->running == NULL)
		return rc; /* no plugin can run */
	return preflight_feature(preflight, key, rc, err);
}

static enum code check_publishers(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;

	for (const struct publish_place *place = config->places; place != NULL; place = place->next) {
		struct err why = { 0 };

		if (place->look != NULL && preflight_excuse(preflight, place->look(place->at, &why), &why) != CODE_OK)
			preflight_warn(preflight, PREFLIGHT_OUTAGE,
				       "This node will be unable to publish the bundle if it becomes the leader",
				       "BundlePublisher", place->plugin, why.text);
		if (place->program != NULL)
			TRY(check_publisher_program(preflight, place, err));
	}
	if (preflight_is_migration(preflight))
		warn_of_missing_publishers(preflight);
	return CODE_OK;
}

static enum code check_aws_variables(struct preflight *preflight, struct err *err __attribute__((unused)))
{
	const struct config *config = preflight->config;
	const char *ignored = aws_ignored_variables(preflight->arena);
	bool uses_aws = false;

	for (const struct publish_place *place = config->places; place != NULL; place = place->next)
		uses_aws |= place->uses_aws;
	for (size_t i = 0; i < config->n_backups; i++)
		uses_aws |= config->backups[i].directory == NULL;
	if (uses_aws && ignored != NULL)
		preflight_warn(preflight, PREFLIGHT_MINOR,
			       "The built-in publishers and backups ignore some AWS environment variables", NULL, NULL,
			       ignored);
	return CODE_OK;
}

static enum code check_composers(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;

	return preflight->mode == PREFLIGHT_RUN ? composers_open(config, err) : composers_validate(config, err);
}

static enum code check_upstream(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;
	const struct upstream *upstream = config->upstream;
	enum code rc;

	if (upstream == NULL)
		return CODE_OK;
	if (preflight->mode == PREFLIGHT_RUN) {
		rc = upstream_open(config, err);
		/* A first start needs a CA. Later, the upstream CA is needed only for the next rotation. */
		if (upstream->self == NULL || generations_peek(config->data_dir, preflight->arena) == NULL)
			return rc;
		return preflight_feature(preflight, "plugins.UpstreamAuthority", rc, err);
	}
	if (upstream->external)
		return external_validate(config, upstream->keys, err);
	if (has_hidden_file(preflight, &upstream->files))
		return CODE_OK;
	rc = upstream_open(config, err);
	upstream_close(config);
	return rc;
}

static enum code check_issuers_of(struct preflight *preflight, const struct blocks *issuers, struct err *err)
{
	OWN_STRUCT(oidc) oidc = oidc_new(issuers, "");

	for (size_t i = 0; issuers != NULL && i < issuers->n; i++) {
		const struct config_issuer *issuer = (const struct config_issuer *)issuers->items + i;

		TRY(preflight_feature(preflight, issuer->key, oidc_read_files(oidc, i, err), err));
		if (issuer->flaw == NULL)
			continue;
		if (preflight->old_settings != NULL &&
		    settings_differ_in(preflight->old_settings, preflight->config->settings, issuer->key))
			return err_set(err, CODE_INVALID_ARGUMENT, "issuer \"%s\": %s", issuer->name, issuer->flaw);
		/* The node would start, but `restart` must not stop one that still accepts these tokens. */
		if (issuer->is_unconfirmed && preflight->mode == PREFLIGHT_VALIDATE && !preflight->skips_features)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "all tokens of the shared setting %s would be refused: %s. Use `" NAME
				       " settings set`",
				       issuer->key, issuer->flaw);
		preflight_warn(preflight, PREFLIGHT_MINOR, UNSAFE_ISSUER, "issuer", issuer->name, issuer->flaw);
	}
	return CODE_OK;
}

static enum code check_issuer_files(struct preflight *preflight, struct err *err)
{
	TRY(check_issuers_of(preflight, exchange_issuers(preflight->config), err));
	return check_issuers_of(preflight, preflight->config->attestor_issuers, err);
}

static const struct preflight_step steps[] = {
	{ preflight_log_file, .predicts = true },
	{ preflight_log_rotation, .predicts = true },
	{ preflight_plugin_versions, .predicts = true },
	{ check_endpoint, .predicts = true },
	{ check_issuer_files, .predicts = true },
	{ check_bootstrap_bundles, .predicts = true },
	{ check_data_dir, .predicts = true },
	{ check_keys, .predicts = true },
	{ initial_entries_check, .predicts = true },
	{ check_socket, .predicts = true },
	{ preflight_ports, .predicts = true },
	{ preflight_socket_owners },
	{ check_single_pod },
	{ check_key_exchange },
	{ check_metrics_files },
	{ check_kubernetes },
	{ check_attestors },
	{ check_publishers },
	{ check_composers },
	{ check_upstream },
	{ checks_backups },
	{ check_aws_variables },
	{ 0 },
};

enum code checks_run(struct preflight *preflight, const struct attestor_check **attestors, struct err *err)
{
	const struct attestor_check *found = attestor_check_new(preflight);

	if (attestors != NULL)
		*attestors = found;
	if (preflight->mode != PREFLIGHT_RUN && preflight->mode != PREFLIGHT_SERVICE)
		service_environment_load();
	preflight_permissions(preflight, preflight->config->key_manager->file);
	return preflight_run(preflight, steps, err);
}

enum code checks_one_plugin(const struct config *loaded, const struct config_plugin *plugin, struct arena *arena,
			    struct err *err)
{
	static const struct preflight_step plugin_steps[] = {
		{ check_attestors }, { check_publishers }, { check_composers }, { check_upstream }, { 0 },
	};
	struct config *config = arena_memdup(arena, loaded, sizeof *loaded);
	struct preflight preflight = { PREFLIGHT_VALIDATE, config, arena };
	enum code rc;

	if (plugin->data_file != NULL && access(plugin->data_file, R_OK) != 0) {
		err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", plugin->data_file);
		rc = err_wrap(err, CODE_INVALID_ARGUMENT, "failed to read plugin configuration"); /* SPIRE's text */
	} else {
		rc = config_one_plugin(config, plugin->type, plugin->name, arena, err);
	}
	return rc == CODE_OK ? preflight_run(&preflight, plugin_steps, err) : preflight_excuse(&preflight, rc, err);
}
