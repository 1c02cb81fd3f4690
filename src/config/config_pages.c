/* SPDX-License-Identifier: Apache-2.0 */
/* health_checks {} and telemetry {}, of servers and of agents. */
#include "config/config_raw.h"

#include "base/gotext.h"
#include "base/id.h"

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
	for (size_t i = 0; i < raw->authorized_spiffe_ids.n; i++)
		if (id_parse(raw->authorized_spiffe_ids.items[i], c->arena, &id, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid authorized SPIFFE ID %s",
					go_quoted(c->arena, raw->authorized_spiffe_ids.items[i]));
	return CODE_OK;
}

/* Of the labels that all measurements have. The others tell them apart. */
static bool has_label(struct check *c, const struct raw_telemetry *raw, const char *name)
{
	for (size_t i = 0; i < raw->blocked_labels.n; i++)
		if (strcmp(raw->blocked_labels.items[i], "host") != 0 && strcmp(raw->blocked_labels.items[i], "trust_domain") != 0 &&
		    strcmp(name, "host") == 0)
			NOTE(c, LOG_WARN,
			     "Ignoring a label in BlockedLabels; only host and trust_domain can be blocked",
			     KV("label", raw->blocked_labels.items[i]));
	return !strings_have(&raw->blocked_labels, name) && (raw->allowed_labels.n == 0 || strings_have(&raw->allowed_labels, name));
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
	out->trust_domain_label = raw->trust_domain_label == TRI_TRUE && has_label(c, raw, "trust_domain");
	out->hostname_label = raw->hostname_label == TRI_TRUE && has_label(c, raw, "host");
	out->allowed_prefixes = raw->allowed_prefixes;
	out->blocked_prefixes = raw->blocked_prefixes;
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
