/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/print.h"

#include "base/foreign_text.h"
#include "base/gotext.h"
#include "base/utf8.h"
#include "cli/flags.h"

#include <stdarg.h>
#include <string.h>
#include <unistd.h>

static void escape(struct buf *out, const char *bytes, size_t size)
{
	OWN_BUF quoted = { 0 };

	go_quote_bytes(&quoted, bytes, size);
	buf_append(out, quoted.data + 1, quoted.len - 2);
}

const char *printable(const char *text)
{
	enum { RING = 8 };
	static _Thread_local struct buf ring[RING];
	static _Thread_local unsigned next;
	struct buf *out = NULL;
	size_t plain = 0, len = strlen(text), size;

	for (size_t at = 0; at < len; at += size) {
		uint32_t rune;

		size = go_decode_rune(text + at, len - at, &rune);
		if (utf8_prints(rune) &&
		    !(rune == 0xfffd && size == 1)) /* some terminals take stray bytes for controls */
			continue;
		if (out == NULL) {
			out = &ring[next++ % RING];
			out->len = 0;
		}
		buf_append(out, text + plain, at - plain);
		escape(out, text + at, size);
		plain = at + size;
	}
	if (out == NULL)
		return text;
	buf_append(out, text + plain, len - plain);
	return buf_text(out);
}

const char *plain_error(const char *text)
{
	static _Thread_local char plain[ERR_TEXT_MAX];

	if (flags_are_spires() || !foreign_is_wrapped(text) || text == plain)
		return text;
	err_shorten(plain, sizeof plain, text);
	foreign_unwrap(plain);
	return plain;
}

void show_error(const char *prefix, const char *text)
{
	fprintf(stderr, "%s%s\n", prefix, plain_error(text));
}

void print_json_tokens(FILE *out, const struct json_token *tokens, size_t n)
{
	OWN_BUF text = { 0 };

	json_write_tokens(&text, tokens, n);
	fprintf(out, "%s\n", buf_text(&text));
}

static _Thread_local bool bypassed;

static void put_byte(struct output_filter *filter, uint8_t byte)
{
	uint32_t rune;

	if (filter->len > 0 && ((byte & 0xc0) != 0x80 || filter->len == sizeof filter->pending)) {
		for (size_t i = 0; i < filter->len; i++)
			fprintf(filter->target, "\\x%02x", (uint8_t)filter->pending[i]);
		filter->len = 0;
	}
	if ((byte >= ' ' && byte <= '~') || byte == '\n' || byte == '\t' || bypassed) {
		fputc_unlocked(byte, filter->target);
		return;
	}
	filter->pending[filter->len++] = (char)byte;
	if (utf8_next(filter->pending, filter->len, &rune) == 0)
		return;
	if (utf8_prints(rune))
		fwrite(filter->pending, 1, filter->len, filter->target);
	else
		fprintf(filter->target, "\\u%04x", rune);
	filter->len = 0;
}

static ssize_t write_filtered(void *cookie, const char *data, size_t len)
{
	struct output_filter *filter = cookie;

	clearerr(filter->target);
	for (size_t i = 0; i < len; i++)
		put_byte(filter, (uint8_t)data[i]);
	return fflush(filter->target) == 0 && !ferror(filter->target) ? (ssize_t)len : 0;
}

FILE *output_filter_open(struct output_filter *filter, FILE *target, int buffering)
{
	FILE *out = fopencookie(filter, "w", (cookie_io_functions_t){ .write = write_filtered });

	if (out == NULL || target == NULL)
		out_of_memory(0);
	*filter = (struct output_filter){ target };
	setvbuf(out, NULL, buffering, 0);
	return out;
}

void output_filter_install(void)
{
	static struct output_filter output, errors;

	setvbuf(stderr, NULL, _IOFBF, 0); /* one system call for a message, not one for each byte */
	stdout = output_filter_open(&output, stdout, isatty(STDOUT_FILENO) ? _IOLBF : _IOFBF);
	stderr = output_filter_open(&errors, stderr, _IONBF);
}

void output_unfiltered(FILE *out, const char *fmt, ...)
{
	va_list args;

	fflush(out);
	bypassed = true;
	va_start(args, fmt);
	vfprintf(out, fmt, args);
	va_end(args);
	fflush(out);
	bypassed = false;
}
