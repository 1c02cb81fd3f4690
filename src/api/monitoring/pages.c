/* SPDX-License-Identifier: Apache-2.0 */
/* Health and metrics. Health is asked for, not polled: the checks are a few reads, made when somebody wants to know. */
#include "api/monitoring/pages.h"

#include "api/monitoring/gauges.h"
#include "api/monitoring/pages_tls.h"
#include "api/status/diagnostics.h"
#include "authority/rotation/rotate.h"
#include "authority/sign.h"
#include "availability/availability.h"
#include "base/host_name.h"
#include "base/job.h"
#include "base/json_writer.h"
#include "base/limits.h"
#include "base/metric.h"
#include "ca/x509.h"
#include "net/http.h"
#include "net/statsd.h"
#include "plugin_host/external.h"

#include <stdlib.h>
#include <string.h>

enum { ROTATION_FAILURES_MAX = 10 };

struct pages {
	struct server *server;
	struct reader *reader;
	struct http_server *health, *metrics;
	struct pages_tls *tls; /* of `metrics`; NULL: plain */
	uint64_t *backup_failures; /* for gauges_fill */
	struct statsd *statsd;
	char host[256];
	struct metric_page_options page;
};

/* --- health --- */

/* One member of the body: {} when fine, {"key":"why"} when not. */
static bool put_check(struct buf *out, const char *name, const char *key, enum code rc, const struct err *err)
{
	json_write(out, J_OBJECT(name, J_IF(rc != CODE_OK, J_STR(key, err->text))));
	return rc == CODE_OK;
}

static enum code check_store(struct pages *pages, uint64_t *bundles, uint64_t *own, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	TRY(view_open(pages->reader, &view, err));
	TRY(view_bundle_count(view, bundles, err));
	return view_bundle_version(view, pages->server->td, own, err);
}

/* Signs for a name that no workload may have, as SPIRE's check does; or a member would, for a node whose own authority
 * agents cannot know yet. Where a signature is waited for, and paid for, it is only asked whether one could be had. */
static enum code check_signing(struct pages *pages, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(keyring) keyring = keyring_current(pages->server->keyring);
	OWN_BUF spki = { 0 };
	struct x509_request request = { .ttl_s = 60, .now_s = replica_now_ms(pages->server->replica) / 1000 };
	struct x509_svid svid;

	if (keyring == NULL)
		return err_set(err, CODE_INTERNAL, "X509 CA is not available for signing");
	TRY(sign_check_begun(pages->server, err));
	TRY(sign_check_plugins(pages->server, err));
	if (keyring->x509 == NULL && !has_no_cluster(pages->server->availability))
		return sign_is_ready(pages->server)
			       ? CODE_OK
			       : err_set(err, CODE_INTERNAL,
					 "this node cannot sign yet, and no member that can sign is reachable");
	/* An expired CA fails below, before it signs. */
	if (keyring->x509 != NULL && key_waits(keyring->x509->key) && keyring->x509->not_after_s >= request.now_s)
		return sign_by_others(pages->server, AUTHORITY_X509) ? CODE_OK : key_check(keyring->x509->key, err);
	TRY(key_public_der(keyring->server_key, &spki, err));
	request.spki = (struct span){ spki.data, spki.len };
	request.spiffe_id = arena_printf(arena, "spiffe://%s/for/health/check/only", pages->server->td);
	return x509_issue(keyring->x509, &request, arena, &svid, err);
}

static enum code check_rotation(struct pages *pages, struct err *err)
{
	if (rotation_failures(pages->server->rotation) > ROTATION_FAILURES_MAX)
		return err_set(err, CODE_INTERNAL, "rotations exceed the threshold number of failures");
	return CODE_OK;
}

/* peers.md "Health". */
static void put_raft(struct pages *pages, struct buf *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster;
	uint64_t lag;

	if (replica_cluster(pages->server->replica, arena, &cluster, NULL) != CODE_OK)
		return;
	lag = cluster.commit > cluster.applied ? cluster.commit - cluster.applied : 0;
	json_write(out, J_OBJECT(NAME ".raft", J_STR("role", cluster_role_names[cluster.self->role]),
				 J_STR("leader", cluster.leader_name), J_NUM("lag", lag)));
}

/* Only when it is so: the body is SPIRE's else. */
static bool put_stuck(struct buf *out)
{
	struct err err = { 0 };
	char name[LOOP_NAME];

	if (!loops_are_stuck(LOOP_STUCK_MS, name))
		return false;
	err_set(&err, CODE_INTERNAL, "event loop '%s' has been blocked for at least %d s", name, LOOP_STUCK_MS / 1000);
	put_check(out, NAME ".loops", "stuck_err", err.code, &err);
	return true;
}

/* All places for calls are taken: callers do better at another node. Only when it is so, too. */
static void put_short(struct buf *out)
{
	struct err err = { 0 };

	if (!quota_is_short())
		return;
	err_set(&err, CODE_RESOURCE_EXHAUSTED, "new calls are rejected: the limit of %d calls in flight is reached",
		LIMIT_CALLS_TCP);
	put_check(out, NAME ".calls", "refused_err", err.code, &err);
}

static void put_plugin(const struct external_state *state, void *ctx)
{
	OWN_BUF key = { 0 };

	if (state->runs)
		return;
	buf_printf(&key, "%s %s", state->type, state->name);
	json_write(ctx, J_STR(buf_text(&key), state->why[0] != '\0' ? state->why : "the plugin is starting"));
}

/* External plugins that do not run, only when there are any. They are started again by themselves, and what needs none of them goes on. */
static void put_plugins(struct buf *out)
{
	OWN_BUF list = { 0 };

	external_each(put_plugin, &list);
	if (list.len > 0)
		json_write(out, J_OBJECT(NAME ".plugins", J_FROM(&list)));
}

/* Why a node that is well is not ready all the same. Only when it is so, too. */
static void put_service(const struct pages *pages, struct buf *out)
{
	struct err err = { 0 };

	if (availability_check(pages->server, &err) != CODE_OK)
		put_check(out, NAME ".service", "not_ready_err", err.code, &err);
}

static bool put_health(struct pages *pages, struct buf *out, bool *stuck)
{
	struct err err = { 0 };
	uint64_t bundles = 0, own = 0;
	bool well = true;
	enum code rc;

	json_write(out, J_BEGIN_OBJECT(NULL));
	rc = check_store(pages, &bundles, &own, &err);
	well &= put_check(out, "catalog.datastore", "list_bundle_err", rc, &err);
	if (rc == CODE_OK && own == 0)
		rc = err_set(&err, CODE_NOT_FOUND, "bundle not found");
	well &= put_check(out, "server", "get_bundle_err", rc, &err);
	rc = check_signing(pages, &err);
	well &= put_check(out, "server.ca", "sign_x509_svid_err", rc, &err);
	rc = check_rotation(pages, &err);
	put_check(out, "server.ca.rotator", "rotation_err", rc, &err);
	/* An upstream CA's outage affects all members, so those that can sign stay ready. `status` warns. */
	if (has_no_cluster(pages->server->availability))
		well &= rc == CODE_OK;
	else
		put_raft(pages, out);
	put_service(pages, out);
	put_plugins(out);
	put_short(out);
	*stuck = put_stuck(out);
	json_write(out, J_END_OBJECT);
	buf_put(out, '\n');
	return well && !*stuck;
}

static void serve_health(void *ctx, const struct http_request *request, struct http_answer *answer)
{
	struct pages *pages = ctx;
	const struct config *config = pages->server->config;
	const struct availability *state = pages->server->availability;
	bool ready = strcmp(request->path, config->health_ready_path) == 0, well, stuck;

	if (!ready && strcmp(request->path, config->health_live_path) != 0) {
		answer->status = 404;
		buf_puts(&answer->body, "404 page not found\n");
		return;
	}
	answer->content_type = "application/json";
	well = put_health(pages, &answer->body, &stuck);
	if (ready)
		well = well && availability_check(pages->server, NULL) == CODE_OK && !quota_is_short();
	else if (!has_no_cluster(state))
		well = !stuck; /* a node that may not answer is alive: to end it would not help it */
	if (!well)
		answer->status = 500;
}

/* --- metrics --- */

static void refresh_gauges(void *ctx)
{
	struct pages *pages = ctx;

	gauges_fill(pages->server, pages->reader, pages->backup_failures);
}

static void serve_metrics(void *ctx, const struct http_request *request __attribute__((unused)), struct http_answer *answer)
{
	struct pages *pages = ctx;

	answer->content_type = "text/plain; version=0.0.4; charset=utf-8";
	diagnostics_note_scrape();
	refresh_gauges(pages);
	metric_page(&pages->page, &answer->body);
}

/* --- both --- */

static enum code start_health(struct pages *pages, struct loop *loop, struct err *err)
{
	const struct config *config = pages->server->config;
	const struct http_options options = {
		.share = SHARE_HEALTH, .handler = serve_health, .ctx = pages, .skips_proxy_header = true
	};
	OWN_BUF address = { 0 };

	TRY(http_listen(loop, config->health_address, config->health_port, &options, &pages->health, err));
	buf_printf(&address, "%s:%d", config->health_address, config->health_port);
	log_info("Serving health checks", KV("address", buf_text(&address)), KV("subsystem_name", "health"));
	return CODE_OK;
}

static enum code listen_for_metrics(struct pages *pages, struct loop *loop, struct err *err)
{
	const struct config *config = pages->server->config;
	struct http_options options = { .share = SHARE_METRICS, .handler = serve_metrics, .ctx = pages };
	struct listener *listener;

	if (config->metrics_tls.enabled)
		TRY(pages_tls_new(pages->server, pages->reader, &options, &pages->tls, err));
	TRY(listener_tcp(loop, config->prometheus_host, config->prometheus_port, &listener, err));
	pages->metrics = http_serve(loop, listener, &options);
	return CODE_OK;
}

static void start_metrics(struct pages *pages, struct loop *loop)
{
	const struct config *config = pages->server->config;
	struct err err = { 0 };
	OWN_BUF text = { 0 };

	if (!host_is_loopback(config->prometheus_host))
		log_warn("Server is now configured to accept remote network connections for Prometheus stats collection. Please ensure access to this port is tightly controlled",
			 KV("subsystem_name", "telemetry"));
	log_info("Starting prometheus exporter", KV("host", config->prometheus_host), KV_NUM("port", config->prometheus_port),
		 KV("subsystem_name", "telemetry"));
	if (listen_for_metrics(pages, loop, &err) == CODE_OK)
		return;
	job_report(PROBLEM_METRICS_FAILING, "Prometheus", CODE_UNAVAILABLE, err.text);
	buf_printf(&text, "Prometheus listener stopped unexpectedly: %s", err.text);
	log_warn(buf_text(&text), KV("subsystem_name", "telemetry"));
}

enum code pages_start(struct server *server, struct loop *loop, struct pages **out, struct err *err)
{
	const struct config *config = server->config;
	struct pages *pages;
	struct reader *reader;

	TRY(replica_reader(server->replica, &reader, err));
	pages = xcalloc(1, sizeof *pages);
	pages->server = server;
	pages->reader = reader;
	pages->backup_failures = xcalloc(config->n_backups + 1, sizeof *pages->backup_failures);
	pages->page = config_metric_page(config, pages->host);
	pages->statsd = statsd_start(config, refresh_gauges, pages);
	diagnostics_set_gauges(refresh_gauges, pages);
	if (config->prometheus_enabled)
		start_metrics(pages, loop);
	if (config->health_enabled && start_health(pages, loop, err) != CODE_OK) {
		pages_stop(pages);
		return err->code;
	}
	*out = pages;
	return CODE_OK;
}

static void free_tls(void *tls)
{
	pages_tls_free(tls);
}

void pages_stop(struct pages *pages)
{
	if (pages == NULL)
		return;
	diagnostics_set_gauges(NULL, NULL);
	gauges_forget_states();
	statsd_stop(pages->statsd);
	http_close(pages->health);
	if (pages->metrics != NULL)
		http_close_then(pages->metrics, free_tls, pages->tls); /* its connections end first */
	else
		pages_tls_free(pages->tls);
	reader_close(pages->reader);
	free(pages->backup_failures);
	free(pages);
}
