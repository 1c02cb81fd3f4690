/* SPDX-License-Identifier: Apache-2.0 */
/* A ring of the latest topics. The writer knows nothing of who reads it: a change costs it the same however many agents wait. */
#include "store/topics.h"

#include "base/sum.h"

#include <pthread.h>
#include <string.h>

enum { RING = 1 << 15, SLOTS = 16381 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static uint64_t ring[RING], published;
static uint64_t touched[SLOTS]; /* when a topic of this slot was published last; UINT64_MAX: one is announced */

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
		touched[topics_at(topics, i) % SLOTS] = UINT64_MAX;
	pthread_mutex_unlock(&lock);
}

void topics_publish(struct buf *topics)
{
	pthread_mutex_lock(&lock);
	for (size_t i = 0; i < topics_count(topics); i++) {
		ring[published++ % RING] = topics_at(topics, i);
		touched[topics_at(topics, i) % SLOTS] = published;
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
	uint64_t now;

	pthread_mutex_lock(&lock);
	now = published;
	pthread_mutex_unlock(&lock);
	return now;
}

bool topics_untouched(const struct buf *topics, uint64_t moment)
{
	bool untouched = true;

	pthread_mutex_lock(&lock);
	for (size_t i = 0; untouched && i < topics_count(topics); i++)
		untouched = touched[topics_at(topics, i) % SLOTS] <= moment;
	pthread_mutex_unlock(&lock);
	return untouched;
}
