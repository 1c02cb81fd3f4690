/* SPDX-License-Identifier: Apache-2.0 */
/* health_checks {} and telemetry {}, of servers and of agents. */
#include "config/config_raw.h"

#include "base/gotext.h"
#include "base/host_name.h"
#include "base/id.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum code check_health(struct check *c, struct err *err)
{
	const struct raw_health_checks *raw = &c->raw->health_checks;
	struct config *out = c->out;
	int64_t port;

	out->health_enabled = raw->listener_enabled == TRI_TRUE;
	out->health_address = trim_brackets(c->arena, raw->bind_address);
	out->health_live_path = raw->live_path;
	out->health_ready_path = raw->ready_path;
	if (go_parse_int(raw->bind_port, &port) != GO_INT_OK || port < 0 || port > 65535)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "health_checks.bind_port: expected a port from 0 to 65535, got %s",
			       go_quoted(c->arena, raw->bind_port));
	out->health_port = (int)port;
	return CODE_OK;
}

/* SPIRE's texts. */
static enum code check_metrics_tls(struct check *c, const struct raw_prometheus_tls *raw, struct err *err)
{
	struct config_metrics_tls *out = &c->out->metrics_tls;
	struct spiffe_id id;

	*out = (struct config_metrics_tls){
		.enabled = raw->there,
		.own_svid = raw->use_spire_svid == TRI_TRUE,
		.cert_file = raw->cert_file,
		.key_file = raw->key_file,
		.client_ca_file = raw->client_ca_file,
		.authorized_ids = raw->authorized_spiffe_ids,
	};
	if (!raw->there)
		return CODE_OK;
	if (out->own_svid && (raw->cert_file != NULL || raw->key_file != NULL))
		return err_set(err, CODE_INVALID_ARGUMENT, "cert_file and key_file cannot be configured when use_spire_svid is enabled");
	if (!out->own_svid && (raw->cert_file == NULL || raw->key_file == NULL))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "cert_file and key_file must both be configured unless use_spire_svid is enabled");
	if (raw->authorized_spiffe_ids.n > 0 && raw->client_ca_file != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "client_ca_file cannot be configured with authorized_spiffe_ids");
	if (raw->authorized_spiffe_ids.n > 0)
		allow_empty(&c->decoder, "telemetry.Prometheus.tls.client_ca_file");
	if (raw->client_ca_file != NULL)
		allow_empty(&c->decoder, "telemetry.Prometheus.tls.authorized_spiffe_ids");
	for (size_t i = 0; i < raw->authorized_spiffe_ids.n; i++)
		if (id_parse(raw->authorized_spiffe_ids.items[i], c->arena, &id, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid authorized SPIFFE ID %s",
					go_quoted(c->arena, raw->authorized_spiffe_ids.items[i]));
	return CODE_OK;
}

/* Prometheus needs the other labels to tell time series apart. */
static void note_blocked_labels(struct check *c, const struct strings *labels)
{
	for (size_t i = 0; i < labels->n; i++)
		if (strcmp(labels->items[i], "host") != 0 && strcmp(labels->items[i], "trust_domain") != 0)
			NOTE(c, LOG_WARN,
			     "Ignoring a label in BlockedLabels for Prometheus; only host and trust_domain can be "
			     "blocked there",
			     KV("label", labels->items[i]));
}

static bool has_label(const struct raw_telemetry *raw, const char *name)
{
	return !strings_have(&raw->blocked_labels, name) && (raw->allowed_labels.n == 0 || strings_have(&raw->allowed_labels, name));
}

/* Completes an address as datadog-go 4.8 does. DD_AGENT_HOST may also include a port, or name a socket. */
static const char *datadog_address(struct arena *arena, const char *address)
{
	const char *port = NULL;

	if (strchr(address, ':') != NULL)
		return address;
	if (address[0] == '\0') {
		address = getenv("DD_AGENT_HOST") ?: "";
		port = getenv("DD_DOGSTATSD_PORT");
	}
	if (address[0] == '\0' || strchr(address, '/') != NULL || host_port(address) != NULL)
		return address;
	return arena_printf(arena, "%s:%s", address, port != NULL && port[0] != '\0' ? port : "8125");
}

static bool parse_collector(struct arena *arena, struct config_statsd *sink)
{
	static const char scheme[] = "unix://";
	const char *colon = strrchr(sink->address, ':');
	char *end;
	long port;

	if (sink->has_tags && strncmp(sink->address, scheme, strlen(scheme)) == 0) {
		const char *path = sink->address + strlen(scheme);

		sink->unix_path = arena_printf(arena, "/%s", path + strspn(path, "/"));
		return true;
	}
	if (colon == NULL)
		return false;
	port = strtol(colon + 1, &end, 10);
	sink->port = (uint16_t)port;
	sink->host = trim_brackets(arena, arena_strndup(arena, sink->address, (size_t)(colon - sink->address)));
	if (sink->host[0] == '\0')
		sink->host = "localhost";
	return *end == '\0' && port > 0 && port <= UINT16_MAX && strchr(sink->host, '/') == NULL;
}

/* A bad address is only a warning: no fault of a collector may stop the program. */
static void add_sinks(struct check *c, const struct blocks *blocks, bool has_tags, struct config_statsd *sinks)
{
	const struct raw_sink *raw = blocks->items;

	for (size_t i = 0; i < blocks->n; i++) {
		struct config_statsd sink = { has_tags, raw[i].address != NULL ? raw[i].address : "" };

		if (has_tags)
			sink.address = datadog_address(c->arena, sink.address);
		if (parse_collector(c->arena, &sink))
			sinks[c->out->n_statsd++] = sink;
		else
			NOTE(c, LOG_WARN, "Ignoring a metrics sink with an invalid address",
			     KV("key", has_tags ? "telemetry.DogStatsd" : "telemetry.Statsd"),
			     KV("address", sink.address),
			     KV("expected", has_tags ? "HOST:PORT or unix:///PATH" : "HOST:PORT"));
	}
}

static void check_sinks(struct check *c, const struct raw_telemetry *raw)
{
	struct config_statsd *sinks = arena_alloc(c->arena, (raw->statsd.n + raw->dog_statsd.n) * sizeof *sinks);
	struct config *out = c->out;

	add_sinks(c, &raw->statsd, false, sinks);
	add_sinks(c, &raw->dog_statsd, true, sinks);
	out->statsd = sinks;
	out->metrics_enabled = raw->prometheus.there || out->n_statsd > 0;
	out->allowed_labels = raw->allowed_labels;
	out->blocked_labels = raw->blocked_labels;
	if (raw->prometheus.there || out->n_statsd == 0)
		note_blocked_labels(c, &raw->blocked_labels);
}

enum code check_telemetry(struct check *c, struct err *err)
{
	const struct raw_telemetry *raw = &c->raw->telemetry;
	struct config *out = c->out;
	long long port = raw->prometheus.port;

	out->prometheus_enabled = raw->prometheus.there;
	out->prometheus_host = trim_brackets(c->arena, raw->prometheus.host);
	out->prometheus_port = (int)port;
	out->metric_prefix = raw->metric_prefix;
	out->trust_domain_label = raw->trust_domain_label == TRI_TRUE && has_label(raw, "trust_domain");
	out->hostname_label = raw->hostname_label == TRI_TRUE && has_label(raw, "host");
	out->allowed_prefixes = raw->allowed_prefixes;
	out->blocked_prefixes = raw->blocked_prefixes;
	check_sinks(c, raw);
	if (port < 0 || port > 65535)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "telemetry.Prometheus.port: expected a port from 0 to 65535, got %lld", port);
	if (check_metrics_tls(c, &raw->prometheus.tls, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "telemetry.Prometheus.tls");
	return CODE_OK;
}

struct metric_page_options config_metric_page(const struct config *config, char host[256])
{
	host[255] = '\0';
	gethostname(host, 255);
	return (struct metric_page_options){
		.prefix = config->metric_prefix,
		.host = config->hostname_label ? host : NULL,
		.trust_domain = config->trust_domain_label ? config->trust_domain : NULL,
		.allowed = config->allowed_prefixes.items,
		.n_allowed = config->allowed_prefixes.n,
		.blocked = config->blocked_prefixes.items,
		.n_blocked = config->blocked_prefixes.n,
	};
}
