/* SPDX-License-Identifier: Apache-2.0 */
/* The bundle endpoint and the console. The first byte is "c" for the console, "2" for the bundle endpoint with HTTP/2,
 * and anything else for the bundle endpoint with HTTP/1.1. The rest is what a client sends on one connection.
 *
 * The console has no data, so a request that gets past the check of the token crashes. */
#include "cmd/console/queries.h"
#include "cmd/console/routes.h"
#include "federation/endpoint.h"
#include "fuzz/port.h"
#include "lib/harness.h"
#include "net/http.h"

static struct harness *server;
static struct endpoint *endpoint;
static struct http_server *console_server;

static enum code open_console(struct call *call, void *ctx __attribute__((unused)))
{
	static struct console console = { .token = "6b1d0c7e94f2a358" };
	struct sockaddr_un address = port_address("console");
	struct listener *listener;

	TRY(listener_unix(loop_self(), address.sun_path, &listener, call->err));
	console_server =
		http_serve(loop_self(), listener, &(struct http_options){ .handler = console_handle, .ctx = &console });
	return CODE_OK;
}

static enum code close_console(struct call *call __attribute__((unused)), void *ctx __attribute__((unused)))
{
	http_close(console_server);
	return CODE_OK;
}

static void close_server(void)
{
	endpoint_free(endpoint);
	harness_run(server, harness_local(), close_console, NULL, NULL);
	harness_close(server);
}

static void open_server(void)
{
	struct err err = { 0 };

	port_open_log();
	server = harness_open();
	harness_authorities(server);
	server->config->jwt_issuer = "https://example.org/oidc";
	server->config->bundle_endpoint.oidc_path = "/oidc";
	CHECK_CODE(endpoint_bind(server->server, ENDPOINT_HTTPS_SPIFFE, &endpoint, &err), CODE_OK);
	CHECK_CODE(endpoint_start(endpoint, NULL, NULL, &err), CODE_OK);
	CHECK_CODE(harness_run(server, harness_local(), open_console, NULL, &err), CODE_OK);
	atexit(close_server);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_BUF response = { 0 };

	if (size == 0)
		return 0;
	if (server == NULL)
		open_server();
	port_alpn_agreed = data[0] == '2';
	port_exchange(data[0] == 'c' ? "console" : "port", (struct span){ data + 1, size - 1 }, &response);
	return 0;
}
