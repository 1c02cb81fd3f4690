/* SPDX-License-Identifier: Apache-2.0 */
/* Errors as texts with a gRPC code. A text that is too long loses its middle, because the cause is usually at the
 * end. It stays valid UTF-8. */
#include "base/err.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static bool is_continuation(char byte)
{
	return ((unsigned char)byte & 0xc0) == 0x80;
}

void err_shorten(char *out, size_t size, const char *text)
{
	static const char gap[] = "...";
	size_t len = strlen(text), room = size - sizeof gap, head, tail = room * 2 / 3;

	if (len < size) {
		memcpy(out, text, len + 1);
		return;
	}
	for (int i = 0; i < 3 && tail > 0 && is_continuation(text[len - tail]); i++)
		tail--;
	head = room - tail;
	for (int i = 0; i < 3 && head > 0 && is_continuation(text[head]); i++)
		head--;
	memcpy(out, text, head);
	memcpy(out + head, gap, sizeof gap - 1);
	memcpy(out + head + sizeof gap - 1, text + len - tail, tail + 1);
}

__attribute__((format(printf, 3, 0))) static void format(char *out, size_t size, const char *fmt, va_list args)
{
	va_list again;
	char *whole;
	int len;

	va_copy(again, args);
	len = vsnprintf(out, size, fmt, args);
	if (len < 0) {
		out[0] = '\0';
	} else if ((size_t)len >= size && vasprintf(&whole, fmt, again) >= 0) {
		err_shorten(out, size, whole);
		free(whole);
	}
	va_end(again);
}

void err_set_text(struct err *err, enum code code, const char *fmt, ...)
{
	char text[ERR_TEXT_MAX]; /* an argument may be err->text itself */
	va_list args;

	if (err == NULL)
		return;
	va_start(args, fmt);
	format(text, sizeof text, fmt, args);
	va_end(args);
	err->code = code;
	err->reason = 0;
	err->msg_len = 0;
	memcpy(err->text, text, strlen(text) + 1);
}

void err_wrap_text(struct err *err, enum code code, const char *fmt, ...)
{
	char text[ERR_TEXT_MAX];
	size_t before, inner, reserved;
	va_list args;

	if (err == NULL)
		return;
	inner = strlen(err->text);
	reserved = inner < ERR_TEXT_MAX / 3 ? inner : ERR_TEXT_MAX / 3; /* a long prefix must not displace the cause */
	va_start(args, fmt);
	format(text, sizeof text - strlen(": ") - reserved, fmt, args);
	va_end(args);
	before = strlen(text);
	err->code = code;
	err->msg_len = inner > 0 ? (unsigned)before : 0;
	if (inner > 0) {
		text[before++] = ':';
		text[before++] = ' ';
		err_shorten(text + before, sizeof text - before, err->text);
	}
	memcpy(err->text, text, strlen(text) + 1);
}

const char *code_name(int code)
{
	static const char *const names[] = {
		"OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
		"NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
		"Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
		"DataLoss", "Unauthenticated"
	};
	static _Thread_local char unknown[32];

	if (code >= 0 && (size_t)code < sizeof names / sizeof names[0])
		return names[code];
	snprintf(unknown, sizeof unknown, "Code(%u)", (unsigned)code);
	return unknown;
}

/* Go's words are the C library's without the capital at their beginning ("RFS specific error" keeps its own). */
static const char *errno_words(int number, char *space, size_t size)
{
	const char *words = strerror_r(number, space, size); /* the GNU one: it may answer a constant */

	if (strncmp(words, "Unknown error", strlen("Unknown error")) == 0)
		snprintf(space, size, "errno %d", number);
	else if (words != space)
		snprintf(space, size, "%s", words);
	if (isupper((unsigned char)space[0]) && !isupper((unsigned char)space[1]))
		space[0] = (char)tolower((unsigned char)space[0]);
	return space;
}

void err_errno_text(struct err *err, enum code code, int number, const char *what, const char *path)
{
	char space[128];
	const char *words = errno_words(number, space, sizeof space);

	if (path == NULL)
		err_set(err, code, "%s: %s", what, words);
	else
		err_set(err, code, "%s %s: %s", what, path, words);
}
