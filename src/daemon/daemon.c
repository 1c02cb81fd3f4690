/* SPDX-License-Identifier: Apache-2.0 */
/* Builds every layer in order and takes them down in reverse (spire-operation.md 8.1 to 8.3). The main
 * thread runs the main loop: it accepts connections, serves the pages, keeps the authorities, and handles signals. */
#include "daemon/daemon.h"

#include "api/attest/attest.h"
#include "api/attest/istio.h"
#include "api/attest/oidc.h"
#include "api/auth/replay.h"
#include "api/call/audit_chain.h"
#include "api/call/limit.h"
#include "api/exchange/http.h"
#include "api/monitoring/pages.h"
#include "api/serve.h"
#include "api/status/cluster_jobs.h"
#include "authority/compose.h"
#include "authority/keys_memory.h"
#include "authority/members/answer_members.h"
#include "authority/rotation/rotate.h"
#include "authority/sign.h"
#include "authority/upstream.h"
#include "availability/availability.h"
#include "availability/supervisor.h"
#include "backup/delegate.h"
#include "backup/overview.h"
#include "backup/schedule.h"
#include "base/blocking.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/hangup.h"
#include "base/id.h"
#include "base/json_writer.h"
#include "base/log_queue.h"
#include "base/log_recent.h"
#include "base/memory.h"
#include "base/reason.h"
#include "base/systemd.h"
#include "base/task.h"
#include "base/text_file.h"
#include "cli/print.h"
#include "daemon/checks.h"
#include "daemon/conditions.h"
#include "daemon/initial_entries.h"
#include "daemon/reload.h"
#include "daemon/restart_lock.h"
#include "daemon/settings_check.h"
#include "daemon/settings_task.h"
#include "daemon/signal_gaps.h"
#include "federation/endpoint.h"
#include "federation/refresh.h"
#include "keys/client.h"
#include "keys/service.h"
#include "kube/kube.h"
#include "kube_bootstrap/pod.h"
#include "monitor/monitor.h"
#include "net/statsd.h"
#include "net/tls.h"
#include "plugin_host/external.h"
#include "pod_certificates/pod_certificates.h"
#include "publish/publish.h"
#include "raft/departure.h"
#include "raft/leader_requests.h"
#include "raft/node.h"
#include "raft/state_files.h"
#include "registrar/registrar.h"
#include "server/admin_ids.h"
#include "server/history_settings.h"
#include "server/prune.h"
#include "takeover/import.h"

#include <openssl/crypto.h>

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

enum { UMASK_LEAST = 0027, DRAIN_POLL_MS = 100, TRANSFER_MS = 5000, PORT_WARN_MS = 60 * 1000 };
enum { LOG_QUEUE_BYTES = 4 << 20, DUPLICATE_MS = 2000 };
#define JOIN_TOKEN_VARIABLE "TREFOIL_JOIN_TOKEN" /* the name is part of the contract (peers.md "Configuration") */

struct run {
	struct arena *arena;
	struct run_options options;
	struct config config;
	struct server server;
	struct node *node;
	struct audit_chain *audit;
	struct key_manager *keys;
	struct loop *loop;
	struct serve *serve;
	struct pages *pages;
	struct endpoint *endpoints[ENDPOINT_PROFILES]; /* NULL: the profile is not served */
	struct deputy *deputy;
	struct pod *pod;
	struct reloader *reloader;
	struct handover handover; /* from the previous program of this process; `file` is NULL without one */
	struct settings_task *settings;
	struct conditions conditions;
	bool serves;       /* the start is complete */
	bool was_signaled; /* by SIGINT or SIGTERM, so the process must exit */
	struct control *control;
	struct restart_lock restart_lock;
	Pb__CompareAndSet *initial_entries;       /* NULL unless they are due */
	uv_signal_t signals[2 * MONITOR_SIGNALS]; /* each one directly, and then as the monitor forwards it */
	int64_t signaled_ms[2 * MONITOR_SIGNALS];
	size_t n_signals;
	struct wait stop; /* ended by SIGINT or SIGTERM, or for a restart with new settings */
	bool hurry;       /* it came again */
	int64_t port_warned_ms;
	bool said_ready;
	const char *no_token;  /* why join_token_file has given none */
	struct task *starting; /* ended by them too, as long as it waits for others */
	enum code code;        /* how it went */
	struct err err;
	struct config_notes plugin_notes;
};

/* --- before the loop --- */

static void tighten_umask(void)
{
	mode_t present = umask(0);
	mode_t wanted = present | UMASK_LEAST;
	char text[96];

	umask(wanted);
	if (wanted == present)
		return;
	snprintf(text, sizeof text, "Current umask %#04o is too permissive; setting umask %#04o", (unsigned)present,
		 (unsigned)wanted);
	log_warn(text);
}

static void log_configured(const struct config *config, struct arena *arena)
{
	const char *ids = json_text(arena, J_STRINGS(NULL, config->admin_ids.items, config->admin_ids.n));

	log_info("Configured", KV_LIST("admin_ids", config->admin_ids.n == 0 ? "null" : ids),
		 KV("data_dir", config->data_dir), KV("launch_log_level", log_level_name(config->log.level)),
		 KV("version", VERSION));
}

/* Given by flag, environment or file, in this order; used only by a node without data. */
static void read_join_token(struct run *run, const char **token)
{
	const char *path = run->config.cluster.join_token_file, *from_environment = getenv(JOIN_TOKEN_VARIABLE);
	struct err why = { 0 };

	if ((*token)[0] == '\0' && from_environment != NULL)
		*token = from_environment;
	if (strncmp(*token, "Token:", strlen("Token:")) == 0) /* the whole output of `cluster token` */
		*token += strlen("Token:");
	if ((*token)[0] != '\0')
		return;
	if (!run->config.cluster.enabled || path == NULL || run->options.bootstrap)
		return;
	if (text_file_read_token(path, run->arena, token, &why) != CODE_OK) /* a member does not need the file */
		run->no_token = arena_strdup(run->arena, why.text);
}

static enum code open_state(struct run *run)
{
	struct server *server = &run->server;
	const char *token = run->options.join;
	struct replica_options options = {
		.trust_domain = server->td,
		.data_dir = run->config.data_dir,
		.node_id = server->node,
		.cluster = &run->config.cluster,
		.bootstrap = run->options.bootstrap,
		.accept_offer = settings_task_accept_offer,
		.ctx = run->settings,
	};
	enum code rc;

	if (run->config.cluster.kubernetes != NULL && (options.bootstrap || token[0] != '\0'))
		return err_set(&run->err, CODE_INVALID_ARGUMENT,
			       "-bootstrap and -join cannot be used with cluster { kubernetes {} }, which bootstraps "
			       "and joins automatically");
	if (run->config.cluster.kubernetes != NULL)
		return pod_start(&run->config, &options, &run->pod, &server->replica, &run->err);
	read_join_token(run, &token);
	options.join_token = token;
	rc = replica_start(&options, &server->replica, &run->err);
	if (rc != CODE_OK && run->err.reason == REASON_NO_TOKEN && run->no_token != NULL)
		return err_set(&run->err, rc, "%s; cannot read cluster { join_token_file }: %s",
			       arena_strdup(run->arena, run->err.text), run->no_token);
	return rc;
}

/* A pod learns only later whether it bootstraps the cluster or joins it. */
static bool may_create_state(const struct run *run)
{
	return !run->config.cluster.enabled || run->options.bootstrap || run->config.cluster.kubernetes != NULL;
}

static void warn_of_datastore(const struct config *config)
{
	if (config->datastore_path != NULL && access(config->datastore_path, F_OK) == 0 &&
	    !import_was_done(config->data_dir))
		log_warn("Found a SPIRE datastore that has not been imported and is ignored; import it with `" NAME
			 " import spire` (docs/deploy/migrate-from-spire.md) or remove the file",
			 KV("path", config->datastore_path));
}

/* SPIRE has it by default. This is no warning, because it depends on the system's OpenSSL. */
static void log_key_exchange(void)
{
	struct err why = { 0 };

	if (tls_check_pq(&why) != CODE_OK)
		log_info("Post-quantum key exchange is not available for TLS connections", KV("reason", why.text));
}

/* A member must be able to vote while its key store is unreachable. A first start and a single server need the keys. */
static enum code open_keys(struct run *run)
{
	const struct key_manager_plugin *plugin = run->config.key_manager;

	if (plugin->open_unreachable != NULL && run->config.cluster.enabled &&
	    generations_peek(run->config.data_dir, run->arena) != NULL)
		return plugin->open_unreachable(&run->config, plugin->keys, &run->keys, &run->err);
	return plugin->open(&run->config, plugin->keys, &run->keys, &run->err);
}

static enum code bind_endpoint(struct run *run, struct preflight *preflight, enum config_endpoint_profile profile)
{
	const struct config_endpoint_port *port = &run->config.bundle_endpoint.ports[profile];
	enum code rc;

	if (!port->is_served)
		return CODE_OK;
	rc = endpoint_bind(&run->server, profile, &run->endpoints[profile], &run->err);
	if (port->number == run->config.bind_port) /* a retry could take the closed API port */
		return rc;
	return run->endpoints[profile] != NULL ? preflight_feature(preflight, ENDPOINT_KEY, rc, &run->err) : rc;
}

/* What can be wrong without our having written anything: another server's port, keys that cannot be read, bad options.
 */
static enum code check(struct run *run)
{
	struct preflight preflight = { PREFLIGHT_RUN, &run->config, run->arena, .skips_features = true,
				       .old_settings = run->handover.old_settings };
	struct rlimit core;

	config_notes_log(&run->plugin_notes);
	TRY(run->code); /* of the steps before the first thread */
	if (!run->options.allow_dump)
		memory_protect_secrets(run->config.upstream != NULL && run->config.upstream->is_server);
	else if (monitor_limits_writes() && getrlimit(RLIMIT_CORE, &core) == 0 && core.rlim_cur != 0)
		log_warn("The confinement prevents a core file outside data_dir; to get one, start the server in "
			 "data_dir, use a handler such as systemd-coredump, or set confinement = false");
	if (run->config.cluster.kubernetes != NULL)
		TRY(pod_settle(run->config.data_dir, &run->err));
	warn_of_datastore(&run->config);
	log_key_exchange();
	statsd_prepare(&run->config);
	TRY(key_process_start(&run->config, run->arena, &run->err));
	TRY(checks_run(&preflight, NULL, &run->err));
	TRY(initial_entries_read(&run->config, may_create_state(run), run->arena, &run->initial_entries, &run->err));
	TRY(open_keys(run));
	if (run->config.exchange != NULL)
		run->server.exchange = oidc_new(&run->config.exchange->issuers, "exchange");
	TRY(serve_bind(&run->server, run->loop, &run->serve, &run->err));
	TRY(bind_endpoint(run, &preflight, ENDPOINT_HTTPS_SPIFFE));
	return bind_endpoint(run, &preflight, ENDPOINT_HTTPS_WEB);
}

static enum code build(struct run *run)
{
	struct server *server = &run->server;

	server->config = &run->config;
	server->td = run->config.trust_domain;
	server->server_id = id_of_server(server->td, run->arena);
	server->started_ms = clock_mono_ms();
	server->launch_level = run->config.log.level;
	server->limiters = limiters_new(run->config.ratelimit_attestation, run->config.ratelimit_signing);
	server->keyring = keyring_slot_new();
	server->istio = istio_open(&run->config);
	run->loop = loop_new("main");
	run->reloader = reloader_new(server, &run->options.config, run->arena);
	run->settings = settings_task_new(server, run->reloader, &run->handover, &run->stop, run->arena);
	TRY(check(run));
	TRY(node_open(run->config.data_dir, &run->node, &run->err));
	server->node = node_id(run->node);
	TRY(audit_chain_open(run->config.data_dir, run->config.audit_log_chain, &run->audit, &run->err));
	TRY(initial_entries_mark(&run->config, run->initial_entries, &run->err));
	TRY(open_state(run));
	if (run->config.cluster.enabled)
		TRY(availability_open(server, &server->availability, &run->err));
	if (run->pod != NULL)
		pod_guard_readiness(run->pod, server->availability);
	TRY(refresher_new(server, &server->refresher, &run->err));
	TRY(registrar_new(server, &server->registrar, &run->err));
	TRY(pod_certificates_new(server, &server->pod_certificates, &run->err));
	TRY(rotation_new(server, run->loop, run->keys, &server->rotation, &run->err));
	if (server->availability != NULL)
		run->deputy = deputy_open(server);
	return backups_new(server, run->keys, &server->backups, &run->err);
}

/* --- on the loop --- */

/* Whether the same signal has just arrived by the other way. */
static bool is_duplicate(struct run *run, size_t i)
{
	int64_t *other_ms = &run->signaled_ms[i ^ 1];
	bool duplicate = *other_ms != 0 && clock_mono_ms() - *other_ms < DUPLICATE_MS;

	run->signaled_ms[i] = duplicate ? 0 : clock_mono_ms();
	*other_ms = 0;
	return duplicate;
}

static void heard(uv_signal_t *handle, int number __attribute__((unused)))
{
	struct run *run = handle->data;
	size_t i = (size_t)(handle - run->signals);

	if (is_duplicate(run, i))
		return;
	switch (monitor_signals[i / 2]) {
	case SIGUSR1:
		log_info("Reconfigure signal received", KV("subsystem_name", "reconfigurer"));
		external_reload();
		break;
	case SIGUSR2:
		log_rotate();
		break;
	default:
		hangup_log_stop();
		run->hurry = run->was_signaled;
		run->was_signaled = true;
		if (!run->stop.done)
			wait_done(&run->stop);
		if (run->starting != NULL)
			task_cancel(run->starting);
	}
}

static void listen_for_signals(struct run *run)
{
	for (run->n_signals = 0; run->n_signals < sizeof run->signals / sizeof *run->signals; run->n_signals++) {
		uv_signal_t *handle = &run->signals[run->n_signals];
		int i = (int)run->n_signals / 2;

		uv_signal_init(loop_uv(run->loop), handle);
		handle->data = run;
		uv_signal_start(handle, heard, run->n_signals % 2 == 0 ? monitor_signals[i] : SIGRTMIN + i);
	}
	signal_gaps_replay();
}

/* Once, when this node first answers. */
static void say_ready(struct run *run)
{
	struct replica_cluster cluster;

	if (run->said_ready || replica_cluster(run->server.replica, run->arena, &cluster, NULL) != CODE_OK)
		return;
	run->said_ready = true;
	log_info("Cluster ready", KV("subsystem_name", "raft"), KV("name", cluster.name),
		 KV("role", cluster_role_names[cluster.self->role]), KV("leader", cluster.leader_name));
}

/* A node that may not answer holds no port (availability.md V1). */
static bool set_port(void *ctx, bool open)
{
	struct run *run = ctx;
	struct err err = { 0 };

	for (size_t i = 0; i < ENDPOINT_PROFILES; i++)
		if (run->endpoints[i] != NULL)
			endpoint_set_port(run->endpoints[i], open);
	if (serve_tcp(run->serve, open, &err) == CODE_OK) {
		if (open)
			say_ready(run);
		return true;
	}
	if (log_is_due(&run->port_warned_ms, PORT_WARN_MS))
		log_error("Failed to open the API port; retrying", KV("subsystem_name", "endpoints"),
			  KV("error", err.text));
	return false;
}

/* A planned stop: not ready, but serving, so that balancers leave; then another member leads. A second signal cuts it
 * short. */
static void leave(struct run *run)
{
	const struct config_cluster *cluster = &run->config.cluster;
	int64_t end_ms = clock_mono_ms() + (run->said_ready || run->was_signaled ? cluster->drain_s * 1000 : 0);
	struct replica_view view;
	struct err err = { 0 };

	if (!cluster->enabled)
		return;
	departure_announce(run->server.replica, run->pod != NULL ? DEPARTURE_HOLDING : DEPARTURE_EXITING);
	pod_begin_stop(run->pod, end_ms);
	atomic_store(&run->server.stopping, true);
	log_info("Draining before shutdown: reporting not ready but still serving requests",
		 KV("subsystem_name", "endpoints"), KV_NUM("seconds", cluster->drain_s));
	while (!run->hurry && clock_mono_ms() < end_ms)
		if (task_sleep(DRAIN_POLL_MS) != CODE_OK)
			return;
	if (pod_await_stop(run->pod, &run->hurry))
		rotation_delete_keys(run->server.rotation);
	replica_view(run->server.replica, &view);
	if (view.is_leader && replica_request(run->server.replica, &(struct cluster_request){ REQUEST_TRANSFER },
					      clock_mono_ms() + TRANSFER_MS, &err) != CODE_OK)
		log_info("Failed to transfer leadership before shutdown", KV("subsystem_name", "raft"),
			 KV("reason", err.text));
}

static enum code handle_control(void *ctx, const struct control_request *request, struct buf *reply, struct err *err)
{
	struct run *run = ctx;

	switch (request->command) {
	case CONTROL_RELOAD:
	case CONTROL_CHECK:
		return reloader_handle(run->reloader, request, reply, err);
	case CONTROL_LOCK:
		return restart_lock_take(&run->restart_lock, err);
	case CONTROL_UNLOCK:
		departure_cancel(run->server.replica);
		return CODE_OK;
	}
	return err_set(err, CODE_UNIMPLEMENTED, "the running server does not support this request");
}

static enum code serve_until_stopped(struct run *run)
{
	struct server *server = &run->server;

	backup_overview_publish(server, run->loop);
	TRY(cluster_jobs_start(server, run->loop, &run->err));
	TRY(rotation_init(server->rotation, &run->err));
	TRY(external_serve(server, &run->err));
	TRY(pages_start(server, run->loop, &run->pages, &run->err)); /* before the API opens */
	TRY(history_settings_start(server, &run->err));
	TRY(settings_task_prepare(run->settings, &run->err));
	TRY(initial_entries_write(server, run->initial_entries, &run->err));
	oidc_run(server->exchange, run->loop);
	TRY(serve_start(run->serve, &run->err));
	for (size_t i = 0; i < ENDPOINT_PROFILES; i++) {
		bool exchanges = i == ENDPOINT_HTTPS_WEB && server->exchange != NULL;

		if (run->endpoints[i] != NULL)
			TRY(endpoint_start(run->endpoints[i], run->keys, exchanges ? &exchange_service : NULL,
					   &run->err));
	}
	refresher_start(server->refresher);
	registrar_start(server->registrar);
	pod_certificates_start(server->pod_certificates);
	rotation_run(server->rotation);
	prune_run(server, run->loop);
	attest_run(&run->config, run->loop);
	run->starting = NULL;
	if (server->availability != NULL) {
		availability_run(server->availability, run->loop, sign_is_ready, set_port, run);
		replay_run(server, run->loop);
	}
	backups_start(server->backups);
	run->serves = true;
	reloader_start(run->reloader);
	settings_task_start(run->settings);
	run->conditions = (struct conditions){ server, run->keys, run->reloader };
	conditions_start(&run->conditions);
	run->control = control_open(handle_control, run, run->arena);
	restart_lock_serve(&run->restart_lock, server);
	supervisor_run(server, run->loop);
	blocking_forbid(true);
	task_wait(&run->stop, INT64_MAX);
	leave(run);
	blocking_forbid(false);
	return CODE_OK;
}

/* New settings can make a start wait forever, as for an upstream server. */
static void limit_trial(void *arg)
{
	struct run *run = arg;

	if (task_sleep(fault_number("settings.trial_ms", SETTINGS_TRIAL_MS)) == CODE_OK && run->starting != NULL)
		task_cancel(run->starting);
}

/* The life of the server as one task of the main loop. */
static void live(void *arg)
{
	struct run *run = arg;

	run->starting = task_self();
	if (run->handover.old_settings != NULL)
		task_spawn(run->loop, "limit the start", limit_trial, run);
	if (run->code == CODE_OK)
		run->code = serve_until_stopped(run);
	run->starting = NULL;
	if (run->code != CODE_OK && task_cancelled())
		err_set(&run->err, CODE_DEADLINE_EXCEEDED, "the start did not finish in time; see the log");
	if (run->code != CODE_OK && run->was_signaled)
		run->code = CODE_OK; /* it was told to stop before it had started */
	atomic_store(&run->server.stopping, true);
	availability_stop(run->server.availability);
	registrar_stop(run->server.registrar);
	pod_certificates_stop(run->server.pod_certificates);
	refresher_stop(run->server.refresher); /* answers who waits for it, while they are there */
	for (size_t i = 0; i < ENDPOINT_PROFILES; i++)
		endpoint_stop(run->endpoints[i]);
	serve_stop(run->serve);
	pages_stop(run->pages);
	control_close(run->control);
	signal_gaps_after_loop(run->signals, run->n_signals);
	loop_stop(run->loop);
}

static void take_down(struct run *run)
{
	struct server *server = &run->server;

	deputy_close(run->deputy); /* not in a task: its loop stops here */
	for (size_t i = 0; i < ENDPOINT_PROFILES; i++)
		endpoint_free(run->endpoints[i]);
	external_unserve();
	upstream_close(&run->config);
	rotation_free(server->rotation);
	pod_close(run->pod);
	replica_stop(server->replica);
	pod_free(run->pod);
	deputy_free(run->deputy);
	refresher_free(server->refresher);
	registrar_free(server->registrar);
	pod_certificates_free(server->pod_certificates);
	loop_free(run->loop);
	availability_close(server->availability);
	for (struct attestor *attestor = run->config.attestors; attestor != NULL; attestor = attestor->next)
		attest_close(attestor);
	publish_close(&run->config);
	composers_close(&run->config);
	keyring_slot_free(server->keyring);
	key_manager_close(run->keys); /* no key is left */
	key_process_stop();
	limiters_free(server->limiters);
	oidc_close(server->exchange);
	istio_close(server->istio);
	kube_close();
	audit_chain_close(run->audit);
	node_close(run->node);
	admin_ids_free(server);
}

/* Returns only if the process must exit. */
static void restart_if_due(struct run *run)
{
	const struct handover *next = settings_task_handover(run->settings, run->serves ? NULL : &run->err);

	if (next != NULL && !run->was_signaled && !signal_gaps_has_stop())
		run->code = handover_restart(&run->config, next, &run->err);
}

static int finish(struct run *run, enum code rc)
{
	if (rc == CODE_OK) {
		log_info("Server stopped gracefully");
		return 0;
	}
	systemd_say("", plain_error(run->err.text));
	log_error("Fatal run error", KV("error", plain_error(run->err.text)));
	log_error("Server crashed", KV("error", plain_error(run->err.text)));
	return 1;
}

static void quit(int number)
{
	_exit(128 + number);
}

/* The first process of a container gets no signal that it does not handle, and a start may wait for others for long. */
static void end_by_signals(void)
{
	if (getpid() != 1)
		return;
	signal(SIGTERM, quit);
	signal(SIGINT, quit);
}

static enum code start_monitor(struct run *run)
{
	bool is_credential = reloader_is_credential(run->config.path);
	const struct monitor_options options = {
		.config = &run->config,
		.allow_dump = run->options.allow_dump,
		.expand_env = run->options.config.expand_env,
		.runtime_directory = control_runtime_path(".", run->arena),
		.delivery_socket = is_credential ? control_runtime_path(CONTROL_DELIVERY_SOCKET, run->arena) : NULL,
		.prepare = keys_memory_share_with_children,
		.key_process = key_service_main,
		.backup_file = backup_delegate_handle,
		.check_settings = handover_exec_check,
		.restart = handover_exec_restart,
	};

	TRY(config_plugins(&run->config, run->arena, &run->plugin_notes, &run->err));
	node_main_process = getpid();
	node_await_killed_server(run->config.data_dir);
	if (run->config.cluster.kubernetes != NULL)
		TRY(pod_discard_retired(run->config.data_dir, &run->err));
	return monitor_start(&options, &run->err);
}

static int run_configured(struct run *run)
{
	bool backups_ended;
	int status;

	/* The confinement may hide OpenSSL's configuration and the providers that it names. */
	OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, NULL);
	end_by_signals();
	log_recent_start();
	tighten_umask();
	run->code = start_monitor(run);
	log_queue_start((size_t)fault_number("log.queue", LOG_QUEUE_BYTES));
	log_configured(&run->config, run->arena);
	signal(SIGPIPE, SIG_IGN);
	run->code = build(run);
	if (run->code == CODE_OK)
		listen_for_signals(run);
	task_spawn(run->loop, "run", live, run); /* takes down what stands, if the building failed */
	loop_run(run->loop);
	backups_ended = backups_close(run->server.backups);
	take_down(run);
	restart_if_due(run);
	settings_task_free(run->settings);
	reloader_free(run->reloader);
	status = finish(run, run->code);
	if (backups_ended)
		return status;
	log_flush();
	_exit(status);
}

static enum code load(struct run *run)
{
	struct config_notes notes = { 0 };
	struct err ignored = { 0 };
	enum code rc = handover_load(&run->handover, run->handover.settings, &run->options.config, run->arena,
				     &run->config, &notes, &run->err);

	if (rc == CODE_OK)
		TRY(log_open(&run->config.log, &run->err));
	else if (notes.n > 0)
		log_open(&run->config.log, &ignored); /* what is wrong is in its lines */
	fault_log();
	config_notes_log(&notes);
	return rc;
}

int daemon_main(const struct run_options *options, const struct handover *handover, struct arena *arena)
{
	struct run *run = arena_zalloc(arena, sizeof *run);

	run->arena = arena;
	run->options = *options;
	run->handover = *handover;
	run->options.config.joins = run->options.join[0] != '\0' || getenv(JOIN_TOKEN_VARIABLE) != NULL;
	if (run->handover.purpose != HANDOVER_START)
		return settings_check_main(&run->handover, &run->options.config, arena);
	hangup_catch();
	signal_gaps_before_loop();
	systemd_open();
	if (load(run) != CODE_OK) {
		systemd_say("", plain_error(run->err.text));
		show_error("", run->err.text);
		return 1;
	}
	return run_configured(run);
}
