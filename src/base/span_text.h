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

static inline bool bytes_spell(const void *data, size_t len, const char *text)
{
	return len == strlen(text) && memcmp(data, text, len) == 0;
}

static inline bool is_digit(int c) /* unlike isdigit, for any value */
{
	return c >= '0' && c <= '9';
}

static inline bool same_text(const char *a, const char *b) /* either may be NULL */
{
	return a == NULL || b == NULL ? a == b : strcmp(a, b) == 0;
}

/* The rest of `text`, or NULL if the text is NULL or lacks the prefix. */
static inline const char *text_after(const char *text, const char *prefix)
{
	return text != NULL && strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

/* arena_strdup for a string that may be NULL. */
static inline const char *text_copy(struct arena *arena, const char *text)
{
	return text != NULL ? arena_strdup(arena, text) : NULL;
}

#endif
