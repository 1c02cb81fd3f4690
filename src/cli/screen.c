/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/screen.h"

#include "cli/print.h"
#include "cli/terminal.h"

#include <stdlib.h>
#include <string.h>

#define HOME "\033[H"
#define PLAIN "\033[0m"
#define ERASE_LINE_END "\033[K"
#define ERASE_BELOW "\033[J"

void screen_compose(struct buf *text, void (*print)(FILE *out, const void *ctx), const void *ctx)
{
	char *bytes = NULL;
	size_t len = 0;
	struct output_filter filter;
	FILE *out = output_filter_open(&filter, open_memstream(&bytes, &len), _IOFBF);

	terminal_compose_in(out);
	print(out, ctx);
	terminal_compose_in(NULL);
	fclose(out);
	fclose(filter.target);
	text->len = 0;
	buf_append(text, bytes, len);
	free(bytes);
}

/* Removes the first line from `text`, and returns it without its newline. */
static struct span take_line(struct span *text)
{
	const uint8_t *end = memchr(text->data, '\n', text->len);
	struct span line = { text->data, end != NULL ? (size_t)(end - text->data) : text->len };
	size_t taken = line.len + (end != NULL);

	*text = (struct span){ text->data + taken, text->len - taken };
	return line;
}

/* The only escape sequences in the text are those of terminal_print, which end with 'm'. */
static int count_columns(struct span line)
{
	bool in_escape = false;
	int n = 0;

	for (size_t i = 0; i < line.len; i++) {
		if (in_escape || line.data[i] == '\033')
			in_escape = line.data[i] != 'm';
		else
			n += (line.data[i] & 0xc0) != 0x80;
	}
	return n;
}

static int count_rows(struct span line, int width)
{
	int columns = count_columns(line);

	return columns == 0 ? 1 : (columns + width - 1) / width;
}

/* At least 1, also after the terminal has hung up. */
static int screen_width(void)
{
	return terminal_width(stdout) ?: 1;
}

/* The last row stays free for the cursor. */
bool screen_fits(struct span text)
{
	int width = screen_width(), rows = 0;

	while (text.len > 0)
		rows += count_rows(take_line(&text), width);
	return rows < terminal_height(stdout);
}

void screen_begin(void)
{
	for (int rows = terminal_height(stdout); rows > 0; rows--)
		putchar('\n');
}

/* Erasing line by line does not flicker. */
void screen_draw(struct span text)
{
	int width = screen_width(), rows_left = terminal_height(stdout) - (screen_fits(text) ? 1 : 2);
	OWN_BUF out = { 0 };
	size_t omitted = 0;

	buf_puts(&out, HOME);
	while (text.len > 0) {
		struct span line = take_line(&text);
		int columns = count_columns(line);

		rows_left -= count_rows(line, width);
		if (rows_left < 0) {
			omitted++;
			continue;
		}
		buf_append(&out, line.data, line.len);
		/* In a full row, the cursor is still on the last character. */
		buf_puts(&out, columns > 0 && columns % width == 0 ? "\n" : ERASE_LINE_END "\n");
	}
	if (omitted > 0)
		buf_printf(&out, PLAIN "(%zu more lines)" ERASE_LINE_END "\n", omitted);
	buf_puts(&out, ERASE_BELOW);
	output_unfiltered(stdout, "%s", buf_text(&out));
}
