/* SPDX-License-Identifier: Apache-2.0 */
/* Assembles this node's answer. Only this node knows the secrets of its configuration, so it redacts the answer itself.
 * The last step visits every string and every file of the message, so a new field cannot be forgotten. */
#include "api/status/diagnostics.h"

#include "api/handlers/svc.h"
#include "api/status/diagnostics_inside.h"
#include "base/clock.h"
#include "base/letter.h"
#include "base/log_recent.h"
#include "config/redact.h"
#include "store/codec.h"

#include <assert.h>
#include <string.h>

/* Together these stay below LINK_BODY_MAX. */
enum {
	CONFIG_MAX = 128 << 10,
	METRICS_MAX = 768 << 10,
	LOG_MAX = 320 << 10,
	WARNINGS_MAX = 80 << 10,
	TASKS_MAX = 5000
};
enum { GAUGES_MS = 1000 };

/* --- metrics --- */

static struct {
	_Atomic(struct loop *) loop; /* the main loop, which outlives the API loops */
	void (*refresh)(void *ctx);  /* this and `ctx` belong to that loop's thread */
	void *ctx;
} gauges;

void diagnostics_set_gauges(void (*refresh)(void *ctx), void *ctx)
{
	gauges.refresh = refresh;
	gauges.ctx = ctx;
	gauges.loop = refresh != NULL ? loop_self() : NULL;
}

static void refresh_on_main_loop(struct letter *letter)
{
	if (gauges.refresh != NULL && !letter_given_up(letter))
		gauges.refresh(gauges.ctx);
	letter_answer(letter);
}

static bool refresh_gauges(void)
{
	struct loop *loop = gauges.loop;
	struct letter *letter;
	enum code rc;

	if (loop == NULL)
		return false;
	letter = xcalloc(1, sizeof *letter);
	letter_init(letter, NULL);
	letter_send(letter, loop, refresh_on_main_loop);
	rc = letter_wait(letter, clock_mono_ms() + GAUGES_MS);
	letter_unref(letter);
	return rc == CODE_OK;
}

/* --- the files --- */

static void add_note(struct arena *arena, Pb__NodeFiles *files, const char *note)
{
	const char **notes = arena_alloc(arena, (files->n_notes + 1) * sizeof *notes);

	for (size_t i = 0; i < files->n_notes; i++)
		notes[i] = files->notes[i];
	notes[files->n_notes++] = note;
	files->notes = notes;
}

static ProtobufCBinaryData keep(struct arena *arena, struct buf *text)
{
	ProtobufCBinaryData copy = { text->len, arena_memdup(arena, buf_text(text), text->len) };

	text->len = 0;
	return copy;
}

static void add_status(struct call *call, Pb__NodeFiles *files)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__ClusterStatus *status = pb_new(&pb__cluster_status__descriptor, call->arena);

	if (cluster_status(call, &request, status) == CODE_OK)
		files->status = status;
	else
		add_note(call->arena, files, arena_printf(call->arena, "the status is missing: %s", call->err->text));
}

static void add_tasks(struct call *call, Pb__NodeFiles *files)
{
	Pb__ClusterTasksRequest request = PB__CLUSTER_TASKS_REQUEST__INIT;
	Pb__ClusterTasks *tasks = pb_new(&pb__cluster_tasks__descriptor, call->arena);

	if (cluster_tasks(call, &request, tasks) != CODE_OK) {
		add_note(call->arena, files, arena_printf(call->arena, "the tasks are missing: %s", call->err->text));
		return;
	}
	files->tasks = tasks;
	for (size_t i = 0; i < tasks->n_loops; i++) {
		Pb__ClusterLoop *loop = tasks->loops[i];
		size_t max = TASKS_MAX / tasks->n_loops;

		if (loop->n_tasks <= max)
			continue;
		add_note(call->arena, files,
			 arena_printf(call->arena, "loop %s has %zu tasks, of which %zu are listed", loop->name,
				      loop->n_tasks, max));
		loop->n_tasks = max;
	}
}

static void add_metrics(struct call *call, Pb__NodeFiles *files)
{
	const struct metric_page_options options = { .prefix = call->server->config->metric_prefix };
	OWN_BUF text = { 0 };

	if (!refresh_gauges())
		add_note(call->arena, files, "the gauges may be outdated, because the main loop did not respond");
	metric_page(&options, &text);
	files->metrics = keep(call->arena, &text);
}

static void add_log(struct arena *arena, Pb__NodeFiles *files)
{
	OWN_BUF text = { 0 };

	log_recent_copy(LOG_RECENT_ALL, &text);
	files->log = keep(arena, &text);
	log_recent_copy(LOG_RECENT_WARNINGS, &text);
	files->warnings = keep(arena, &text);
}

static Pb__NodeFiles *collect_files(struct call *call, struct buf *config)
{
	Pb__NodeFiles *files = pb_new(&pb__node_files__descriptor, call->arena);

	if (call->server->config->cluster.enabled)
		add_status(call, files);
	add_tasks(call, files);
	add_metrics(call, files);
	add_log(call->arena, files);
	files->config = keep(call->arena, config);
	return files;
}

/* --- redaction --- */

/* A failed lookup counts as a match. */
static bool is_join_token(void *view, const char *uuid)
{
	int64_t expires_at;

	return view == NULL || view_token(view, uuid, &expires_at, NULL) != CODE_NOT_FOUND;
}

static void redact_message(const struct redactor *redactor, ProtobufCMessage *message, struct arena *arena);

static void redact_value(const struct redactor *redactor, ProtobufCType type, void *value, struct arena *arena)
{
	OWN_BUF text = { 0 };

	if (type == PROTOBUF_C_TYPE_STRING && *(const char **)value != NULL && **(const char **)value != '\0') {
		*(const char **)value = redact_string(redactor, *(const char **)value, arena);
	} else if (type == PROTOBUF_C_TYPE_BYTES) {
		redact(redactor, pb_span(*(ProtobufCBinaryData *)value), &text);
		*(ProtobufCBinaryData *)value = keep(arena, &text);
	} else if (type == PROTOBUF_C_TYPE_MESSAGE && *(ProtobufCMessage **)value != NULL) {
		redact_message(redactor, *(ProtobufCMessage **)value, arena);
	}
}

/* Changes the message in place, so the caller must own all its parts. */
static void redact_message(const struct redactor *redactor, ProtobufCMessage *message, struct arena *arena)
{
	for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
		const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
		void *value = (char *)message + field->offset;
		const void *quantifier = (char *)message + field->quantifier_offset;
		size_t n = 1;

		if ((field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0 && *(const uint32_t *)quantifier != field->id)
			continue;
		if (field->label == PROTOBUF_C_LABEL_REPEATED) {
			n = *(const size_t *)quantifier;
			value = *(void **)value;
		}
		for (size_t k = 0; k < n; k++)
			redact_value(redactor, field->type, (char *)value + k * pb_size_of(field->type), arena);
	}
}

/* Keeps whole lines from the end, which has the newest part of a log. */
static void limit_file(struct arena *arena, Pb__NodeFiles *files, ProtobufCBinaryData *file, size_t max,
		       const char *name)
{
	uint8_t *end, *line_end;

	if (file->len <= max)
		return;
	end = file->data + file->len;
	line_end = memchr(end - max, '\n', max);
	file->data = line_end != NULL ? line_end + 1 : end;
	file->len = (size_t)(end - file->data);
	add_note(arena, files, arena_printf(arena, "only the last %zu KiB of the %s are included", max >> 10, name));
}

/* Returns a copy, because the report borrows from the configuration and from other modules. */
static Pb__MemberDiagnostics *redact_report(struct call *call, struct redactor *redactor,
					    const Pb__MemberDiagnostics *report)
{
	struct arena *arena = call->arena;
	Pb__MemberDiagnostics *copy = message_unpack(report->base.descriptor, message_pack_arena(report, arena), arena);
	OWN_STRUCT(view) view = NULL;
	Pb__NodeFiles *files;

	assert(copy != NULL);
	redactor->is_join_token = is_join_token;
	if (call_view(call, &view) == CODE_OK)
		redactor->ctx = view;
	redact_message(redactor, &copy->base, arena);
	files = copy->files;
	if (files != NULL) { /* only now, because a cut could split a secret */
		limit_file(arena, files, &files->config, CONFIG_MAX, "configuration");
		limit_file(arena, files, &files->metrics, METRICS_MAX, "metrics");
		limit_file(arena, files, &files->log, LOG_MAX, "log");
		limit_file(arena, files, &files->warnings, WARNINGS_MAX, "warnings");
	}
	return copy;
}

Pb__MemberDiagnostics *diagnostics_report(struct call *call, bool with_files)
{
	Pb__MemberDiagnostics report = PB__MEMBER_DIAGNOSTICS__INIT;
	Pb__NodeDiskFacts *disk = diagnostics_disk(call);
	struct redactor redactor = { 0 };
	OWN_BUF config = { 0 };

	config_redact(call->server->config, call->arena, &redactor, &config);
	report.facts = diagnostics_facts(call);
	report.facts->disk = disk;
	if (with_files)
		report.files = collect_files(call, &config);
	return redact_report(call, &redactor, &report);
}
