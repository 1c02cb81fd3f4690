/* SPDX-License-Identifier: Apache-2.0 */
/* What a plugin counts goes to our page of metrics. */
#include "plugin_host/services.h"

#include "base/clock.h"
#include "base/metric.h"
#include "base/string_list.h"
#include "plugin.pb-c.h"

#include <string.h>

static struct metric *series(struct host_question *q, enum metric_kind kind, const char *const *key, size_t n_key, Pb__PluginMetricLabel *const *labels,
			     size_t n_labels)
{
	struct metric_label list[METRIC_LABELS_MAX + 1] = { 0 };
	char *name = strings_join(q->arena, key, n_key, ".");

	for (char *c = name; *c != '\0'; c++)
		if (strchr("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.", *c) == NULL)
			*c = '_';
	for (size_t i = 0; i < n_labels && i < METRIC_LABELS_MAX; i++)
		list[i] = (struct metric_label){ labels[i]->name, labels[i]->value };
	return metric_get(kind, name, list);
}

static struct metric *series_of(struct host_question *q, enum metric_kind kind, const Pb__PluginMetric *from)
{
	return series(q, kind, from->key, from->n_key, from->labels, from->n_labels);
}

static enum code set_gauge(struct host_question *q)
{
	const Pb__PluginMetric *from = q->request;

	metric_set(series_of(q, METRIC_GAUGE, from), (double)from->val);
	return CODE_OK;
}

static enum code add_to_counter(struct host_question *q)
{
	const Pb__PluginMetric *from = q->request;

	metric_add(series_of(q, METRIC_COUNTER, from), from->val > 0 ? (uint64_t)from->val : 0);
	return CODE_OK;
}

static enum code add_sample(struct host_question *q)
{
	const Pb__PluginMetric *from = q->request;

	metric_observe(series_of(q, METRIC_SUMMARY, from), (double)from->val);
	return CODE_OK;
}

/* Prometheus has no such thing, so SPIRE drops it there as well. */
static enum code drop_key(struct host_question *q __attribute__((unused)))
{
	return CODE_OK;
}

static enum code measure_since(struct host_question *q)
{
	const Pb__PluginMeasure *from = q->request;

	metric_observe(series(q, METRIC_SUMMARY, from->key, from->n_key, from->labels, from->n_labels),
		       (double)(clock_wall_ns() - from->time) / 1e6);
	return CODE_OK;
}

static const struct host_method methods[] = {
	{ "SetGauge", &pb__plugin_metric__descriptor, &pb__empty__descriptor, set_gauge },
	{ "IncrCounter", &pb__plugin_metric__descriptor, &pb__empty__descriptor, add_to_counter },
	{ "AddSample", &pb__plugin_metric__descriptor, &pb__empty__descriptor, add_sample },
	{ "EmitKey", &pb__plugin_metric__descriptor, &pb__empty__descriptor, drop_key },
	{ "MeasureSince", &pb__plugin_measure__descriptor, &pb__empty__descriptor, measure_since },
	{ NULL },
};
const struct host_service host_metrics = { "spire.hostservice.common.metrics.v1.Metrics", methods };
