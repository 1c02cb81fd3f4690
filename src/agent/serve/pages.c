/* SPDX-License-Identifier: Apache-2.0 */
/* Health and metrics over HTTP. An agent whose server is down is live, because a restart would not help it; where a
 * restart can help, the agent exits (sync/life.c) or fails /live. It is ready while it can serve a workload. */
#include "agent/serve/sockets.h"

#include "agent/serve/pages_tls.h"
#include "base/clock.h"
#include "base/json_writer.h"
#include "net/http.h"
#include "net/statsd.h"
#include "plugin_host/external.h"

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
	/* A restart can mount the socket's directory again, but would take the path from a successor. */
	if (!ready && agent->sockets->public.lost.code != CODE_ALREADY_EXISTS)
		why = agent->sockets->public.lost;
	answer->status = (ready ? sockets_check_ready(agent, &why) : why.code) != CODE_OK ? 500 : 200;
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
	count_bootstrap_attempts("bootstrap", agent->rebootstraps ? 0 : agent->bootstrap_attempts);
	count_bootstrap_attempts("rebootstrap", agent->rebootstraps ? agent->bootstrap_attempts : 0);
	gauge("sync_bundles_total", bundles);
	gauge("sync_entries_total", (int64_t)cache->n_records);
	gauge("lru_cache_record_map_size", (int64_t)cache->n_records);
	gauge("lru_cache_svid_map_size", (int64_t)(cache->n_svids - cache->n_stored));
	gauge(NAME "_agent_last_sync_timestamp_seconds", agent_synced_at_s(agent));
	gauge(NAME "_agent_svid_expiry_timestamp_seconds", agent->own.not_after_s);
	gauge(NAME "_agent_disk_failing", agent_check_disk(agent, NULL) != CODE_OK);
	external_fill_gauges();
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
	struct http_options options = { .share = SHARE_METRICS, .handler = serve_metrics, .ctx = agent };

	if (config->metrics_tls.enabled)
		TRY(agent_pages_tls_new(agent, &options, &agent->sockets->metrics_tls, err));
	if (http_listen(loop_self(), config->prometheus_host, config->prometheus_port, &options,
			&agent->sockets->metrics, err) != CODE_OK)
		log_warn("Failed to open the metrics port; continuing without metrics",
			 KV("subsystem_name", "telemetry"), KV("error", err->text));
	return CODE_OK;
}

enum code pages_open(struct agent *agent, struct err *err)
{
	const struct config *config = agent->config;
	const struct http_options health = { .share = SHARE_HEALTH, .handler = serve_health, .ctx = agent };
	struct sockets *sockets = agent->sockets;

	sockets->page = config_metric_page(config, sockets->host);
	sockets->statsd = statsd_start(config, refresh_gauges, agent);
	if (config->prometheus_enabled)
		TRY(open_metrics(agent, err));
	if (!config->health_enabled)
		return CODE_OK;
	TRY(http_listen(loop_self(), config->health_address, config->health_port, &health, &sockets->health, err));
	log_info("Serving health checks", KV("subsystem_name", "health"), KV("address", config->health_address), KV_NUM("port", config->health_port));
	return CODE_OK;
}

static void free_tls(void *tls)
{
	agent_pages_tls_free(tls);
}

void pages_close(struct agent *agent)
{
	struct sockets *sockets = agent->sockets;

	statsd_stop(TAKE(sockets->statsd));
	http_close(TAKE(sockets->health));
	if (sockets->metrics != NULL)
		http_close_then(TAKE(sockets->metrics), free_tls, TAKE(sockets->metrics_tls));
	else
		agent_pages_tls_free(TAKE(sockets->metrics_tls));
}
