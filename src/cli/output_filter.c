/* SPDX-License-Identifier: Apache-2.0 */
/* A write must work without free memory, because the report of an allocation failure passes through this file. */
#include "cli/output_filter.h"

#include "base/arena.h"
#include "base/utf8.h"

#include <unistd.h>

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
	static char buffer[BUFSIZ];

	setvbuf(stderr, buffer, _IOFBF, sizeof buffer); /* one system call for a message, not one for each byte */
	stdout = output_filter_open(&output, stdout, isatty(STDOUT_FILENO) ? _IOLBF : _IOFBF);
	stderr = output_filter_open(&errors, stderr, _IONBF);
}

void output_unfiltered(FILE *out, const char *text)
{
	fflush(out);
	bypassed = true;
	fputs(text, out);
	fflush(out);
	bypassed = false;
}
