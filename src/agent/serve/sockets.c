/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/serve/sockets.h"

#include "agent/attest/probes.h"
#include "agent/serve/handover.h"
#include "agent/serve/usage.h"
#include "base/blocking.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/job.h"
#include "base/memory.h"
#include "base/offload.h"
#include "base/systemd.h"
#include "net/place.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

enum { CONNECTIONS_MAX = 8192, CONNECTION_BYTES = 16 << 10, BYTES_MAX = 64 << 20, ADMIN_CONNECTIONS = 128, FILES_KEPT = 128 };

enum { STATUS_CONNECTIONS = 16, WATCH_MS = 2000, HANDOVER_WATCH_MS = 500, STANDBY_WATCH_MS = 100 };
enum { SUCCESSOR_MS = 250 }; /* for a successor that has removed the socket, and does not listen yet */

static size_t least(uint64_t a, uint64_t b)
{
	return (size_t)(a < b ? a : b);
}

/* Each takes two descriptors. */
static size_t connections_max(const struct config *config, uint64_t memory)
{
	struct rlimit files = { 0 };

	getrlimit(RLIMIT_NOFILE, &files);
	files.rlim_cur = files.rlim_max;
	setrlimit(RLIMIT_NOFILE, &files);
	files.rlim_cur -= config->health_enabled ? conn_share_max(SHARE_HEALTH) : 0;
	files.rlim_cur -= config->prometheus_enabled ? conn_share_max(SHARE_METRICS) : 0;
	return least(least(CONNECTIONS_MAX, memory / 2 / CONNECTION_BYTES), (files.rlim_cur - least(FILES_KEPT, files.rlim_cur / 2)) / 2);
}

/* Returns the connections of the admin socket. Where descriptors are scarce, the public socket gives them up. */
static ptrdiff_t reserve_for_admin(ptrdiff_t *public)
{
	ptrdiff_t admin = (ptrdiff_t)least(ADMIN_CONNECTIONS, (uint64_t)*public / 4);

	if (*public < CONNECTIONS_MAX)
		*public -= admin;
	return admin;
}

/* Every workload has to get there, whatever our umask is. */
static enum code make_directory(const char *path, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	mode_t before = umask(0022);
	enum code rc = file_make_folders(arena_strndup(arena, path, (size_t)(strrchr(path, '/') - path)), 0755, err);

	umask(before);
	return rc;
}

static enum code bind_path(struct rpc_socket *socket, const char *path, struct err *err)
{
	bool is_public = socket == &socket->agent->sockets->public;

	if (socket->agent->handover != NULL)
		return handover_bind(socket, path, is_public ? 0777 : 0770, err);
	TRY(rpc_bind(socket, path, err));
	return !is_public || chmod(path, 0777) == 0 ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "chmod", path);
}

static enum code check_path(void *listener, struct err *err __attribute__((unused)))
{
	return listener_has_path(listener) ? CODE_OK : CODE_NOT_FOUND;
}

static enum code repair_path(struct rpc_socket *socket, const struct listener *first, struct err *err)
{
	BLOCKING_ALLOWED;
	const char *path = listener_address(first);
	struct listener *old = socket->listener;
	pid_t pid = 0;
	int why = place_probe(path, &pid);
	enum code rc;

	if (why == 0)
		return pid == getpid() ? CODE_OK : err_set(err, CODE_ALREADY_EXISTS, "another process took %s", path);
	if (why != ENOENT && why != ECONNREFUSED)
		return err_errno(err, CODE_UNAVAILABLE, why, "connect", path);
	TRY(make_directory(path, err));
	TRY(place_make_parents(path, true, err)); /* or another user could keep trying to redirect the chmod */
	rc = bind_path(socket, path, err);
	if (socket->listener == old)
		return rc;
	if (old != first)
		listener_close(old);
	log_warn("The socket was removed or replaced; listening again", KV("address", path));
	return rc;
}

static int64_t watch_interval_ms(void *arg)
{
	const struct rpc_socket *socket = arg;

	if (socket->agent->handover == NULL || socket == &socket->agent->sockets->status)
		return WATCH_MS;
	return handover_is_standby(socket) ? STANDBY_WATCH_MS : HANDOVER_WATCH_MS;
}

static void set_lost(struct rpc_socket *socket, const struct err *why)
{
	bool is_new = why->code != CODE_OK && why->code != socket->lost.code;

	socket->lost = *why;
	if (is_new && handover_is_standby(socket))
		log_info("Another agent has taken over the socket; standing by",
			 KV("address", listener_address(socket->listener)));
	else if (is_new)
		log_error("Clients cannot reach the agent's socket; retrying", KV("error", why->text));
}

/* sockets_check_live reports a lost socket, so this job is a problem only if it hangs. */
static enum code keep_path(void *arg, struct err *err __attribute__((unused)))
{
	struct rpc_socket *socket = arg;
	struct err why = { 0 };

	if (offload_call(check_path, socket->listener, NULL) != CODE_OK &&
	    task_sleep(socket->agent->handover != NULL ? 0 : SUCCESSOR_MS) == CODE_OK)
		repair_path(socket, socket->first_listener, &why);
	set_lost(socket, &why);
	if (handover_is_standby(socket))
		handover_drain(socket);
	return CODE_OK;
}

static void close_listeners(void *arg)
{
	struct rpc_socket *socket = arg;

	if (socket->first_listener != socket->listener)
		listener_close(socket->first_listener);
	listener_close(TAKE(socket->listener));
}

/* The job owns the socket's listeners. */
static void watch_path(struct rpc_socket *socket)
{
	socket->first_listener = socket->listener;
	job_start(loop_self(), &(struct job_plan){ PROBLEM_AGENT_UNHEALTHY, listener_address(socket->listener),
						   keep_path, socket, watch_interval_ms(socket), .waits_first = true,
						   .done = close_listeners, .pause_ms = watch_interval_ms });
}

static enum code open_socket(struct rpc_socket *socket, const char *path, struct err *err)
{
	enum code rc;

	rpc_init(socket);
	rc = bind_path(socket, path, err);
	if (socket->listener != NULL)
		watch_path(socket);
	return rc;
}

static enum code check_reachable(const struct rpc_socket *socket, struct err *err)
{
	if (socket->lost.code == CODE_OK || handover_is_standby(socket))
		return CODE_OK;
	*err = socket->lost;
	return err->code;
}

enum code sockets_check_ready(const struct agent *agent, struct err *err)
{
	TRY(check_reachable(&agent->sockets->public, err));
	TRY(check_reachable(&agent->sockets->admin, err));
	TRY(attestor_probes_check(agent->config, err));
	TRY(agent_check_ready(agent, err));
	if (agent->handover != NULL && !agent->sockets->are_open)
		return err_set(err, CODE_UNAVAILABLE, "the agent has not taken over the socket yet");
	return CODE_OK;
}

/* A restart can mount the socket's directory again, but would take the path from a successor. */
enum code sockets_check_live(const struct agent *agent, struct err *err)
{
	const struct rpc_socket *socket = &agent->sockets->public;

	return socket->lost.code == CODE_ALREADY_EXISTS ? CODE_OK : check_reachable(socket, err);
}

/* An agent may be meant only for its own container, so an outside caller is no problem while workloads are served. */
enum code sockets_check_callers(const struct agent *agent, struct err *err)
{
	enum { REMEMBER_MS = 10 * 60 * 1000 };
	const struct rpc_socket *socket = &agent->sockets->public;

	if (socket->invisible_caller_ms == 0 || !list_empty(&socket->watchers) ||
	    clock_mono_ms() - socket->invisible_caller_ms > job_time_ms(REMEMBER_MS))
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE,
		       "the agent cannot identify its callers, because they are outside its PID namespace; run it in "
		       "the host's PID namespace (hostPID in Kubernetes, --pid=host in Docker)");
}

static enum code serve_public(struct agent *agent, struct err *err)
{
	const struct config_agent *config = agent->config->agent;
	struct rpc_socket *socket = &agent->sockets->public;
	const char *path = agent->config->socket_path;
	const char *starting = "Starting Workload and SDS APIs";

	if (!config->serves_workload_api && !config->serves_sds) {
		log_info("Skipping agent APIs because public endpoint is disabled",
			 KV("apis", "Workload and SDS APIs"));
		return CODE_OK;
	}
	if (!config->serves_workload_api || !config->serves_sds) {
		socket->services[0] = config->serves_sds ? &sds_service : &workload_service;
		socket->services[1] = &health_service;
		socket->services[2] = &status_service;
		socket->services[3] = NULL;
		starting = config->serves_sds ? "Starting SDS API" : "Starting Workload API";
	}
	TRY(make_directory(path, err));
	TRY(open_socket(socket, path, err));
	log_info(starting, KV("subsystem_name", "endpoints"), KV("address", path), KV("network", "unix"));
	return CODE_OK;
}

enum code sockets_open(struct agent *agent, struct err *err)
{
	const char *admin = agent->config->agent->admin_socket_path;
	struct sockets *sockets = agent->sockets;
	uint64_t memory = memory_allowed();

	sockets->public =
		(struct rpc_socket){ agent, { &workload_service, &sds_service, &health_service, &status_service } };
	sockets->public.max[RESOURCE_CONNECTIONS] = (ptrdiff_t)connections_max(agent->config, memory);
	sockets->public.max[RESOURCE_BYTES] = (ptrdiff_t)least(BYTES_MAX, memory / 4);
	TRY(serve_public(agent, err));
	sockets->are_open = true;
	if (admin == NULL)
		return CODE_OK;
	sockets->admin = (struct rpc_socket){ agent, { &delegated_service, &debug_service, &logger_service } };
	sockets->admin.max[RESOURCE_CONNECTIONS] = reserve_for_admin(&sockets->public.max[RESOURCE_CONNECTIONS]);
	sockets->admin.max[RESOURCE_BYTES] = BYTES_MAX;
	TRY(open_socket(&sockets->admin, admin, err));
	log_info("Starting Admin APIs", KV("subsystem_name", "debug_api"), KV("address", admin), KV("network", "unix"));
	return CODE_OK;
}

void sockets_open_status(struct agent *agent)
{
	struct rpc_socket *socket = &agent->sockets->status;
	OWN_STRUCT(arena) arena = arena_new();
	const char *directory = systemd_runtime_directory(arena), *path;
	struct err err = { 0 };

	if ((!systemd_listens() && agent->handover == NULL) || directory == NULL)
		return;
	path = arena_printf(arena, "%s/" AGENT_STATUS_SOCKET, directory);
	*socket = (struct rpc_socket){ agent, { &status_service, &probe_service } };
	socket->max[RESOURCE_CONNECTIONS] = STATUS_CONNECTIONS;
	socket->max[RESOURCE_BYTES] = BYTES_MAX;
	if (open_socket(socket, path, &err) != CODE_OK)
		log_warn("Failed to open the status socket", KV("subsystem_name", "endpoints"), KV("error", err.text));
}

static bool has_deferred(const struct sockets *sockets)
{
	return sockets->public.n_deferred + sockets->admin.n_deferred > 0;
}

void sockets_notify(struct agent *agent, bool only_touched)
{
	void (*notify)(struct rpc_socket *) = only_touched ? rpc_notify_touched : rpc_notify;

	if (!has_deferred(agent->sockets))
		agent->open_rounds = 0;
	agent->cache->round += !only_touched;
	usage_changed(agent);
	if (agent->sockets->public.listener != NULL)
		notify(&agent->sockets->public);
	if (agent->sockets->admin.listener != NULL)
		notify(&agent->sockets->admin);
	cache_forget_touches(agent->cache);
	agent->open_rounds = has_deferred(agent->sockets) ? agent->open_rounds + !only_touched : 0;
}

void sockets_close(struct agent *agent)
{
	if (agent->sockets->public.listener != NULL)
		log_info("Stopping Workload and SDS APIs", KV("subsystem_name", "endpoints"));
	pages_close(agent);
}

void sockets_free(struct agent *agent)
{
	rpc_free(&agent->sockets->public);
	rpc_free(&agent->sockets->admin);
	rpc_free(&agent->sockets->status);
	buf_done(&agent->sockets->rate_buckets);
}
