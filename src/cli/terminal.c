/* SPDX-License-Identifier: Apache-2.0 */
/* Commands block while they wait, so a thread draws the line of progress. It is there from the outer terminal_busy to its
 * terminal_idle, and only on a terminal. */
#include "cli/terminal.h"

#include "base/cond.h"
#include "base/foreign_text.h"
#include "cli/print.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum { USUAL_WIDTH = 80, USUAL_HEIGHT = 24, TICK_MS = 1000 };

static struct {
	unsigned depth; /* the command's own thread alone */
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t over;
	bool ticks;
	char what[256];
	int64_t began_ms;
	int drawn; /* columns */
} line = { .lock = PTHREAD_MUTEX_INITIALIZER };

static FILE *composed;

void terminal_compose_in(FILE *buffer)
{
	composed = buffer;
}

static int descriptor_of(FILE *out)
{
	if (out == stderr)
		return STDERR_FILENO;
	return out == stdout || out == composed ? STDOUT_FILENO : fileno(out);
}

int terminal_width(FILE *out)
{
	struct winsize size;

	if (!isatty(descriptor_of(out)))
		return 0;
	return ioctl(descriptor_of(out), TIOCGWINSZ, &size) == 0 && size.ws_col > 0 ? size.ws_col : USUAL_WIDTH;
}

static bool has_escapes(FILE *out)
{
	const char *term = getenv("TERM");

	return term != NULL && strcmp(term, "dumb") != 0 && isatty(descriptor_of(out));
}

int terminal_height(FILE *out)
{
	struct winsize size;

	if (!has_escapes(out))
		return 0;
	return ioctl(descriptor_of(out), TIOCGWINSZ, &size) == 0 && size.ws_row > 0 ? size.ws_row : USUAL_HEIGHT;
}

static bool has_colors(FILE *out)
{
	const char *no_color = getenv("NO_COLOR");

	return (no_color == NULL || no_color[0] == '\0') && has_escapes(out);
}

void terminal_print(FILE *out, enum terminal_style style, const char *text)
{
	static const char *const codes[] = {
		[STYLE_GOOD] = "32", [STYLE_WARNING] = "33", [STYLE_BAD] = "1;31", [STYLE_BOLD] = "1"
	};
	bool styled = style != STYLE_PLAIN && has_colors(out);

	if (styled)
		output_unfiltered(out, "\033[%sm", codes[style]);
	fputs(text, out);
	if (styled)
		output_unfiltered(out, "\033[0m");
}

static void erase(void)
{
	if (line.drawn > 0)
		output_unfiltered(stderr, "\r%*s\r", line.drawn, "");
	line.drawn = 0;
}

/* Shorter than the terminal is wide: a line that wraps cannot be taken back. */
static void draw(void)
{
	int seconds = (int)((cond_in(0) - line.began_ms) / 1000), room = terminal_width(stderr) - 1;
	char since[24] = "";

	if (seconds > 0)
		room -= snprintf(since, sizeof since, " (%d s)", seconds);
	erase();
	output_unfiltered(stderr, "\r");
	if (room > 0)
		line.drawn = fprintf(stderr, "%.*s%s", room, line.what, since);
}

static void *tick(void *arg)
{
	pthread_mutex_lock(&line.lock);
	while (line.ticks)
		if (cond_wait_until(&line.over, &line.lock, cond_in(TICK_MS)) != 0)
			draw();
	erase();
	pthread_mutex_unlock(&line.lock);
	return arg;
}

void terminal_busy(const char *what)
{
	if (line.depth++ > 0 || !isatty(STDERR_FILENO))
		return;
	fflush(stdout);
	snprintf(line.what, sizeof line.what, "%s", what);
	line.began_ms = cond_in(0);
	cond_init(&line.over);
	line.ticks = true;
	if (pthread_create(&line.thread, NULL, tick, NULL) != 0)
		line.ticks = false;
}

void terminal_idle(void)
{
	if (--line.depth > 0 || !line.ticks)
		return;
	pthread_mutex_lock(&line.lock);
	line.ticks = false;
	pthread_cond_signal(&line.over);
	pthread_mutex_unlock(&line.lock);
	pthread_join(line.thread, NULL);
	pthread_cond_destroy(&line.over);
}

void terminal_progress(const char *fmt, ...)
{
	va_list args;

	if (!line.ticks)
		return;
	pthread_mutex_lock(&line.lock);
	va_start(args, fmt);
	vsnprintf(line.what, sizeof line.what, fmt, args);
	va_end(args);
	foreign_unwrap(line.what);
	draw();
	pthread_mutex_unlock(&line.lock);
}

void terminal_say(const char *fmt, ...)
{
	OWN_BUF text = { 0 };
	va_list args;

	va_start(args, fmt);
	buf_vprintf(&text, fmt, args);
	va_end(args);
	pthread_mutex_lock(&line.lock);
	erase();
	fflush(stdout);
	show_error("", buf_text(&text)); /* many warnings quote an error */
	pthread_mutex_unlock(&line.lock);
}

bool terminal_can_ask(void)
{
	return isatty(STDIN_FILENO);
}

enum code terminal_confirm(const char *place, const char *trust_domain, const char *what, struct err *err)
{
	char answer[16] = "";

	if (!terminal_can_ask())
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"%s\nNothing was changed, because standard input is not a terminal; pass -yes to confirm",
			what);
	terminal_say("\nTarget: %s, trust domain %s", printable(place), printable(trust_domain ?: "(unknown)"));
	fprintf(stderr, "%s Type yes to continue: ", what);
	if (fgets(answer, sizeof answer, stdin) == NULL || strcmp(answer, "yes\n") != 0)
		return err_set(err, CODE_CANCELLED, "canceled; nothing was changed");
	return CODE_OK;
}
