/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SPAN_TEXT_H
#define BASE_SPAN_TEXT_H

#include "base/arena.h"
#include "base/buf.h"

#include <stdbool.h>
#include <string.h>

/* Copies untrusted bytes into a string. Returns NULL if they contain a NUL, because the string would then pass for its
 * own beginning. */
static inline const char *span_text(struct span bytes, struct arena *arena)
{
	if (bytes.len == 0)
		return "";
	if (memchr(bytes.data, '\0', bytes.len) != NULL)
		return NULL;
	return arena_strndup(arena, (const char *)bytes.data, bytes.len);
}

static inline bool span_equal(struct span a, struct span b)
{
	return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

/* arena_strdup for a string that may be NULL. */
static inline const char *text_copy(struct arena *arena, const char *text)
{
	return text != NULL ? arena_strdup(arena, text) : NULL;
}

#endif
