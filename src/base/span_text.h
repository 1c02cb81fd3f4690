/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SPAN_TEXT_H
#define BASE_SPAN_TEXT_H

#include "base/arena.h"
#include "base/buf.h"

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

#endif
