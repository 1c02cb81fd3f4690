/* SPDX-License-Identifier: Apache-2.0 */
/* One call (see call.h) on the API port, from a client without a certificate. The server has all built-in node
 * attestors, Istio's service, a login and the audit log. Only the RPCs that are open to anyone may respond. */
#include "api/attest/attest.h"
#include "api/attest/istio.h"
#include "api/route.h"
#include "fuzz/call.h"
#include "fuzz/kube.h"
#include "fuzz/login.h"
#include "lib/api_server.h"

#include "lib/load_config.h"

static const char issuer_keys[] = "{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"kid\":\"k\","
				  "\"x\":\"MPE1JKLBB0arHBV2ZIb7IAx7IU9PazSQVs1ngsor7zo\","
				  "\"y\":\"LzeT7u2rHneKgYUU6n_-7IDgM7Ia3UqOwnHsYGPLvss\"}]}";

static struct api_server *server;

static void close_server(void)
{
	struct istio *istio = server->h->server->istio;

	api_server_close(server);
	istio_close(istio);
	for (struct attestor *attestor = config.attestors; attestor != NULL; attestor = attestor->next)
		attest_close(attestor);
}

static enum code start_attestors(struct call *call, void *ctx __attribute__((unused)))
{
	for (struct attestor *attestor = config.attestors; attestor != NULL; attestor = attestor->next)
		TRY(attest_open(&config, attestor, call->err));
	attest_run(&config, call->api->loop);
	return CODE_OK;
}

static void open_server(void)
{
	const char *kubeconfig, *text;
	struct harness *h;

	port_open_log();
	server = api_server_open();
	h = server->h;
	kubeconfig = kube_write_config(h->arena);
	input_write(".", "jwks", input_text(issuer_keys));
	text = printed("server { " HEAD " } plugins { " MEMORY
		       "NodeAttestor oidc { plugin_data { issuer a { url = \"https://issuer.invalid\" "
		       "audience = \"a\" single_tenant = true path = \"/{sub}\" max_token_age = \"900000h\" "
		       "jwks_file = \"%s/jwks\" } } } "
		       "NodeAttestor x509pop { plugin_data { ca_bundle_path = \"%s\" } } "
		       "NodeAttestor k8s_psat { plugin_data { clusters = { a = { "
		       "service_account_allow_list = [\"ns:sa\"] kube_config_file = \"%s\" } } } } } "
		       "istio { dns_names = [\"server\"] clusters = { "
		       "a = { namespaces = [\"ns\"] kube_config_file = \"%s\" } "
		       "b = { namespaces = [\"other\"] kube_config_file = \"%s\" } } }",
		       test_dir(), write_file("ca.pem", ROOT_CA, strlen(ROOT_CA)), kubeconfig, kubeconfig, kubeconfig);
	CHECK_CODE(load(text), CODE_OK);
	CHECK_CODE(config_plugins(&config, arena, &notes, &err), CODE_OK);
	CHECK_CODE(harness_run(h, harness_local(), start_attestors, NULL, &err), CODE_OK);
	h->config->attestors = config.attestors;
	h->config->istio = config.istio;
	h->config->audit_log_enabled = true;
	h->server->istio = istio_open(h->config);
	add_login(h);
	atexit(close_server);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct span messages = { data, size }, metadata = input_part(&messages), method = input_until(&metadata, "\n");

	if (server == NULL)
		open_server();
	for (const struct route *route = routes; route < routes + n_routes; route++)
		if (input_equal(method, input_text(route->method)) &&
		    call_exchange(route->service, route->method, metadata, messages))
			assert(route->who & WHO_ANY);
	return 0;
}
