/* SPDX-License-Identifier: Apache-2.0 */
/* The StatsD and DogStatsD text formats, and SPIRE's filters of names and labels. */
#include "net/statsd_line.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

/* Replaces the characters that would end the field or the line. */
static void put_field(struct buf *out, const char *text, size_t len)
{
	for (size_t i = 0; i < len; i++)
		buf_put(out, strchr(": |,\n", text[i]) != NULL ? '_' : (uint8_t)text[i]);
}

static void put_text(struct buf *out, const char *text)
{
	put_field(out, text, strlen(text));
}

static void put_name(struct buf *out, const char *prefix, const struct metric_update *update)
{
	static const char seconds[] = "_seconds";
	const char *key = update->key;
	size_t len = strlen(key);

	if (strncmp(key, NAME "_", strlen(NAME "_")) != 0) {
		put_text(out, prefix);
		buf_put(out, '.');
	}
	if (update->kind == METRIC_HISTOGRAM && len > strlen(seconds) &&
	    strcmp(key + len - strlen(seconds), seconds) == 0) {
		put_field(out, key, len - strlen(seconds));
		buf_puts(out, "_milliseconds"); /* the unit of StatsD's timers */
	} else {
		put_field(out, key, len);
	}
}

/* Returns the length of the longest prefix of `name` in the list, or -1. */
static ptrdiff_t longest_prefix(const struct strings *prefixes, const char *name)
{
	ptrdiff_t longest = -1;

	for (size_t i = 0; i < prefixes->n; i++) {
		size_t len = strlen(prefixes->items[i]);

		if ((ptrdiff_t)len > longest && strncmp(name, prefixes->items[i], len) == 0)
			longest = (ptrdiff_t)len;
	}
	return longest;
}

static bool is_blocked(const struct config *config, const char *name)
{
	ptrdiff_t blocked = longest_prefix(&config->blocked_prefixes, name);

	return blocked >= 0 && blocked >= longest_prefix(&config->allowed_prefixes, name);
}

static bool is_allowed(const struct config *config, const struct metric_label *label)
{
	return label->value != NULL && !strings_have(&config->blocked_labels, label->name) &&
	       (config->allowed_labels.n == 0 || strings_have(&config->allowed_labels, label->name));
}

enum { LABELS_MAX = METRIC_LABELS_MAX + 2 };

static size_t select_labels(const struct statsd_format *format, const struct metric_update *update,
			    struct metric_label out[LABELS_MAX])
{
	const struct metric_label common[] = { { "trust_domain", format->trust_domain }, { "host", format->host } };
	size_t n = 0;

	for (size_t i = 0; i < update->n_labels + 2; i++) {
		const struct metric_label *label =
			i < update->n_labels ? &update->labels[i] : &common[i - update->n_labels];

		if (is_allowed(format->config, label))
			out[n++] = *label;
	}
	return n;
}

static void put_tag(struct buf *out, bool is_first, const char *name, const char *value)
{
	buf_puts(out, is_first ? "|#" : ",");
	put_text(out, name);
	if (value[0] != '\0') {
		buf_put(out, ':');
		put_text(out, value);
	}
}

/* Datadog's library sends these values unchanged, so a version such as "1:2.0" keeps its colon. */
void statsd_global_tags(struct buf *out)
{
	static const char *const tags[][2] = {
		{ "DD_ENTITY_ID", "dd.internal.entity_id" },
		{ "DD_ENV", "env" },
		{ "DD_SERVICE", "service" },
		{ "DD_VERSION", "version" },
	};

	for (size_t i = 0; i < sizeof tags / sizeof tags[0]; i++) {
		const char *value = getenv(tags[i][0]);

		if (value == NULL || value[0] == '\0')
			continue;
		buf_printf(out, "%s%s:", out->len == 0 ? "|#" : ",", tags[i][1]);
		for (const char *c = value; *c != '\0'; c++)
			if (*c != '\n')
				buf_put(out, *c == '|' ? '_' : (uint8_t)*c);
	}
}

static void put_value(struct buf *out, bool has_tags, const struct metric_update *update)
{
	bool is_timer = update->kind == METRIC_SUMMARY || update->kind == METRIC_HISTOGRAM;
	double value = update->kind == METRIC_HISTOGRAM ? update->value * 1000 : update->value;

	if (has_tags && !is_timer && value == floor(value))
		buf_printf(out, ":%.0f|", value);
	else
		buf_printf(out, ":%f|", value);
	if (is_timer)
		buf_puts(out, "ms");
	else
		buf_put(out, update->kind == METRIC_COUNTER ? 'c' : 'g');
}

void statsd_line(const struct statsd_format *format, bool has_tags, const struct metric_update *update, struct buf *out)
{
	struct metric_label labels[LABELS_MAX];
	size_t start = out->len, n = select_labels(format, update, labels);

	/* Datadog drops a silent gauge automatically, and the timestamp 0 would trigger expiry alerts. */
	if (has_tags && update->is_removed &&
	    (strstr(update->key, "_timestamp_") != NULL || strstr(update->key, "_authority_not_") != NULL))
		return;
	put_name(out, format->config->metric_prefix, update);
	if (!isfinite(update->value) || is_blocked(format->config, buf_text(out) + start)) {
		out->len = start;
		return;
	}
	for (size_t i = 0; i < n && !has_tags; i++) {
		buf_put(out, '.');
		put_text(out, labels[i].value);
	}
	put_value(out, has_tags, update);
	if (has_tags && format->global_tags.len > 0)
		buf_append(out, format->global_tags.data, format->global_tags.len);
	for (size_t i = 0; i < n && has_tags; i++)
		put_tag(out, i == 0 && format->global_tags.len == 0, labels[i].name, labels[i].value);
	buf_put(out, '\n');
}
