/* SPDX-License-Identifier: Apache-2.0 */
/* The memory of nghttp2's sessions: its buffer for a frame, by far the largest piece, comes from the slab, if there is one. None is
 * ever refused: the library fails an assertion then. */
#include "wire/h2_inside.h"

#include "base/arena.h"

#include <stdlib.h>
#include <string.h>

static bool is_large(const struct slab *slab, size_t size)
{
	return slab != NULL && size > slab_size(slab) / 2 && size <= slab_size(slab);
}

static void *mem_malloc(size_t size, void *slab)
{
	return is_large(slab, size) ? slab_get(slab) : xmalloc(size);
}

static void *mem_calloc(size_t n, size_t size, void *slab)
{
	(void)slab;
	return xcalloc(n, size);
}

static void mem_free(void *held, void *slab)
{
	if (slab != NULL && slab_has(slab, held))
		slab_put(slab, held);
	else
		free(held);
}

static void *mem_realloc(void *held, size_t size, void *slab)
{
	void *moved;

	if (held == NULL)
		return mem_malloc(size, slab);
	if (slab == NULL || !slab_has(slab, held))
		return xrealloc(held, size);
	if (size <= slab_size(slab))
		return held;
	moved = xmalloc(size);
	memcpy(moved, held, slab_size(slab));
	slab_put(slab, held);
	return moved;
}

nghttp2_mem h2_memory(struct slab *slab)
{
	return (nghttp2_mem){ slab, mem_malloc, mem_free, mem_calloc, mem_realloc };
}
