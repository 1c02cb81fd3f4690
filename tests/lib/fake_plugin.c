/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/fake_plugin.h"

#include "lib/grpc_stub.h"
#include "plugin.pb-c.h"
#include "proto/pb.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

static struct arena *arena;
static const char *directory;
static Pb__PluginInitResponse init_response = PB__PLUGIN_INIT_RESPONSE__INIT;

static void append(const char *name, const char *text)
{
	int fd = open(arena_printf(arena, "%s/%s", directory, name), O_WRONLY | O_CREAT | O_APPEND, 0600);

	dprintf(fd, "%s", text);
	close(fd);
}

static void *parse(const ProtobufCMessageDescriptor *type, struct span bytes)
{
	void *message;

	if (pb_parse(type, bytes, arena, &message, NULL) != CODE_OK)
		abort();
	return message;
}

static bool is(const struct grpc_stub_call *call, const char *method)
{
	return strcmp(call->method, method) == 0;
}

static void configure(struct grpc_stub_call *call, const Pb__PluginConfigureRequest *request)
{
	Pb__PluginValidateResponse response = PB__PLUGIN_VALIDATE_RESPONSE__INIT;
	const char *notes[] = { "first note", "second note" };

	append("calls", arena_printf(arena, "%s %s %s\n", call->method, request->core_configuration->trust_domain,
				     request->hcl_configuration));
	response.valid = strstr(request->hcl_configuration, "invalid") == NULL;
	response.notes = notes;
	response.n_notes = 2;
	if (is(call, "Validate"))
		grpc_stub_send(call, &response);
	else if (response.valid)
		grpc_stub_send_bytes(call, (struct span){ 0 });
	else
		grpc_stub_finish(call, &(struct err){ .code = CODE_INVALID_ARGUMENT, .text = "bad configuration" });
}

static void print_values(const Pb__PluginSelectors *request)
{
	for (size_t i = 0; i < request->n_values; i++)
		dprintf(STDERR_FILENO, "%s\n", request->values[i]);
}

static bool has_crashed_before(void)
{
	bool before = access(arena_printf(arena, "%s/crashed", directory), F_OK) == 0;

	append("crashed", "");
	return before;
}

static void handle_method(struct grpc_stub_call *call, struct span request)
{
	append("calls", arena_printf(arena, "%s\n", call->method));
	if (is(call, "Shutdown"))
		_exit(0);
	if (is(call, "Crash") || (is(call, "CrashOnce") && !has_crashed_before()))
		_exit(3);
	if (is(call, "Log"))
		print_values(parse(&pb__plugin_selectors__descriptor, request));
	if (is(call, "Echo"))
		append("headers", call->headers);

	if (is(call, "Init"))
		grpc_stub_send(call, &init_response);
	else if (is(call, "Deny"))
		grpc_stub_finish(call, &(struct err){ .code = CODE_PERMISSION_DENIED, .text = "fake: not allowed" });
	else if (is(call, "BadResponse"))
		grpc_stub_send_bytes(call, (struct span){ (const uint8_t *)"\x0a\x7f", 2 });
	else if (is(call, "Hang"))
		call->stays_open = true;
	else if (!is(call, "NoResponse"))
		grpc_stub_send_bytes(call, request);
}

static void handle(struct grpc_stub_call *call, struct span request)
{
	if (is(call, "StartStream"))
		append("broker", ((Pb__PluginConnInfo *)parse(&pb__plugin_conn_info__descriptor, request))->address);
	else if (is(call, "StreamStdio"))
		call->stays_open = true;
	else if (is(call, "Check"))
		grpc_stub_send_bytes(call, (struct span){ 0 });
	else if (is(call, "Configure") || is(call, "Validate"))
		configure(call, parse(&pb__plugin_configure_request__descriptor, request));
	else
		handle_method(call, request);
}

void fake_plugin_run(const char *dir, char **services)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_STREAM, 0);
	struct grpc_stub *server;

	arena = arena_new();
	directory = dir;
	init_response.plugin_service_names = (const char **)services;
	while (services[init_response.n_plugin_service_names] != NULL)
		init_response.n_plugin_service_names++;
	snprintf(address.sun_path, sizeof address.sun_path, "%s/fake%d", getenv("PLUGIN_UNIX_SOCKET_DIR"),
		 (int)getpid());
	if (bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || listen(fd, 8) != 0)
		abort();
	dprintf(STDOUT_FILENO, "1|1|unix|%s|grpc|\n", address.sun_path);
	server = grpc_stub_new(fd, NULL, handle);
	for (;;)
		grpc_stub_poll(server, -1);
}
