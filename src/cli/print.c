/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/print.h"

#include "base/gotext.h"
#include "base/utf8.h"

#include <string.h>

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

void print_json_tokens(FILE *out, const struct json_token *tokens, size_t n)
{
	OWN_BUF text = { 0 };

	json_write_tokens(&text, tokens, n);
	json_escape_for_terminal(&text, 0);
	fprintf(out, "%s\n", buf_text(&text));
}
