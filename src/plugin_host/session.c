/* SPDX-License-Identifier: Apache-2.0 */
/* From a process that has just begun to a plugin that may be called, and back: the line by which it says where it listens, the streams
 * of go-plugin, Init, Configure; Deinit, Shutdown. In this order, as SPIRE does it. */
#include "plugin_host/inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/file_later.h"
#include "base/job.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/reason.h"
#include "base/resolve.h"
#include "base/string_list.h"
#include "net/dialing.h"
#include "plugin.pb-c.h"
#include "plugin_host/process.h"
#include "plugin_host/scratch_files.h"
#include "plugin_host/services.h"
#include "proto/pb.h"
#include "types.pb-c.h"

#include <arpa/inet.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>

enum {
	LINE_MS = 60 * 1000,
	INIT_MS = 30 * 1000, /* a plugin gives up after 5 s to wait for our services */
	CONFIGURE_MS = 60 * 1000,
	DEINIT_MS = 10 * 1000,
	SHUTDOWN_MS = 2000,
	FIELDS = 5, /* of the line */
};

#define CONFIG_SERVICE "spire.service.common.config.v1.Config"
#define ADVICE "; check that the binary is a plugin for the %s and has the configured type"

/* --- the line --- */

static bool is_loopback(const char *host)
{
	struct in6_addr v6;
	struct in_addr v4;

	if (inet_pton(AF_INET, host, &v4) == 1)
		return ntohl(v4.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
	return inet_pton(AF_INET6, host, &v6) == 1 ? IN6_IS_ADDR_LOOPBACK(&v6) : resolve_is_localhost(host);
}

/* The connection has no TLS, so it must not leave this machine. */
static enum code set_tcp_address(struct external *plugin, const char *address, struct err *err)
{
	char host[DIALING_HOST_MAX], port[DIALING_PORT_MAX];

	if (!dialing_split(address, host, port) || !is_loopback(host))
		return err_set(err, CODE_UNAVAILABLE,
			       "the plugin's TCP address \"%s\" is not a loopback address with a port; make the plugin "
			       "listen on 127.0.0.1 or on a UNIX socket",
			       address);
	log_warn("Plugin listens on a TCP port, so every local user can call it", ABOUT(plugin), KV("address", address),
		 KV("remedy", "make the plugin listen on a UNIX socket in $PLUGIN_UNIX_SOCKET_DIR"));
	plugin->tcp_address = xstrdup(address);
	return CODE_OK;
}

/* 1|1|unix|/tmp/plugin101594316|grpc| or 1|1|tcp|127.0.0.1:10000|grpc */
static enum code parse_line(struct external *plugin, struct err *err)
{
	char line[512], *rest = line, *fields[FIELDS] = { NULL };
	size_t n = 0;

	snprintf(line, sizeof line, "%s", buf_text(&plugin->first_line));
	while (n < FIELDS && rest != NULL)
		fields[n++] = strsep(&rest, "|");
	if (n < 4)
		return err_set(err, CODE_UNAVAILABLE, "Unrecognized remote plugin message: %.200s" ADVICE, line, plugin->side);
	if (strcmp(fields[0], "1") != 0)
		return err_set(err, CODE_UNAVAILABLE, "Incompatible core API version with plugin. Plugin version: %s, Core version: 1", fields[0]);
	if (strcmp(fields[1], "1") != 0)
		return err_set(err, CODE_UNAVAILABLE, "incompatible API version with plugin. Plugin version: %s, Client versions: [1]", fields[1]);
	if (strcmp(fields[2], "unix") != 0 && strcmp(fields[2], "tcp") != 0)
		return err_set(err, CODE_UNAVAILABLE, "Unknown address type: %s", fields[2]);
	if (n < FIELDS || strcmp(fields[4], "grpc") != 0)
		return err_set(err, CODE_UNAVAILABLE, "Unsupported plugin protocol \"%s\". Supported: [grpc]", n < FIELDS ? "netrpc" : fields[4]);
	if (strcmp(fields[2], "tcp") == 0)
		return set_tcp_address(plugin, fields[3], err);
	if (strlen(fields[3]) >= sizeof((struct sockaddr_un *)NULL)->sun_path)
		return err_set(err, CODE_UNAVAILABLE, "the plugin's socket path is too long: %s", fields[3]);
	plugin->socket = xstrdup(fields[3]);
	return CODE_OK;
}

static enum code await_line(struct external *plugin, struct err *err)
{
	int64_t until_ms = clock_mono_ms() + LINE_MS;

	while (!plugin->has_line && !plugin->output_ended && !plugin->told_to_end) {
		plugin->event.done = false;
		if (task_wait(&plugin->event, until_ms) != CODE_OK)
			return err_set(err, CODE_UNAVAILABLE, "timeout while waiting for plugin to start");
	}
	if (!plugin->has_line)
		return err_set(err, CODE_UNAVAILABLE, "plugin exited before we could connect");
	return parse_line(plugin, err);
}

/* --- the connection --- */

static void on_failure(void *ctx)
{
	struct external *plugin = ctx;

	plugin->connected = false;
	life_wake(plugin);
}

static enum code open_channel(struct external *plugin, struct err *err)
{
	const struct channel_options options = { .pool = plugin->host->pool,
						 .unix_path = plugin->socket,
						 .addresses = (const char *const *)&plugin->tcp_address,
						 .n_addresses = plugin->tcp_address != NULL,
						 .plaintext = true,
						 .authority = "unused", /* as SPIRE */
						 .connect_timeout_ms = INIT_MS,
						 .max_streams = (uint32_t)fault_number("plugin.calls", 0),
						 .on_failure = on_failure,
						 .ctx = plugin };

	TRY(channel_new(&options, &plugin->channel, err));
	plugin->connected = true;
	return channel_connect(plugin->channel, err);
}

/* --- go-plugin's streams --- */

/* What its code prints has to be read, or it blocks. Our address has to be known before Init. */
static enum code open_streams(struct external *plugin, struct err *err)
{
	Pb__PluginConnInfo info = PB__PLUGIN_CONN_INFO__INIT;
	Pb__Empty empty = PB__EMPTY__INIT;
	OWN_STRUCT(arena) arena = arena_new();

	TRY(stream_early(plugin, "/plugin.GRPCStdio/StreamStdio", true, &plugin->output, err));
	external_send(plugin->output, &empty);
	external_send_end(plugin->output);
	TRY(stream_early(plugin, "/plugin.GRPCBroker/StartStream", true, &plugin->broker, err));
	info.service_id = 1;
	info.network = "unix";
	info.address = arena_printf(arena, "%s/services", plugin->host->folder);
	external_send(plugin->broker, &info);
	return CODE_OK;
}

/* --- Init, Configure --- */

static const char *list_names(struct arena *arena, const Pb__PluginInitResponse *names)
{
	const char *list = strings_join(arena, names->plugin_service_names, names->n_plugin_service_names, "\" \"");

	return names->n_plugin_service_names == 0 ? "" : arena_printf(arena, "\"%s\"", list);
}

static void offer_services(Pb__PluginInitRequest *request, struct arena *arena)
{
	while (host_services[request->n_host_service_names] != NULL)
		request->n_host_service_names++;
	request->host_service_names = arena_alloc(arena, request->n_host_service_names * sizeof *request->host_service_names);
	for (size_t i = 0; i < request->n_host_service_names; i++)
		request->host_service_names[i] = host_services[i]->name;
}

static enum code init(struct external *plugin, struct err *err)
{
	Pb__PluginInitRequest request = PB__PLUGIN_INIT_REQUEST__INIT;
	Pb__PluginInitResponse *names;
	OWN_STRUCT(arena) arena = arena_new();
	bool has_service = false;

	offer_services(&request, arena);
	TRY(call_early(plugin, "/spire.service.private.init.v1.Init/Init", &request, &pb__plugin_init_response__descriptor, arena,
		       (void **)&names, clock_mono_ms() + INIT_MS, err));
	plugin->has_config = false;
	for (size_t i = 0; i < names->n_plugin_service_names; i++) {
		const char *name = names->plugin_service_names[i];

		if (strcmp(name, plugin->service) == 0)
			has_service = true;
		else if (strcmp(name, CONFIG_SERVICE) == 0)
			plugin->has_config = true;
		else
			log_warn("Unsupported plugin service found", ABOUT(plugin), KV("plugin_service", name));
	}
	if (!has_service)
		return err_set(err, CODE_FAILED_PRECONDITION, "no supported plugin interface found in: [%s]" ADVICE, list_names(arena, names), plugin->side);
	return CODE_OK;
}

struct data_file {
	const struct config_plugin *declared;
	struct arena *arena;
	const char **text;
	struct err *err;
	enum code code;
};

static void read_data_file(void *ctx)
{
	struct data_file *file = ctx;

	file->code = config_read_data(file->declared, file->arena, file->text, file->err);
}

/* What it is to be configured with; NULL: nothing. */
static enum code read_text(struct external *plugin, struct arena *arena, const char **out, struct err *err)
{
	struct data_file file = { plugin->declared, arena, out, err, CODE_OK };

	*out = plugin->declared->text;
	if (plugin->declared->data_file != NULL)
		offload_wait(read_data_file, &file);
	return file.code;
}

static enum code ask_config(struct external *plugin, const char *method, const char *text, const ProtobufCMessageDescriptor *type,
			    struct arena *arena, void **out, struct err *err)
{
	Pb__PluginConfigureRequest__Core core = PB__PLUGIN_CONFIGURE_REQUEST__CORE__INIT;
	Pb__PluginConfigureRequest request = PB__PLUGIN_CONFIGURE_REQUEST__INIT;
	enum code rc;

	core.trust_domain = (char *)plugin->trust_domain;
	request.core_configuration = &core;
	request.hcl_configuration = text != NULL ? (char *)text : "";
	plugin->configures = true;
	rc = call_early(plugin, arena_printf(arena, "/" CONFIG_SERVICE "/%s", method), &request, type, arena, out,
			clock_mono_ms() + CONFIGURE_MS, err);
	plugin->configures = false;
	if (rc == CODE_DEADLINE_EXCEEDED)
		return err_set(err, rc, "%s%s call timed out after %d s", plugin->prefix, method, CONFIGURE_MS / 1000);
	return rc;
}

static void sum_up(const char *text, char sum[65])
{
	uint8_t digest[32];

	SHA256((const uint8_t *)text, strlen(text), digest);
	hex_encode(sum, digest, sizeof digest);
}

static enum code ask_validate(struct external *plugin, const char *text, struct arena *arena, struct err *err)
{
	Pb__PluginValidateResponse *answer;
	enum code rc = ask_config(plugin, "Validate", text, &pb__plugin_validate_response__descriptor, arena,
				  (void **)&answer, err);

	if (rc == CODE_UNIMPLEMENTED)
		return CODE_OK;
	TRY(rc);
	if (answer->valid)
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT, "%s", strings_join(arena, answer->notes, answer->n_notes, "; "));
}

static enum code validate(struct external *plugin, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct scratch_files files = { .arena = arena, .directory = plugin->host->folder };
	enum code rc;

	TRY(read_text(plugin, arena, &files.text, err));
	if (!plugin->has_config)
		return files.text == NULL
			       ? CODE_OK
			       : err_set(err, CODE_FAILED_PRECONDITION, "no supported configuration interface found");
	if (plugin->validates) /* otherwise this is the program itself, and Configure has used the real paths */
		scratch_files_substitute(&files);
	rc = ask_validate(plugin, files.text, arena, err);
	if (files.n == 0)
		return rc;
	scratch_files_remove(&files);
	return rc == CODE_OK ? rc : err_set(err, rc, "%s", scratch_files_restore(&files, err->text));
}

/* Some plugins, such as awssecret, also answer INVALID_ARGUMENT when their service fails. */
static bool has_mistake(struct external *plugin, enum code rc)
{
	return rc == CODE_INVALID_ARGUMENT && validate(plugin, &(struct err){ 0 }) == CODE_INVALID_ARGUMENT;
}

static enum code configure(struct external *plugin, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *text;
	void *ignored;
	enum code rc;

	TRY(read_text(plugin, arena, &text, err));
	if (!plugin->has_config)
		return text == NULL ? CODE_OK : err_set(err, CODE_FAILED_PRECONDITION, "no supported configuration interface found");
	sum_up(text != NULL ? text : "", plugin->sum);
	rc = ask_config(plugin, "Configure", text, &pb__empty__descriptor, arena, &ignored, err);
	if (rc != CODE_OK && !has_mistake(plugin, rc))
		err_reason(err, REASON_PLUGIN_SERVICE);
	return rc;
}

void session_reload(struct external *plugin)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	const char *text;
	void *ignored;
	char sum[65];
	enum code rc = read_text(plugin, arena, &text, &err);
	const char *subject = arena_printf(arena, "%s \"%s\"", plugin->type, plugin->name);

	job_forget(PROBLEM_PLUGIN_CONFIG, subject);
	if (rc == CODE_OK) {
		sum_up(text, sum);
		if (strcmp(sum, plugin->sum) == 0) {
			log_info("Plugin not reconfigured since the config is unchanged", ABOUT(plugin), KV("hash", sum));
			return;
		}
		rc = ask_config(plugin, "Configure", text, &pb__empty__descriptor, arena, &ignored, &err);
	}
	if (rc != CODE_OK) {
		job_report(PROBLEM_PLUGIN_CONFIG, subject, rc, err.text);
		log_error("Failed to reconfigure plugin", ABOUT(plugin), KV("error", err.text));
		return;
	}
	log_info("Plugin reconfigured", ABOUT(plugin), KV("old_hash", plugin->sum), KV("new_hash", sum));
	snprintf(plugin->sum, sizeof plugin->sum, "%s", sum);
}

/* SPIRE tells what the plugin itself says as grpc-go prints it. */
static enum code as_rpc_error(struct err *err, enum code rc, const char *what, const struct external *plugin, const struct err *why)
{
	const char *text = why->text;

	if (strncmp(text, plugin->prefix, strlen(plugin->prefix)) != 0)
		return err_set(err, rc, "failed to %s plugin \"%s\": %s", what, plugin->name, text);
	return err_set(err, rc, "failed to %s plugin \"%s\": rpc error: code = %s desc = %s", what, plugin->name, code_name(why->code),
		       text + strlen(plugin->prefix));
}

static enum code load(struct external *plugin, struct err *err)
{
	if (await_line(plugin, err) != CODE_OK || open_channel(plugin, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "failed to launch plugin");
	TRY(open_streams(plugin, err));
	return init(plugin, err);
}

enum code session_begin(struct external *plugin, struct err *err)
{
	struct err why = { 0 };
	enum code rc = load(plugin, &why);

	if (rc != CODE_OK)
		return as_rpc_error(err, rc, "load", plugin, &why);
	if (plugin->validates) {
		rc = validate(plugin, &why);
		return rc == CODE_OK ? rc : as_rpc_error(err, rc, "validate", plugin, &why);
	}
	log_info("Plugin loaded", ABOUT(plugin));
	rc = configure(plugin, &why);
	if (rc != CODE_OK) {
		as_rpc_error(err, rc, "configure", plugin, &why);
		err_reason(err, why.reason);
		return rc;
	}
	log_info("Configured plugin", ABOUT(plugin), KV_BOOL("reconfigurable", plugin->declared->data_file != NULL));
	return CODE_OK;
}

/* --- the end --- */

/* UNIMPLEMENTED is fine, and Shutdown ends without an answer. */
static void say(struct external *plugin, const char *path, int64_t limit_ms, bool told)
{
	Pb__Empty empty = PB__EMPTY__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	void *ignored;
	enum code rc = call_early(plugin, path, &empty, &pb__empty__descriptor, arena, &ignored, clock_mono_ms() + limit_ms, &err);

	if (told && rc != CODE_OK && rc != CODE_UNIMPLEMENTED)
		log_error("Failed to deinitialize plugin", ABOUT(plugin), KV("error", err.text));
}

void session_end(struct external *plugin, bool kindly)
{
	kindly = kindly && plugin->connected;
	if (kindly)
		say(plugin, "/spire.service.private.init.v1.Init/Deinit", DEINIT_MS, true);
	external_stream_close(TAKE(plugin->broker));
	if (kindly)
		say(plugin, "/plugin.GRPCController/Shutdown", SHUTDOWN_MS, false);
	external_stream_close(TAKE(plugin->output));
	plugin->connected = false;
	channel_free(TAKE(plugin->channel));
	if (plugin->socket != NULL)
		file_remove_later(plugin->socket); /* one that was killed leaves it behind */
	free(TAKE(plugin->socket));
	free(TAKE(plugin->tcp_address));
}
