/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_ARENA_H
#define BASE_ARENA_H

#include "base/own.h"

#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

/* Memory that ends all at once: a call's, a batch's. Nothing is freed piecemeal. Not thread-safe: one owner at a time.
 * Out of memory ends the process. What a peer can make us allocate is limited before it gets here (base/limits.h). */
struct arena;

struct arena *arena_new(void);
void arena_free(struct arena *arena); /* NULL is fine */
/* Everything in `other` stays valid until `arena` is freed. `other` must not be used or freed afterwards. */
void arena_absorb(struct arena *arena, struct arena *other);

/* Uninitialised, aligned to 16, never NULL; size 0 gives a unique pointer. */
void *arena_alloc(struct arena *arena, size_t size);
void *arena_zalloc(struct arena *arena, size_t size);
void *arena_memdup(struct arena *arena, const void *data, size_t size);
char *arena_strdup(struct arena *arena, const char *text);
char *arena_strndup(struct arena *arena, const char *text, size_t len);
char *arena_printf(struct arena *arena, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

char *arena_vprintf(struct arena *arena, const char *fmt, va_list args) __attribute__((format(printf, 2, 0)));
char *arena_hex(struct arena *arena, const void *data, size_t len); /* lowercase */

/* Returns the array `items` of n elements, or a larger copy, with room for one more zeroed element. The count implies
 * the capacity, so the array must start as NULL and grow only through this function, one element at a time. */
void *arena_grow(struct arena *arena, void *items, size_t n, size_t item_size);
/* Appends `value` to such an array, and increments `n`. Evaluates `items` and `n` more than once. */
#define ARENA_PUSH(arena, items, n, value)                                                                             \
	((items) = arena_grow((arena), (items), (n), sizeof *(items)), (items)[(n)++] = (value))

/* Bytes handed out since arena_new: what a test of limits looks at. */
size_t arena_used(const struct arena *arena);

OWNABLE_STRUCT(arena, arena_free)

/* Says so on standard error, and ends the process. `size`: of what could not be had; 0: a library has not said. */
void out_of_memory(size_t size) __attribute__((noreturn, cold));

/* malloc that ends the process instead of answering NULL: for what outlives a call. */
void *xmalloc(size_t size);
void *xcalloc(size_t count, size_t size);
void *xrealloc(void *held, size_t size);
char *xstrdup(const char *text);
void *xmemdup(const void *data, size_t size);

#endif
