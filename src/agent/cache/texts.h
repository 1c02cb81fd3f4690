/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_CACHE_TEXTS_H
#define AGENT_CACHE_TEXTS_H

#include "base/buf.h"

#include <stdbool.h>
#include <string.h>

/* Texts in one piece of memory: each ends with its NUL, and an empty one ends them all. So are selectors held, as "type:value". In a
 * struct buf the last NUL is that of buf_text. */
#define TEXTS_FOR(at, texts) for (const char *at = (texts); *at != '\0'; at += strlen(at) + 1)

void texts_add(struct buf *texts, const char *fmt, ...) __attribute__((format(printf, 2, 3))); /* an empty one is left out */
bool texts_have(const char *texts, const char *text);
char *texts_copy(struct buf *texts); /* to be freed */

#endif
