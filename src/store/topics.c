/* SPDX-License-Identifier: Apache-2.0 */
/* A ring of the latest topics. The writer knows nothing of who reads it: a change costs it the same however many agents wait. */
#include "store/topics.h"

#include "base/sum.h"

#include <pthread.h>
#include <string.h>

/* Topics that share a slot invalidate each other's caches, so there are several slots for each agent of a large fleet.
 * Only the pages that have been written take memory. */
enum { RING = 1 << 15, SLOTS = 262139 };

/* The lock protects the ring and orders the writers. Each call reads `published` and `touched`, without the lock. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static uint64_t ring[RING];
static _Atomic uint64_t published;
static _Atomic uint64_t touched[1 + SLOTS]; /* when a topic of the slot was last published; UINT64_MAX: announced */

/* All caches depend on TOPIC_ALL, so no other topic shares its slot. */
static _Atomic uint64_t *slot_of(uint64_t topic)
{
	return &touched[topic == TOPIC_ALL ? 0 : 1 + topic % SLOTS];
}

uint64_t topic_of(const char *text)
{
	return sum_add(0, text, strlen(text)); /* two texts with one sum cost a needless sync */
}

size_t topics_count(const struct buf *topics)
{
	return topics->len / sizeof(uint64_t);
}

uint64_t topics_at(const struct buf *topics, size_t i)
{
	uint64_t topic;

	memcpy(&topic, topics->data + i * sizeof topic, sizeof topic);
	return topic;
}

void topics_add(struct buf *topics, uint64_t topic)
{
	if (topics->len == 0 || topics_at(topics, topics_count(topics) - 1) != topic)
		buf_append(topics, &topic, sizeof topic);
}

void topics_announce(const struct buf *topics)
{
	pthread_mutex_lock(&lock);
	for (size_t i = 0; i < topics_count(topics); i++)
		*slot_of(topics_at(topics, i)) = UINT64_MAX;
	pthread_mutex_unlock(&lock);
}

void topics_publish(struct buf *topics)
{
	pthread_mutex_lock(&lock);
	for (size_t i = 0; i < topics_count(topics); i++) {
		ring[published++ % RING] = topics_at(topics, i);
		*slot_of(topics_at(topics, i)) = published;
	}
	pthread_mutex_unlock(&lock);
	buf_done(topics);
}

void topics_since(uint64_t *cursor, struct buf *out)
{
	pthread_mutex_lock(&lock);
	if (published - *cursor > RING)
		topics_add(out, TOPIC_ALL);
	else
		for (uint64_t i = *cursor; i < published; i++)
			topics_add(out, ring[i % RING]);
	*cursor = published;
	pthread_mutex_unlock(&lock);
}

uint64_t topics_now(void)
{
	return published;
}

bool topic_untouched(uint64_t topic, uint64_t moment)
{
	return *slot_of(topic) <= moment;
}

bool topics_untouched(const struct buf *topics, uint64_t moment)
{
	for (size_t i = 0; i < topics_count(topics); i++)
		if (!topic_untouched(topics_at(topics, i), moment))
			return false;
	return true;
}
