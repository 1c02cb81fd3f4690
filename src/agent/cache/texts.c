/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/cache/texts.h"

#include "base/arena.h"

void texts_add(struct buf *texts, const char *fmt, ...)
{
	size_t before = texts->len;
	va_list args;

	va_start(args, fmt);
	buf_vprintf(texts, fmt, args);
	va_end(args);
	if (texts->len > before)
		buf_put(texts, '\0');
}

bool texts_have(const char *texts, const char *text)
{
	TEXTS_FOR (at, texts)
		if (strcmp(at, text) == 0)
			return true;
	return false;
}

char *texts_copy(struct buf *texts)
{
	return xmemdup(buf_text(texts), texts->len + 1);
}
