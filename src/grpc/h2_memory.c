/* SPDX-License-Identifier: Apache-2.0 */
/* The memory of nghttp2's sessions. None is ever refused: the library fails an assertion then.
 *
 * A session's buffer for a frame is by far its largest piece, and only the first few hundred bytes of it are used. With a slab, it lies
 * behind the session's own struct, which is asked for first: so the two take one page. What does not fit comes from malloc. */
#include "grpc/h2_inside.h"

#include "base/arena.h"

#include <stdlib.h>
#include <string.h>

enum { SESSION_MAX = 3 << 10, FRAME_MAX = H2_SLAB - SESSION_MAX };

static bool is_frame(const struct h2_slot *slot, const void *held)
{
	return slot != NULL && held == slot->bytes + SESSION_MAX;
}

static bool is_session(const struct h2_slot *slot, const void *held)
{
	return slot != NULL && held == slot->bytes;
}

static void *mem_malloc(size_t size, void *arg)
{
	struct h2_slot *slot = arg;

	if (slot == NULL || slot->has_frame || size <= FRAME_MAX / 2 || size > FRAME_MAX)
		return xmalloc(size);
	slot->has_frame = true;
	return slot->bytes + SESSION_MAX;
}

static void *mem_calloc(size_t n, size_t size, void *arg)
{
	struct h2_slot *slot = arg;

	if (slot == NULL || slot->has_session || n != 1 || size > SESSION_MAX)
		return xcalloc(n, size);
	slot->has_session = true;
	return memset(slot->bytes, 0, size);
}

static void mem_free(void *held, void *slot)
{
	if (!is_session(slot, held) && !is_frame(slot, held))
		free(held);
}

static void *mem_realloc(void *held, size_t size, void *slot)
{
	size_t room = is_frame(slot, held) ? FRAME_MAX : SESSION_MAX;

	if (held == NULL)
		return mem_malloc(size, slot);
	if (!is_session(slot, held) && !is_frame(slot, held))
		return xrealloc(held, size);
	return size <= room ? held : memcpy(xmalloc(size), held, room);
}

nghttp2_mem h2_memory(struct h2_slot *slot)
{
	return (nghttp2_mem){ slot, mem_malloc, mem_free, mem_calloc, mem_realloc };
}
