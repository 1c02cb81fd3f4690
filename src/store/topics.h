/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_TOPICS_H
#define STORE_TOPICS_H

#include "base/buf.h"

#include <stdbool.h>

/* What the latest changes of the state were about, as far as agents care. In this process's memory alone; thread-safe.
 *
 * A topic is a number. That of a parent (schema.c): an entry below it has come, changed or gone, or has got its first child. The
 * hash of a SPIFFE ID: the record of that agent has changed, or that ID has got its first child. The hash of a selector: an alias
 * that is filed under it has come, changed or gone. Which of them concern an agent: view_authorized_topics. */
enum { TOPIC_ALL = 0 }; /* concerns everybody: a bundle, another state file */

uint64_t topic_of(const char *text);

/* An edge from this parent has come, changed or gone. The parent's own topic is then published too. */
static inline uint64_t topic_of_edges(uint32_t parent)
{
	return UINT64_C(1) << 32 | parent;
}

/* Lists of topics. */
void topics_add(struct buf *topics, uint64_t topic);
size_t topics_count(const struct buf *topics);
uint64_t topics_at(const struct buf *topics, size_t i);

/* Before any view can show the change. */
void topics_announce(const struct buf *topics);
/* Once new views show the change, never before. The list is empty afterwards. */
void topics_publish(struct buf *topics);

/* Adds what has been published since *cursor (0 at first), and moves that on. Who has fallen too far behind gets TOPIC_ALL. */
void topics_since(uint64_t *cursor, struct buf *out);

/* For who keeps what a view has shown: the moment is taken before the view is opened. Untouched: no view can have shown anything else since. */
uint64_t topics_now(void);
bool topic_untouched(uint64_t topic, uint64_t moment);
bool topics_untouched(const struct buf *topics, uint64_t moment);

#endif
