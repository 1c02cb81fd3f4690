/* SPDX-License-Identifier: Apache-2.0 */
/* The blocking facade over a gRPC channel. Each client has a private event loop, which runs only while one of these
 * functions waits for its task. Between two of them nothing is read, so a slow command holds its server back. */
#include "cli/client.h"

#include "base/clock.h"
#include "base/foreign_text.h"
#include "base/reason.h"
#include "cli/context.h"
#include "cli/flags.h"
#include "cli/terminal.h"
#include "grpc/metadata.h"
#include "net/place.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

enum { CONNECT_MS = 20 * 1000, PROBE_MS = 2000, WINDOW = 8 << 20, METADATA_MAX = 8 };
/* The results of a batch, or one record of the history, can exceed gRPC's default limit. */
enum { RESPONSE_MAX = 128 << 20 };

struct client {
	struct arena *arena; /* of `server` */
	struct svid_trust server;
	struct loop *loop;
	struct channel *channel;
	struct channel_stream *stream; /* of the last call */
	struct header metadata[METADATA_MAX];
	int64_t timeout_ms;
	size_t response_max; /* 0, the default, for a server that is not verified */
	const char *context_name, *login_id; /* NULL without a login */
	bool calls_cluster_api;              /* in the last call */
	struct fence fence;
	unsigned epochs_read; /* epochs_stored, when the fence was last read from the context */
};

bool client_is_load;
static atomic_uint epochs_stored; /* by all clients of this process */

/* --- the loop --- */

struct job {
	struct channel *channel;
	client_task_fn *task;
	void *arg;
	struct err *err;
	enum code rc;
};

static void run_job(void *arg)
{
	struct job *job = arg;

	job->rc = job->task(job->channel, job->arg, job->err);
}

enum code client_run(struct client *client, client_task_fn *task, void *arg, struct err *err)
{
	struct job job = { client->channel, task, arg, err, CODE_OK };
	unsigned fence_version = client->fence.version;

	if (!loop_run_task(client->loop, run_job, &job))
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "cannot start a task: out of memory");
	if (client->fence.version != fence_version && !client->server.insecure) {
		context_update_epoch(client->context_name, client->login_id, &client->fence.seen);
		atomic_fetch_add(&epochs_stored, 1);
	}
	return job.rc;
}

void client_prepare_process(void)
{
	struct rlimit files;
	int fd;

	/* libuv asserts that its descriptors are not standard streams. Writes to these placeholders still fail. */
	while ((fd = open("/dev/null", O_RDONLY)) >= 0 && fd <= STDERR_FILENO)
		continue;
	close(fd);
	/* A loop takes five descriptors, and `bench` has hundreds of clients. */
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		setrlimit(RLIMIT_NOFILE, &(struct rlimit){ files.rlim_max, files.rlim_max });
}

/* --- the connection --- */

static enum code connect_task(struct channel *channel, void *arg __attribute__((unused)), struct err *err)
{
	return channel_connect(channel, err);
}

static void copy_trust(struct client *client, const struct client_options *options)
{
	struct span *roots = arena_alloc(client->arena, options->n_roots * sizeof *roots);

	for (size_t i = 0; i < options->n_roots; i++) {
		roots[i].data = arena_memdup(client->arena, options->roots[i].data, options->roots[i].len);
		roots[i].len = options->roots[i].len;
	}
	client->server.roots = roots;
	client->server.n_roots = options->n_roots;
	client->server.insecure = options->n_roots == 0;
	if (options->server_id != NULL)
		client->server.id = arena_strdup(client->arena, options->server_id);
}

/* The console keeps several connections open. If one of them sees a recovery, the others must check their servers. */
static void read_fence(struct client *client)
{
	struct epoch stored;

	client->epochs_read = atomic_load(&epochs_stored);
	stored = context_stored_epoch(client->context_name, client->login_id);
	fence_learn(&client->fence, &stored);
}

static void use_fence(struct client *client, const struct context *login)
{
	client->context_name = arena_strdup(client->arena, login->name);
	client->login_id = arena_strdup(client->arena, login->login_id);
	client->fence.seen = login->epoch;
	read_fence(client);
	channel_set_fence(client->channel, &client->fence);
}

enum code client_open(const struct client_options *options, struct client **out, struct err *err)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	OWN_STRUCT(client) client = xcalloc(1, sizeof *client);
	OWN_STRUCT(identity) identity = NULL;
	const char *path = options->unix_path;
	struct channel_options channel = {
		.unix_path = path,
		.is_default_path = options->is_default_path,
		.addresses = &options->tcp,
		.n_addresses = path == NULL,
		.server = &client->server,
		.is_interactive = !client_is_load,
		.connect_timeout_ms = options->connect_timeout_ms > 0 ? options->connect_timeout_ms : CONNECT_MS,
		.window = WINDOW,
	};

	pthread_once(&once, client_prepare_process);
	client->arena = arena_new();
	client->loop = loop_new_private("client");
	if (client->loop == NULL)
		return err_errno(err, CODE_RESOURCE_EXHAUSTED, errno, "cannot open a connection (check `ulimit -Hn`)",
				 NULL);
	loop_disable_heartbeat(client->loop);
	copy_trust(client, options);
	client->response_max = path != NULL || options->n_roots > 0 ? RESPONSE_MAX : 0;
	if (path != NULL && path[0] == '/' && !options->plain_path)
		channel.unix_name = arena_printf(client->arena, "//%s", path);
	TRY(channel_new(&channel, &client->channel, err));
	if (path == NULL && options->n_chain > 0) {
		TRY(identity_new(options->key, options->chain, options->n_chain, &identity, err));
		channel_set_identity(client->channel, identity);
	}
	if (options->login != NULL)
		use_fence(client, options->login);
	TRY(client_run(client, connect_task, NULL, err));
	*out = TAKE(client);
	return CODE_OK;
}

static bool answers(const char *path)
{
	const struct client_options options = { .unix_path = path,
						.is_default_path = true,
						.connect_timeout_ms = PROBE_MS };
	OWN_STRUCT(client) client = NULL;

	return client_open(&options, &client, &(struct err){ 0 }) == CODE_OK;
}

const char *client_find_socket(const struct client_sockets *sockets, bool quiet)
{
	struct err why = { 0 };

	if (access(sockets->service, F_OK) != 0 && errno != EACCES)
		return sockets->spire;
	if (place_check_owner(sockets->spire, &why) == CODE_PERMISSION_DENIED && !quiet)
		terminal_say("Warning: using the %s at %s, and ignoring %s: %s", sockets->program, sockets->service,
			     sockets->spire, why.text);
	if (!answers(sockets->spire))
		return sockets->service;
	if (!flags_are_spires() && !quiet)
		terminal_say("Warning: using the %s at %s, not the one at %s; set %s to choose", sockets->program,
			     sockets->spire, sockets->service, sockets->variable);
	return sockets->spire;
}

enum code client_instance_socket(const char *variable, const char *instance, struct arena *arena, const char **out,
				 struct err *err)
{
	const char *rest = getenv(variable);

	if (rest == NULL || rest[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "you must define %s to use the instance flag", variable);
	if (strstr(rest, "%i") == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "failed to find %%i in %s", variable);
	*out = "";
	for (const char *mark; (mark = strstr(rest, "%i")) != NULL; rest = mark + strlen("%i"))
		*out = arena_printf(arena, "%s%.*s%s", *out, (int)(mark - rest), rest, instance);
	*out = arena_printf(arena, "%s%s", *out, rest);
	return CODE_OK;
}

void client_close(struct client *client)
{
	if (client == NULL)
		return;
	channel_stream_free(client->stream);
	channel_free(client->channel);
	loop_free(client->loop);
	for (size_t i = 0; i < METADATA_MAX; i++) {
		free((void *)client->metadata[i].name);
		free((void *)client->metadata[i].value);
	}
	arena_free(client->arena);
	free(client);
}

void client_metadata(struct client *client, const char *name, const char *value)
{
	struct header *slot = client->metadata;

	while (slot->name != NULL && strcmp(slot->name, name) != 0)
		slot++;
	assert(slot < &client->metadata[METADATA_MAX - 1]); /* the last slot stays empty */
	if (slot->name == NULL)
		slot->name = xstrdup(name);
	free((void *)slot->value);
	slot->value = value != NULL ? xstrdup(value) : NULL;
}

void client_timeout(struct client *client, int64_t ms)
{
	client->timeout_ms = ms;
}

/* --- calls --- */

struct step {
	struct client *client;
	const char *method;
	const void *message;
	const ProtobufCMessageDescriptor *type;
	struct arena *arena;
	void **out;
};

static enum code start_task(struct channel *channel, void *arg, struct err *err)
{
	const struct step *step = arg;
	struct client *client = step->client;
	struct header metadata = { NULL, "user-agent", NAME "/" VERSION }, *last = &metadata;
	struct header valid_until = { NULL, METADATA_VALID_UNTIL, "true" },
		      last_page = { NULL, METADATA_LAST_PAGE, "true" };
	const struct channel_call call = { step->method, &metadata,
					   client->timeout_ms > 0 ? clock_mono_ms() + client->timeout_ms : 0,
					   client->response_max };

	/* Sent here, so that no command can take an agent for expired while it may have a valid SVID. */
	if (!flags_are_spires() && strncmp(step->method, AGENT_API, strlen(AGENT_API)) == 0)
		last = last->next = &valid_until;
	if (!flags_are_spires() && strstr(step->method, "/List") != NULL)
		last = last->next = &last_page;
	for (struct header *slot = client->metadata; slot->name != NULL; slot++)
		if (slot->value != NULL)
			last = last->next = slot;
	last->next = NULL;
	TRY(channel_connect(channel, err));
	client->stream = channel_stream_open(channel, &call);
	if (step->message == NULL)
		return CODE_OK;
	return channel_stream_unary(client->stream, step->message, step->type, step->arena, step->out, err);
}

static enum code send_task(struct channel *channel __attribute__((unused)), void *arg, struct err *err)
{
	const struct step *step = arg;
	struct channel_stream *stream = step->client->stream;

	if (step->message != NULL)
		channel_stream_send(stream, step->message);
	else
		channel_stream_close_send(stream);
	TRY(channel_stream_flush(stream, err));
	/* `snapshot restore` must know that its data was not sent. A status from the server is left for client_recv. */
	if (step->message != NULL && channel_stream_lost(stream))
		return err_set(err, channel_stream_status(stream)->code, "%s", channel_stream_status(stream)->text);
	return CODE_OK;
}

static enum code recv_task(struct channel *channel __attribute__((unused)), void *arg, struct err *err)
{
	const struct step *step = arg;

	return channel_stream_recv(step->client->stream, step->type, step->arena, step->out, err);
}

enum code client_unsupported(struct err *err)
{
	return err_set(err, CODE_UNIMPLEMENTED,
		       "the server does not support this command: it is SPIRE's server, or is more than one release "
		       "older than this program (" VERSION ")");
}

static enum code run_step(client_task_fn *task, struct step step, struct err *err)
{
	enum code rc = client_run(step.client, task, &step, err);
	const char *number = client_trailer(step.client, TRAILER_REASON);

	if (rc != CODE_OK)
		client_stream_end(step.client);
	/* Not in the channel, because the reason of a plugin or an upstream server is not about this cluster. */
	if (rc != CODE_OK && err != NULL && err->reason == 0 && number != NULL)
		err->reason = reason_shared(strtol(number, NULL, 10));
	if (rc == CODE_UNIMPLEMENTED && err != NULL && step.client->calls_cluster_api &&
	    foreign_is_unknown_rpc(err->text))
		return client_unsupported(err);
	return rc;
}

/* Without a request, it starts a streaming call. */
enum code client_call(struct client *client, const char *method, const void *request,
		      const ProtobufCMessageDescriptor *reply, struct arena *arena, void **out, struct err *err)
{
	channel_stream_free(TAKE(client->stream));
	client->calls_cluster_api = strncmp(method, CLUSTER_API, strlen(CLUSTER_API)) == 0;
	if (client->context_name != NULL && client->epochs_read != atomic_load(&epochs_stored))
		read_fence(client);
	/* The server may have left since the last call: read its last frames, and then the end of the connection. */
	loop_turn(client->loop);
	loop_turn(client->loop);
	return run_step(start_task, (struct step){ client, method, request, reply, arena, out }, err);
}

enum code client_rpc(struct client *client, struct rpc rpc, struct arena *arena, struct err *err)
{
	void *reply;

	TRY(client_call(client, rpc.method, rpc.request, rpc.reply_type, arena, &reply, err));
	rpc_set_reply(rpc, reply);
	return CODE_OK;
}

enum code client_stream(struct client *client, const char *method, struct err *err)
{
	return client_call(client, method, NULL, NULL, NULL, NULL, err);
}

enum code client_send(struct client *client, const void *message, struct err *err)
{
	return run_step(send_task, (struct step){ .client = client, .message = message }, err);
}

enum code client_send_end(struct client *client, struct err *err)
{
	return client_send(client, NULL, err);
}

enum code client_recv(struct client *client, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out,
		      struct err *err)
{
	return run_step(recv_task, (struct step){ .client = client, .type = type, .arena = arena, .out = out }, err);
}

void client_stream_end(struct client *client)
{
	if (client->stream == NULL || channel_stream_status(client->stream) != NULL)
		return;
	channel_stream_cancel(client->stream, CODE_CANCELLED, "context canceled");
	loop_turn(client->loop); /* sends the reset */
}

const char *client_trailer(const struct client *client, const char *name)
{
	return client->stream != NULL ? channel_stream_trailer(client->stream, name) : NULL;
}
