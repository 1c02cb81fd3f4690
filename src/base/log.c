/* SPDX-License-Identifier: Apache-2.0 */
/* The log: lines as logrus' text and JSON formatters write them, since people grep them.
 *
 * This file formats them. log_queue.c queues them, and log_output.c writes them. */
#include "base/log.h"

#include "base/arena.h"
#include "base/blocking.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/gojson.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/json_writer.h"
#include "base/log_inside.h"
#include "base/log_queue.h"
#include "base/log_recent.h"

#include <inttypes.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

enum form { FORM_SECONDS, FORM_NANOSECONDS, FORM_JSON };
enum { PAIRS_ON_STACK = 32, FULL_PIPE_MS = 1000, RFC3339_MAX = 96 };

static _Atomic int level_now = LOG_INFO;
static _Atomic int form_now = FORM_SECONDS;

static const char *const level_names[] = { NULL, "panic", "fatal", "error", "warning", "info", "debug", "trace" };

/* --- values --- */

/* RFC 3339; with nanoseconds as Go's RFC3339Nano: without the zeros at the end. */
static const char *format_rfc3339(int64_t unix_s, int nanos, char out[RFC3339_MAX])
{
	time_t when = (time_t)unix_s;
	struct tm tm;
	long minutes;
	int len;

	if (localtime_r(&when, &tm) == NULL)
		memset(&tm, 0, sizeof tm);
	len = snprintf(out, RFC3339_MAX, "%04d-%02d-%02dT%02d:%02d:%02d", tm.tm_year + 1900, tm.tm_mon + 1, tm.tm_mday,
		       tm.tm_hour, tm.tm_min, tm.tm_sec);
	if (nanos > 0) {
		len += snprintf(out + len, RFC3339_MAX - (size_t)len, ".%09d", nanos);
		while (out[len - 1] == '0')
			len--;
	}
	minutes = labs(tm.tm_gmtoff) / 60;
	if (minutes == 0)
		memcpy(out + len, "Z", 2);
	else
		snprintf(out + len, RFC3339_MAX - (size_t)len, "%c%02ld:%02ld", tm.tm_gmtoff < 0 ? '-' : '+',
			 minutes / 60, minutes % 60);
	return out;
}

static void put_text(struct buf *b, const char *text)
{
	if (text[strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._/@^+")] == '\0')
		buf_puts(b, text); /* the empty one too */
	else
		go_quote(b, text);
}

/* An object of strings as Go prints a protobuf message: type:"unix" value:"uid:0". */
static void put_message_text(struct buf *b, const struct json *object)
{
	for (const struct json *member = object->first; member != NULL; member = member->next) {
		buf_printf(b, "%s%s:", member == object->first ? "" : " ", member->name);
		go_quote(b, member->kind == JSON_STRING ? member->text : "");
	}
}

/* A JSON list as Go's fmt prints one: [a b]. What is no JSON is taken as it is. */
static void put_list_text(struct buf *b, const char *list)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF words = { 0 };
	const struct json *parsed;

	if (json_parse(list, strlen(list), arena, &parsed, NULL) != CODE_OK) {
		put_text(b, list);
		return;
	}
	buf_put(&words, '[');
	for (const struct json *item = parsed->first; item != NULL; item = item->next) {
		if (item != parsed->first)
			buf_put(&words, ' ');
		if (item->kind == JSON_STRING || item->kind == JSON_NUMBER)
			buf_puts(&words, item->text);
		else if (item->kind == JSON_OBJECT)
			put_message_text(&words, item);
	}
	buf_put(&words, ']');
	put_text(b, buf_text(&words));
}

static void put_text_value(struct buf *b, const struct log_pair *pair)
{
	char time[GO_TIME_MAX];

	if (pair->kind == LOG_KIND_NUMBER)
		buf_printf(b, "%" PRId64, pair->number);
	else if (pair->kind == LOG_KIND_BOOL)
		buf_puts(b, pair->number ? "true" : "false");
	else if (pair->kind == LOG_KIND_TIME)
		put_text(b, go_time_local(pair->number, time));
	else if (pair->kind == LOG_KIND_LIST)
		put_list_text(b, pair->text);
	else
		put_text(b, pair->kind == LOG_KIND_CODE ? code_name((int)pair->number) : pair->text);
}

/* --- lines --- */

/* A pair may not take the place of a line's own fields. */
static const char *shown_key(const char *key)
{
	static const char *const own[][2] = { { "time", "fields.time" },
					      { "msg", "fields.msg" },
					      { "level", "fields.level" },
					      { "chain", "fields.chain" } };

	for (size_t i = 0; i < sizeof own / sizeof own[0]; i++)
		if (strcmp(key, own[i][0]) == 0)
			return own[i][1];
	return key;
}

struct field {
	const char *key;
	const struct log_pair *pair;
};

static int by_key(const void *a, const void *b)
{
	const struct field *x = a, *y = b;
	int order = strcmp(x->key, y->key);

	return order != 0 ? order : (x->pair > y->pair) - (x->pair < y->pair);
}

static bool has_value(const struct log_pair *pair)
{
	return pair->text != NULL || (pair->kind != LOG_KIND_TEXT && pair->kind != LOG_KIND_LIST);
}

/* What is to be shown, sorted by key; of two with one key the later. */
static size_t sort_pairs(const struct log_pair *pairs, struct field *out)
{
	size_t n = 0, kept = 0;

	for (; pairs->kind != LOG_KIND_END; pairs++)
		if (has_value(pairs))
			out[n++] = (struct field){ shown_key(pairs->key), pairs };
	qsort(out, n, sizeof *out, by_key);
	for (size_t i = 0; i < n; i++)
		if (i + 1 == n || strcmp(out[i].key, out[i + 1].key) != 0)
			out[kept++] = out[i];
	return kept;
}

static void put_text_line(struct buf *b, const struct log_pair *own, const struct field *fields, size_t n, bool nanos)
{
	int64_t now = clock_wall_ns();
	char time[RFC3339_MAX];

	format_rfc3339(now / 1000000000, nanos ? (int)(now % 1000000000) : 0, time);
	buf_printf(b, "time=\"%s\" level=%s msg=", time, own[0].text);
	put_text(b, own[1].text);
	for (size_t i = 0; i < n; i++) {
		buf_put(b, ' ');
		put_text(b, fields[i].key); /* a plugin chooses its own keys */
		buf_put(b, '=');
		put_text_value(b, fields[i].pair);
	}
	buf_put(b, '\n');
}

static void put_json_field(struct buf *b, const char *key, const struct log_pair *pair)
{
	char time[RFC3339_MAX];

	if (pair->kind == LOG_KIND_TEXT)
		json_write(b, J_STR(key, pair->text));
	else if (pair->kind == LOG_KIND_BOOL)
		json_write(b, J_BOOL(key, pair->number));
	else if (pair->kind == LOG_KIND_TIME)
		json_write(b, J_STR(key, format_rfc3339(pair->number, 0, time)));
	else if (pair->kind == LOG_KIND_LIST)
		json_write(b, J_RAW(key, pair->text));
	else
		json_write(b, J_NUM(key, pair->number));
}

/* All keys are sorted, the line's own three among the others. */
static void put_json_line(struct buf *b, const struct log_pair *own, const struct field *fields, size_t n)
{
	int64_t now = clock_wall_ns();
	char time[RFC3339_MAX];
	struct log_pair own_now[3] = { own[0], own[1], KV("time", NULL) };
	size_t o = 0, i = 0;

	own_now[2].text = format_rfc3339(now / 1000000000, (int)(now % 1000000000), time);
	json_write(b, J_BEGIN_OBJECT(NULL));
	while (o < 3 || i < n) {
		if (i == n || (o < 3 && strcmp(own_now[o].key, fields[i].key) < 0)) {
			put_json_field(b, own_now[o].key, &own_now[o]);
			o++;
		} else {
			put_json_field(b, fields[i].key, fields[i].pair);
			i++;
		}
	}
	json_write(b, J_END_OBJECT);
	json_escape_for_terminal(b, 0);
	buf_put(b, '\n');
}

void log_format(struct buf *line, enum log_level level, const char *msg, const struct log_pair *pairs)
{
	const struct log_pair own[2] = { KV("level", level_names[level]), KV("msg", msg) };
	struct field few[PAIRS_ON_STACK], *sorted = few;
	int form = form_now;
	size_t n = 0;

	while (pairs[n].kind != LOG_KIND_END)
		n++;
	if (n > PAIRS_ON_STACK)
		sorted = xmalloc(n * sizeof *sorted);
	n = sort_pairs(pairs, sorted);
	if (form == FORM_JSON)
		put_json_line(line, own, sorted, n);
	else
		put_text_line(line, own, sorted, n, form == FORM_NANOSECONDS);
	if (sorted != few)
		free(sorted);
}

enum line_kind { LINE_OWN, LINE_FOREIGN, LINE_RECORD };

static void put_line(enum log_level level, const char *msg, const struct log_pair *pairs, enum line_kind kind)
{
	bool record = kind == LINE_RECORD;
	OWN_BUF line = { 0 };

	log_format(&line, level, msg, pairs);
	if (kind == LINE_OWN)
		log_recent_add(&line, level);
	if (!log_enqueue(&line, level, record))
		log_output(&line, level, record, 0, FULL_PIPE_MS);
}

static void (*diverted)(enum log_level level, const char *msg, const struct log_pair *pairs);

void log_divert(void (*write)(enum log_level level, const char *msg, const struct log_pair *pairs))
{
	diverted = write;
}

void log_write(enum log_level level, const char *msg, const struct log_pair *pairs)
{
	if (diverted != NULL)
		diverted(level, msg, pairs);
	else if (log_enabled(level))
		put_line(level, msg, pairs, LINE_OWN);
}

void log_write_foreign(enum log_level level, const char *msg, const struct log_pair *pairs)
{
	if (log_enabled(level))
		put_line(level, msg, pairs, LINE_FOREIGN);
}

void log_record(const char *msg, const struct log_pair *pairs)
{
	put_line(LOG_INFO, msg, pairs, LINE_RECORD);
}

void log_end(void)
{
	BLOCKING_ALLOWED;

	log_flush();
	_exit(1);
}

/* --- where to, how much --- */

enum code log_open(const struct log_options *options, struct err *err)
{
	const char *format = options->format != NULL ? options->format : "";
	int form = FORM_SECONDS;

	if (strcasecmp(format, "json") == 0)
		form = FORM_JSON;
	else if (strcasecmp(format, "text") == 0)
		form = FORM_NANOSECONDS;
	else if (*format != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "unknown logger format: \"%s\"", format);
	TRY(log_output_open(options, err));
	signal(SIGPIPE, SIG_IGN);
	signal(SIGXFSZ, SIG_IGN);
	form_now = form;
	level_now = options->level;
	return CODE_OK;
}

void log_set_level(enum log_level level)
{
	level_now = level;
}

enum log_level log_get_level(void)
{
	return (enum log_level)level_now;
}

bool log_enabled(enum log_level level)
{
	return (int)level <= atomic_load_explicit(&level_now, memory_order_relaxed);
}

bool log_is_due(int64_t *last_ms, int64_t interval_ms)
{
	int64_t now_ms = clock_mono_ms();

	if (*last_ms != 0 && now_ms - *last_ms < interval_ms)
		return false;
	*last_ms = now_ms;
	return true;
}

bool log_level_parse(const char *text, enum log_level *out)
{
	for (int i = LOG_PANIC; i <= LOG_TRACE; i++) {
		if (strcasecmp(text, level_names[i]) == 0) {
			*out = (enum log_level)i;
			return true;
		}
	}
	if (strcasecmp(text, "warn") == 0) {
		*out = LOG_WARN;
		return true;
	}
	return false;
}

const char *log_level_name(enum log_level level)
{
	return level_names[level];
}
