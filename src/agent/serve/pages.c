/* SPDX-License-Identifier: Apache-2.0 */
/* Health and metrics over HTTP. An agent whose server is down is live, because a restart would not help it; where a
 * restart can help, the agent exits (sync/life.c) or fails /live. It is ready while it can serve a workload. */
#include "agent/serve/sockets.h"

#include "agent/serve/pages_tls.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/json_writer.h"
#include "base/problem.h"
#include "base/task.h"
#include "net/statsd.h"
#include "plugin_host/external.h"

enum { PORT_RETRY_MS = 500, PORT_WARN_AFTER = 240 };

static void serve_health(void *ctx, const struct http_request *request, struct http_answer *answer)
{
	const struct agent *agent = ctx;
	bool ready = strcmp(request->path, agent->config->health_ready_path) == 0;
	struct err why = { 0 };

	if (!ready && strcmp(request->path, agent->config->health_live_path) != 0) {
		answer->status = 404;
		buf_puts(&answer->body, "404 page not found\n");
		return;
	}
	answer->content_type = "application/json";
	answer->status = (ready ? sockets_check_ready : sockets_check_live)(agent, &why) != CODE_OK ? 500 : 200;
	json_write_object(&answer->body,
			  J_OBJECT("agent", J_IF(answer->status != 200, J_STR("make_new_x509_err", why.text))));
	buf_put(&answer->body, '\n');
}

static void gauge(const char *name, int64_t value)
{
	metric_set(metric_get(METRIC_GAUGE, name, NULL), (double)value);
}

static void count_open(const struct rpc_socket *socket)
{
	char name[64];

	for (size_t i = 0; socket->services[i] != NULL; i++)
		if (socket->services[i]->open_metric != NULL) {
			snprintf(name, sizeof name, "%ss", socket->services[i]->open_metric);
			gauge(name, (int64_t)socket->open[i]);
		}
}

static void count_bootstrap_attempts(const char *mode, unsigned n)
{
	metric_set(metric_get(METRIC_GAUGE, "bootstrap_attempts", METRIC_LABELS({ "mode", mode })), n);
}

static void export_problems(void)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct job_problem *problems;

	metric_forget(NAME "_problem");
	for (size_t i = 0, n = job_problems(arena, &problems); i < n; i++) {
		const struct problem_info *kind = &problem_kinds[problems[i].kind];
		const char *severity = severity_name(problem_severity(problems[i].kind, kind->degrades, false));

		job_export_problem(&(struct exported_problem){ kind->code, problems[i].subject, "", severity, "" });
	}
}

static void refresh_gauges(void *ctx)
{
	const struct agent *agent = ctx;
	const struct cache *cache = agent->cache;
	int64_t bundles = 0;

	for (const struct bundle *bundle = cache->bundles; bundle != NULL; bundle = bundle->next)
		bundles++;
	metric_set(
		metric_get(METRIC_GAUGE, "started",
			   METRIC_LABELS({ "version", VERSION }, { "trust_domain_id", agent->config->trust_domain })),
		1);
	gauge("uptime_in_ms", clock_mono_ms() - agent->started_ms);
	gauge("bootstraped", agent->has_cached_bundle);
	gauge("bootstrapped", agent->has_cached_bundle);
	count_bootstrap_attempts("bootstrap", agent->rebootstraps ? 0 : agent->bootstrap_attempts);
	count_bootstrap_attempts("rebootstrap", agent->rebootstraps ? agent->bootstrap_attempts : 0);
	gauge("sync_bundles_total", bundles);
	gauge("sync_entries_total", (int64_t)cache->n_records);
	gauge("lru_cache_record_map_size", (int64_t)cache->n_records);
	gauge("lru_cache_svid_map_size", (int64_t)(cache->n_svids - cache->n_stored));
	gauge("jwt_svid_cache_size", (int64_t)cache->n_jwts);
	gauge(NAME "_agent_last_sync_timestamp_seconds", agent_synced_at_s(agent));
	gauge(NAME "_agent_svid_expiry_timestamp_seconds", agent->own.not_after_s);
	gauge(NAME "_agent_disk_failing", agent_check_disk(agent, NULL) != CODE_OK);
	external_fill_gauges();
	export_problems();
	count_open(&agent->sockets->public);
	count_open(&agent->sockets->admin);
}

static void serve_metrics(void *ctx, const struct http_request *request __attribute__((unused)),
			  struct http_answer *answer)
{
	const struct agent *agent = ctx;

	refresh_gauges(ctx);
	answer->content_type = "text/plain; version=0.0.4; charset=utf-8";
	metric_page(&agent->sockets->page, &answer->body);
}

static enum code open_metrics(struct agent *agent, struct err *err)
{
	const struct config *config = agent->config;
	struct sockets *sockets = agent->sockets;

	if (!config->prometheus_enabled || sockets->metrics != NULL)
		return CODE_OK;
	return http_listen(loop_self(), config->prometheus_host, config->prometheus_port, &sockets->metrics_options,
			   &sockets->metrics, err);
}

static enum code open_health(struct agent *agent, struct err *err)
{
	const struct config *config = agent->config;
	const struct http_options health = { .share = SHARE_HEALTH, .handler = serve_health, .ctx = agent };
	struct sockets *sockets = agent->sockets;

	if (!config->health_enabled || sockets->health != NULL)
		return CODE_OK;
	TRY(http_listen(loop_self(), config->health_address, config->health_port, &health, &sockets->health, err));
	log_info("Serving health checks", KV("subsystem_name", "health"), KV("address", config->health_address), KV_NUM("port", config->health_port));
	return CODE_OK;
}

/* In a handover, the previous agent has the ports until it exits. */
static void open_when_free(void *arg)
{
	struct agent *agent = arg;

	for (int64_t attempt = 0; !task_cancelled() && !agent->sockets->is_closing; attempt++) {
		struct err err;
		bool has_metrics = open_metrics(agent, &err) == CODE_OK;

		if (open_health(agent, &err) == CODE_OK && has_metrics)
			return;
		if (attempt == PORT_WARN_AFTER)
			log_warn("Cannot open the health or metrics port; retrying", KV("error", err.text),
				 KV("remedy", "unless the previous agent still runs, choose another address or port"));
		task_sleep(PORT_RETRY_MS);
	}
}

enum code pages_open(struct agent *agent, struct err *err)
{
	const struct config *config = agent->config;
	struct sockets *sockets = agent->sockets;

	sockets->page = config_metric_page(config, sockets->host);
	sockets->statsd = statsd_start(config, refresh_gauges, agent);
	sockets->metrics_options =
		(struct http_options){ .share = SHARE_METRICS, .handler = serve_metrics, .ctx = agent };
	if (config->prometheus_enabled && config->metrics_tls.enabled)
		TRY(agent_pages_tls_new(agent, &sockets->metrics_options, &sockets->metrics_tls, err));
	if (agent->handover != NULL) {
		task_spawn(loop_self(), "open ports", open_when_free, agent);
		return CODE_OK;
	}
	if (open_metrics(agent, err) != CODE_OK) {
		job_report(PROBLEM_METRICS_FAILING, "Prometheus", CODE_UNAVAILABLE, err->text);
		log_warn("Failed to open the metrics port; continuing without metrics",
			 KV("subsystem_name", "telemetry"), KV("error", err->text));
	}
	return open_health(agent, err);
}

static void free_tls(void *tls)
{
	agent_pages_tls_free(tls);
}

void pages_close(struct agent *agent)
{
	struct sockets *sockets = agent->sockets;

	sockets->is_closing = true;
	statsd_stop(TAKE(sockets->statsd));
	http_close(TAKE(sockets->health));
	if (sockets->metrics != NULL)
		http_close_then(TAKE(sockets->metrics), free_tls, TAKE(sockets->metrics_tls));
	else
		agent_pages_tls_free(TAKE(sockets->metrics_tls));
}
