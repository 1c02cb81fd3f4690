/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/run/files.h"

#include "api/attest/attest.h"
#include "api/attest/istio.h"
#include "authority/compose.h"
#include "authority/upstream.h"
#include "base/log.h"
#include "ca/chain.h"
#include "config/istio.h"
#include "net/webcert.h"
#include "plugin_host/external.h"
#include "publish/publish.h"
#include "registrar/registrar.h"

#include <errno.h>
#include <unistd.h>

/* What is not there, or is no path at all, is for the one who opens it to say. */
static bool is_hidden(const char *path)
{
	if (path == NULL || access(path, R_OK) == 0 || errno != EACCES)
		return false;
	log_warn("Skipped checking a file that the server needs, because the current user cannot read it",
		 KV("path", path));
	return true;
}

static bool one_is_hidden(const struct strings *files)
{
	bool hidden = false;

	for (size_t i = 0; i < files->n; i++)
		hidden |= is_hidden(files->items[i]);
	return hidden;
}

static enum code check_attestor(const struct config *config, struct attestor *attestor, struct err *err)
{
	enum code rc;

	if (attestor->external)
		return external_validate(config, attestor->keys, err);
	if (one_is_hidden(&attestor->files))
		return CODE_OK;
	rc = attest_open(config, attestor, err);
	attest_close(attestor);
	return rc;
}

static enum code check_upstream(const struct config *config, struct err *err)
{
	const struct upstream *upstream = config->upstream;
	enum code rc;

	if (upstream != NULL && upstream->external)
		return external_validate(config, upstream->keys, err);
	if (upstream == NULL || upstream->files.n == 0 || one_is_hidden(&upstream->files))
		return CODE_OK;
	rc = upstream_open(config, err);
	upstream_close(config);
	return rc;
}

/* A kubeconfig that is of no use now is worth a line, and no error. */
static void look_at_istio(const struct config *config)
{
	const struct config_istio_cluster *clusters = config->istio == NULL ? NULL : config->istio->clusters.items;
	bool hidden = false;

	for (size_t i = 0; clusters != NULL && i < config->istio->clusters.n; i++)
		hidden |= is_hidden(clusters[i].kube_config_file);
	if (!hidden)
		istio_close(istio_open(config));
}

enum code files_check_plugins(const struct config *config, struct err *err)
{
	look_at_istio(config);
	for (struct attestor *attestor = config->attestors; attestor != NULL; attestor = attestor->next)
		TRY(check_attestor(config, attestor, err));
	TRY(publish_validate(config, err));
	TRY(composers_validate(config, err));
	registrar_look(config);
	return check_upstream(config, err);
}

enum code files_check_endpoint(const struct config *config, struct err *err)
{
	const struct config_bundle_endpoint *endpoint = &config->bundle_endpoint;
	struct webcert *webcert;

	if (!endpoint->enabled || endpoint->profile != ENDPOINT_HTTPS_WEB || endpoint->acme ||
	    is_hidden(endpoint->cert_file_path) || is_hidden(endpoint->key_file_path))
		return CODE_OK;
	TRY(webcert_open("bundle endpoint", endpoint->cert_file_path, endpoint->key_file_path, &webcert, err));
	webcert_free(webcert);
	return CODE_OK;
}

enum code files_check_metrics(const struct config *config, struct err *err)
{
	const struct config_metrics_tls *tls = &config->metrics_tls;
	struct webcert *webcert;
	OWN_CERTS cas = { 0 };

	if (!config->prometheus_enabled || !tls->enabled)
		return CODE_OK;
	if (tls->client_ca_file != NULL && !is_hidden(tls->client_ca_file))
		TRY(certs_load(tls->client_ca_file, &cas, err));
	if (tls->own_svid || is_hidden(tls->cert_file) || is_hidden(tls->key_file))
		return CODE_OK;
	TRY(webcert_open("metrics exporter", tls->cert_file, tls->key_file, &webcert, err));
	webcert_free(webcert);
	return CODE_OK;
}
