/* SPDX-License-Identifier: Apache-2.0 */
/* A watch is most needed during an outage, so a round without an answer is a report like any other. It replaces the
 * previous report on the screen, because an old "healthy" would mislead. */
#include "cmd/cluster/status_watch.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "cli/client.h"
#include "cli/interrupt.h"
#include "cli/reach.h"
#include "cli/screen.h"
#include "cli/terminal.h"

#include <errno.h>

enum { CALL_MS = 5000 }; /* replaces the default -timeout, so that a hung server does not freeze the screen */

struct frame {
	struct status_report report;
	const char *error, *advice; /* NULL: a server answered */
	enum status_detail detail;
	char time[GO_TIME_MAX];
	const char *last_answer; /* the time of the last report; "": there was none */
};

static void print_frame(FILE *out, const void *ctx)
{
	const struct frame *frame = ctx;

	fprintf(out, "Time             : %s\n", frame->time);
	if (frame->error == NULL) {
		cluster_print_status(out, &frame->report, frame->detail);
		return;
	}
	fputs("Health           : ", out);
	terminal_print(out, STYLE_BAD, "unknown");
	fprintf(out, "\nLast answer      : %s\n", frame->last_answer[0] != '\0' ? frame->last_answer : "never");
	fprintf(out, "Error: %s\n", printable(plain_error(frame->error)));
	if (frame->advice != NULL)
		fprintf(out, "%s\n", frame->advice);
}

static void print_json_line(const struct frame *frame)
{
	OWN_BUF members = { 0 };

	if (frame->error == NULL)
		status_report_put_json_members(&members, &frame->report);
	else
		json_write(&members, J_STR("health", "unknown"), J_STR("error", frame->error),
			   J_OPT("last_answer", frame->last_answer));
	print_object(stdout, J_STR("time", frame->time), J_FROM(&members));
}

static void redraw(struct frame *frame)
{
	OWN_BUF text = { 0 };

	screen_compose(&text, print_frame, frame);
	if (!screen_fits(buf_span(&text)) && frame->detail == STATUS_USUAL) {
		frame->detail = STATUS_BRIEF;
		screen_compose(&text, print_frame, frame);
	}
	screen_draw(buf_span(&text));
}

static enum code show(const struct cli *cli, struct frame *frame, bool is_first, struct err *err)
{
	if (cli_json(cli)) {
		print_json_line(frame);
	} else if (terminal_height(stdout) > 0) {
		if (is_first)
			screen_begin();
		redraw(frame);
	} else {
		fputs(is_first ? "" : "\n", stdout);
		print_frame(stdout, frame);
	}
	if (fflush(stdout) != 0 || ferror(stdout) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "write", "/dev/stdout");
	return CODE_OK;
}

/* Waiting does not help against these errors. */
static bool is_refusal(enum code rc)
{
	return rc == CODE_PERMISSION_DENIED || rc == CODE_UNAUTHENTICATED || rc == CODE_FAILED_PRECONDITION ||
	       rc == CODE_UNIMPLEMENTED || rc == CODE_INVALID_ARGUMENT;
}

enum code status_watch(struct cli *cli, status_collect_fn *collect, enum status_detail detail, int64_t interval_ms,
		       struct err *err)
{
	char last_answer[GO_TIME_MAX] = "";
	struct reach *reach;

	TRY(cli_reach(cli, &reach, err));
	if (cli->flags->timeout_ns == CLI_TIMEOUT_NS)
		reach_set_timeout(reach, CALL_MS);
	for (bool is_first = true;; is_first = false) {
		OWN_STRUCT(arena) arena = arena_new();
		struct frame frame = { .detail = detail, .last_answer = last_answer };
		struct err why = { 0 };
		enum code rc;

		cli->replies = arena;
		rc = collect(cli, &frame.report, &why);
		if (rc == CODE_OK)
			status_report_add_broken(cli, true, &frame.report);
		cli->replies = NULL;
		if (is_refusal(rc) && last_answer[0] == '\0')
			return err_set(err, rc, "%s", why.text);
		go_time_rfc3339(clock_wall_s(), frame.time);
		if (rc == CODE_OK) {
			snprintf(last_answer, sizeof last_answer, "%s", frame.time);
		} else {
			frame.error = why.text;
			frame.advice = reach_advice(reach, arena);
			client_close(TAKE(cli->client));
		}
		TRY(show(cli, &frame, is_first, err));
		interrupt_sleep(interval_ms);
	}
}
