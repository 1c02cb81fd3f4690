/* SPDX-License-Identifier: Apache-2.0 */
/* Two ring buffers of text. Keeping a line takes a lock and a copy, and allocates nothing. */
#include "base/log_recent.h"

#include "base/arena.h"
#include "base/log_inside.h"

#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

struct ring {
	uint8_t *bytes;
	size_t size;
	uint64_t written;
};

static struct {
	atomic_bool started;
	pthread_mutex_t lock;
	struct ring rings[LOG_RECENT_KINDS];
} recent = { .lock = PTHREAD_MUTEX_INITIALIZER };

void log_recent_start(void)
{
	static const size_t sizes[LOG_RECENT_KINDS] = { LOG_RECENT_ALL_BYTES, LOG_RECENT_WARNINGS_BYTES };

	pthread_mutex_lock(&recent.lock);
	for (size_t i = 0; i < LOG_RECENT_KINDS && !recent.started; i++)
		recent.rings[i] = (struct ring){ xmalloc(sizes[i]), sizes[i] };
	recent.started = true;
	pthread_mutex_unlock(&recent.lock);
}

static void ring_write(struct ring *ring, const void *data, size_t len)
{
	size_t at = ring->written % ring->size, first = len < ring->size - at ? len : ring->size - at;

	memcpy(ring->bytes + at, data, first);
	memcpy(ring->bytes, (const uint8_t *)data + first, len - first);
	ring->written += len;
}

/* A long line is cut at a blank or a quote, because redaction would not recognize half of a secret. */
static void ring_write_line(struct ring *ring, const struct buf *line)
{
	static const char cut[] = " [truncated]\n";
	size_t len = LOG_RECENT_LINE_MAX - strlen(cut);

	if (line->len <= LOG_RECENT_LINE_MAX) {
		ring_write(ring, line->data, line->len);
		return;
	}
	while (len > 0 && line->data[len] != ' ' && line->data[len] != '"')
		len--;
	ring_write(ring, line->data, len);
	ring_write(ring, cut, strlen(cut));
}

void log_recent_add(const struct buf *line, enum log_level level)
{
	if (!recent.started)
		return;
	pthread_mutex_lock(&recent.lock);
	ring_write_line(&recent.rings[LOG_RECENT_ALL], line);
	if (level <= LOG_WARN)
		ring_write_line(&recent.rings[LOG_RECENT_WARNINGS], line);
	pthread_mutex_unlock(&recent.lock);
}

void log_recent_keep(enum log_level level, const char *msg, const struct log_pair *pairs)
{
	OWN_BUF line = { 0 };

	log_format(&line, level, msg, pairs);
	log_recent_add(&line, level);
}

void log_recent_copy(enum log_recent_kind kind, struct buf *out)
{
	const struct ring *ring = &recent.rings[kind];
	OWN_BUF text = { 0 };
	const uint8_t *line_end;
	bool wrapped;
	size_t at;

	if (!recent.started)
		return;
	buf_reserve(&text, ring->size);
	pthread_mutex_lock(&recent.lock);
	at = ring->written % ring->size;
	wrapped = ring->written >= ring->size;
	if (wrapped)
		buf_append(&text, ring->bytes + at, ring->size - at);
	buf_append(&text, ring->bytes, at);
	pthread_mutex_unlock(&recent.lock);
	if (wrapped && (line_end = memchr(text.data, '\n', text.len)) != NULL) /* the first line is incomplete */
		buf_consume(&text, (size_t)(line_end - text.data) + 1);
	buf_append(out, text.data, text.len);
}
