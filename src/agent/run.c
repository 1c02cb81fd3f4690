/* SPDX-License-Identifier: Apache-2.0 */
/* `run` builds an agent, lets it live on the main thread's loop, and takes it down; `validate` reads the same file and starts nothing but external plugins, to ask them. */
#include "agent/run.h"

#include "agent/attest/node.h"
#include "agent/attest/probes.h"
#include "agent/checks.h"
#include "agent/conditions.h"
#include "agent/confinement.h"
#include "agent/reload.h"
#include "agent/restart_delay.h"
#include "agent/serve/handover.h"
#include "agent/sync/stores.h"
#include "base/blocking.h"
#include "base/fault.h"
#include "base/hangup.h"
#include "base/log_queue.h"
#include "base/memory.h"
#include "base/systemd.h"
#include "base/task.h"
#include "cli/print.h"
#include "plugin_host/external.h"
#include "preflight/plugin_version.h"

#include <malloc.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>

#define TEXT_FLAG(field, name, help) FLAG_STRING(struct config_agent_flags, field, name, "", help)
#define BOOL_FLAG(field, name, help) FLAG_BOOL(struct config_agent_flags, field, name, help)

static const struct flag flag_rows[] = {
	FLAG_STRING(struct config_agent_flags, config, "config", "conf/agent/agent.conf",
		    "Path to the configuration file"),
	BOOL_FLAG(expand_env, "expandEnv", "Expand environment variables ($NAME) in the configuration file"),
	TEXT_FLAG(data_dir, "dataDir", "Directory where the agent stores its SVID and trust bundle"),
	{ .name = "joinToken",
	  .type = FLAG_TYPE_STRING,
	  .offset = offsetof(struct config_agent_flags, join_token),
	  .text = "",
	  .secret = true,
	  .help = "Join token for the agent's first attestation" },
	TEXT_FLAG(join_token_file, "joinTokenFile", "Path to a file that contains the join token"),
	TEXT_FLAG(log_file, "logFile", "Path to the log file"),
	TEXT_FLAG(log_format, "logFormat", "'text' or 'json'"),
	TEXT_FLAG(log_level, "logLevel", "Log level: 'debug', 'info', 'warn' or 'error'"),
	BOOL_FLAG(log_source_location, "logSourceLocation", "Ignored: log lines never include the source location"),
	TEXT_FLAG(server_address, "serverAddress", "DNS name or IP address of the servers"),
	FLAG_INT(struct config_agent_flags, server_port, "serverPort", 0, "API port of the servers"),
	TEXT_FLAG(socket_path, "socketPath", "Path to the Workload API socket"),
	TEXT_FLAG(trust_domain, "trustDomain", "Trust domain that the agent belongs to"),
	TEXT_FLAG(trust_bundle, "trustBundle", "Path to the bootstrap trust bundle"),
	TEXT_FLAG(trust_bundle_url, "trustBundleUrl", "URL to download the bootstrap trust bundle from"),
	TEXT_FLAG(trust_bundle_format, "trustBundleFormat", "Format of the bootstrap trust bundle: 'pem' or 'spiffe'"),
	BOOL_FLAG(insecure_bootstrap, "insecureBootstrap",
		  "Bootstrap without verifying the server's certificate (insecure)"),
	{ .name = "retryBootstrap",
	  .type = FLAG_TYPE_BOOL,
	  .offset = offsetof(struct config_agent_flags, retry_bootstrap),
	  .ours = true, /* SPIRE has removed it */
	  .help = "Ignored: the agent always retries" },
	TEXT_FLAG(rebootstrap_mode, "rebootstrapMode",
		  "Whether to bootstrap again when the server's certificate is untrusted: 'never', 'auto' or 'always'"),
	TEXT_FLAG(rebootstrap_delay, "rebootstrapDelay",
		  "How long to tolerate an untrusted server certificate before bootstrapping again, such as 10m"),
	BOOL_FLAG(allow_unauthenticated_verifiers, "allowUnauthenticatedVerifiers",
		  "Serve the local trust bundle to callers that have no identity"),
	{ .name = "allowDump",
	  .type = FLAG_TYPE_BOOL,
	  .offset = offsetof(struct config_agent_flags, allow_dump),
	  .ours = true,
	  .help = "Allow core dumps and debuggers, which expose private keys (by default only root can attach a "
		  "debugger)" },
	BOOL_FLAG(disable_workload_api, "disableWorkloadAPI", "Do not serve the Workload API"),
	BOOL_FLAG(disable_sds_api, "disableSDSAPI", "Do not serve Envoy's SDS"),
	{ .name = "handover",
	  .type = FLAG_TYPE_BOOL,
	  .offset = offsetof(struct config_agent_flags, handover),
	  .ours = true,
	  .help = "Take over the socket from a running agent without a gap, as the Helm chart does. Each agent needs "
		  "its own data and runtime directories, and a NodeAttestor that can attest again" },
	FLAG_END,
};
/* The unit appends TREFOIL_FLAGS, which may override its own flags. */
const struct flag_set agent_run_flags = {
	"run", flag_rows,
	.lenient = "config dataDir joinToken joinTokenFile logFile logFormat logLevel rebootstrapDelay rebootstrapMode "
		   "serverAddress socketPath trustBundle trustBundleFormat trustBundleUrl trustDomain"
};
const struct flag_set agent_validate_flags = { "validate", flag_rows, "[FILE]", .argument = "config",
					       .only_reads = true };

enum { WATCHDOG_MS = 5000 };
enum { LOG_QUEUE_BYTES = 256 << 10 };

static const int signal_numbers[] = { SIGINT, SIGTERM, SIGUSR1, SIGUSR2 };
enum { SIGNALS = sizeof signal_numbers / sizeof signal_numbers[0] };

struct run {
	struct config config;
	struct agent agent;
	struct sockets sockets;
	struct agent_reloader reloader;
	uv_signal_t signals[SIGNALS];
	struct task *life; /* NULL after the task returns */
	bool is_leaving;
	enum code code;
	struct err err;
};

static enum code load(const struct config_agent_flags *flags, struct arena *arena, struct config *config, struct err *err)
{
	struct config_notes notes;
	enum code rc = config_load_agent(flags, arena, config, &notes, err);

	if (rc == CODE_OK)
		TRY(log_open(&config->log, err));
	fault_log();
	config_notes_log(&notes);
	return rc;
}

static enum code load_plugins(struct config *config, struct arena *arena, struct err *err)
{
	struct config_notes notes;
	enum code rc = config_plugins(config, arena, &notes, err);

	config_notes_log(&notes);
	return rc;
}

/* Plugins may take long to start. These would end the process meanwhile, and so they wait. */
static void mask_user_signals(int how)
{
	sigset_t set;

	sigemptyset(&set);
	sigaddset(&set, SIGUSR1);
	sigaddset(&set, SIGUSR2);
	pthread_sigmask(how, &set, NULL);
}

static void leave_and_stop(void *arg)
{
	struct run *run = arg;

	handover_leave(&run->agent);
	if (run->life != NULL)
		task_cancel(run->life);
}

/* A second signal cancels the wait for a handover. */
static void stop(struct run *run)
{
	if (run->agent.handover == NULL || run->is_leaving ||
	    task_spawn(loop_self(), "hand over", leave_and_stop, run) == NULL)
		task_cancel(run->life);
	run->is_leaving = true;
}

static void heard(uv_signal_t *handle, int number)
{
	struct run *run = handle->data;

	if (number == SIGUSR1) {
		external_reload();
	} else if (number == SIGUSR2) {
		log_rotate();
	} else {
		hangup_log_stop();
		stop(run);
	}
}

static void tell_systemd(void *arg)
{
	const struct agent *agent = arg;

	do {
		const char *status = agent->is_failing ? "Cannot sync with a server: serving cached SVIDs"
						       : "Serving workloads";

		if (agent->sockets->public.lost.code != CODE_OK)
			status = agent->sockets->public.lost.text;
		systemd_say("READY=1\nWATCHDOG=1\n", agent->is_unready ? "Not ready: no valid SVID to serve" : status);
	} while (task_sleep(systemd_watchdog_ms(WATCHDOG_MS)) == CODE_OK);
}

static enum code ready(struct agent *agent, struct err *err)
{
	TRY(sockets_open(agent, err));
	blocking_forbid(true);
	task_spawn(loop_self(), "store SVIDs", stores_keep, agent);
	agent_conditions_start(agent);
	if (systemd_listens())
		task_spawn(loop_self(), "notify systemd", tell_systemd, agent);
	return CODE_OK;
}

static void live(void *arg)
{
	struct run *run = arg;

	for (size_t i = 0; i < SIGNALS; i++) {
		uv_signal_init(loop_uv(loop_self()), &run->signals[i]);
		run->signals[i].data = run;
		uv_signal_start(&run->signals[i], heard, signal_numbers[i]);
	}
	mask_user_signals(SIG_UNBLOCK);
	agent_reloader_start(&run->reloader, &run->config, &run->agent.configured_log_level);
	sockets_open_status(&run->agent);
	/* Outside of Kubernetes, an attestor's service may be optional, or may start only after the agent is ready. */
	attestor_probes_start(&run->config, run->agent.pool,
			      run->agent.handover != NULL || getenv("KUBERNETES_SERVICE_HOST") != NULL);
	systemd_say("", "Waiting for the agent's SVID; see `" NAME "-agent status`");
	run->code = pages_open(&run->agent, &run->err);
	if (run->code == CODE_OK)
		run->code = agent_live(&run->agent, &run->err);
	run->life = NULL;
	blocking_forbid(false);
	for (size_t i = 0; i < SIGNALS; i++)
		uv_close((uv_handle_t *)&run->signals[i], NULL);
	sockets_close(&run->agent);
	conn_pool_abort(run->agent.pool);
	loop_stop(loop_self());
}

static enum code check(struct run *run)
{
	OWN_STRUCT(arena) arena = arena_new();

	return agent_checks_run(&(struct preflight){ PREFLIGHT_RUN, &run->config, arena }, &run->err);
}

static enum code build_and_live(struct run *run, struct loop *loop)
{
	TRY(check(run));
	TRY(agent_open(&run->agent, &run->err));
	TRY(workload_attestors_open(&run->config, &run->err));
	TRY(stores_open(&run->config, &run->err));
	run->life = task_spawn(loop, "live", live, run);
	loop_run(loop);
	return run->code;
}

static int run_configured(struct run *run)
{
	struct loop *loop = loop_new("agent");

	loop_disable_heartbeat(loop);
	log_queue_start(LOG_QUEUE_BYTES);
	log_info("Starting agent", KV("data_dir", run->config.data_dir), KV("version", VERSION));
	run->agent = (struct agent){ .config = &run->config,
				     .pool = conn_pool_new(loop),
				     .handover = run->reloader.flags.handover ? &handover_policy : NULL,
				     .ready = ready,
				     .changed = sockets_notify,
				     .sockets = &run->sockets };
	run->code = build_and_live(run, loop);
	conn_pool_abort(run->agent.pool);
	loop_free(loop);
	conn_pool_free(run->agent.pool);
	stores_close(&run->config);
	workload_attestors_close(&run->config);
	sockets_free(&run->agent);
	agent_close(&run->agent);
	if (run->code == CODE_OK) {
		log_info("Agent stopped gracefully");
		return 0;
	}
	systemd_say("", plain_error(run->err.text));
	log_error("Agent crashed", KV("error", plain_error(run->err.text)));
	restart_delay(run->err.text);
	return 1;
}

/* Whether another agent attests this process. Unless it runs as root, it needs access to /proc/PID/exe. */
static bool is_workload(const struct config *config)
{
	return config->agent->trust_bundle_workload_api != NULL || node_attestor_of(config).calls_workload_api;
}

int cmd_agent_run(int argc, char **argv)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct run *run = arena_zalloc(arena, sizeof *run);
	struct config_agent_flags flags;
	int status;

	if (!flags_parse(&agent_run_flags, &flags, arena, argc, argv, NULL, &status))
		return status;
	mask_user_signals(SIG_BLOCK);
	hangup_catch();
	run->reloader.flags = flags;
	systemd_open();
	umask(umask(0) | 0027);
	mallopt(M_ARENA_MAX, 1);                          /* its other threads do little */
	memory_release_relocations();
	if (load(&flags, arena, &run->config, &run->err) == CODE_OK &&
	    load_plugins(&run->config, arena, &run->err) == CODE_OK) {
		if (!flags.allow_dump)
			memory_protect_secrets(is_workload(&run->config));
		agent_confine(&run->config);
		return run_configured(run);
	}
	systemd_say("", plain_error(run->err.text));
	show_error("", run->err.text);
	return 1;
}

static enum code validate(const struct config_agent_flags *flags, struct arena *arena, struct err *err)
{
	struct config config;
	struct preflight preflight = { PREFLIGHT_VALIDATE, &config, arena };
	enum code rc;

	preflight_assume_credentials();
	TRY(load(flags, arena, &config, err));
	rc = load_plugins(&config, arena, err);
	if (rc != CODE_OK) /* the other checks need the settings in a hidden plugin_data_file */
		return preflight_excuse(&preflight, rc, err);
	if (flags_are_spires())
		return agent_checks_run_basic(&preflight, err);
	plugin_versions_print(&config, arena);
	return agent_checks_run(&preflight, err);
}

int cmd_agent_validate(int argc, char **argv)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct config_agent_flags flags;
	struct err err;
	int status;

	if (!flags_parse(&agent_validate_flags, &flags, arena, argc, argv, NULL, &status))
		return status;
	if (validate(&flags, arena, &err) != CODE_OK) {
		show_error("SPIRE agent configuration file is invalid: ", err.text);
		return 1;
	}
	printf("SPIRE agent configuration file is valid.\n");
	return 0;
}
