/* SPDX-License-Identifier: Apache-2.0 */
#include "registrar/provisional.h"

#include "base/sum.h"
#include "ca/der.h"
#include "proto/pb.h"
#include "store/codec.h"
#include "store/topics.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum { BUCKETS = 1021 };

struct provisional_entry {
	struct provisional_entry *next;
	const char *id, *agent_id;
	struct span blob;
};

/* Protects the lists. While the cluster has a quorum, they are empty, and readers skip the lock. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct provisional_entry *buckets[BUCKETS];
static atomic_size_t count;

static struct provisional_entry **bucket_of(const char *agent_id)
{
	return &buckets[topic_of(agent_id) % BUCKETS];
}

/* The result is one allocation. Agents notice a change by the revision, which is negative so that it differs from that
 * of the stored entry. */
static struct provisional_entry *encode(Pb__Entry entry)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *agent_id = spiffe_id_text(entry.parent_id, arena);
	struct provisional_entry *out;
	OWN_BUF blob = { 0 };
	char *at;

	pb_encode(&entry, &blob);
	entry.revision_number = -1 - (int64_t)(sum_add(0, blob.data, blob.len) & INT32_MAX);
	blob.len = 0;
	pb_encode(&entry, &blob);
	out = xcalloc(1, sizeof *out + strlen(entry.id) + 1 + strlen(agent_id) + 1 + blob.len);
	out->id = at = (char *)(out + 1);
	out->agent_id = at = stpcpy(at, entry.id) + 1;
	out->blob = (struct span){ memcpy(stpcpy(at, agent_id) + 1, blob.data, blob.len), blob.len };
	return out;
}

void provisional_set(struct provisional_entry **slot, const Pb__Entry *entry)
{
	struct provisional_entry *old = *slot, *new = entry != NULL ? encode(*entry) : NULL;
	OWN_BUF topics = { 0 };

	if (old == new || (old != NULL && new != NULL &&span_is(old->blob, new->blob.data, new->blob.len))) {
		free(new);
		return;
	}
	pthread_mutex_lock(&lock);
	if (new != NULL) {
		new->next = *bucket_of(new->agent_id);
		*bucket_of(new->agent_id) = new;
		count++;
		topics_add(&topics, topic_of(new->agent_id));
	}
	if (old != NULL) {
		struct provisional_entry **at = bucket_of(old->agent_id);

		while (*at != old)
			at = &(*at)->next;
		*at = old->next;
		count--;
		topics_add(&topics, topic_of(old->agent_id));
	}
	pthread_mutex_unlock(&lock);
	topics_publish(&topics);
	free(old);
	*slot = new;
}

/* Returns copies, so that no disk is read under the lock. `entry_id` NULL: all of the agent's entries. */
static struct provisional_entry *copy_entries(const char *agent_id, const char *entry_id, struct arena *arena)
{
	struct provisional_entry *first = NULL;

	pthread_mutex_lock(&lock);
	for (const struct provisional_entry *at = *bucket_of(agent_id); at != NULL; at = at->next) {
		struct provisional_entry copy = { .next = first };

		if (strcmp(at->agent_id, agent_id) != 0 || (entry_id != NULL && strcmp(at->id, entry_id) != 0))
			continue;
		copy.id = arena_strdup(arena, at->id);
		copy.blob = (struct span){ arena_memdup(arena, at->blob.data, at->blob.len), at->blob.len };
		first = arena_memdup(arena, &copy, sizeof copy);
	}
	pthread_mutex_unlock(&lock);
	return first;
}

static bool applies(struct view *view, const struct provisional_entry *entry, struct arena *arena)
{
	struct err ignored;
	Pb__Entry *stored;

	return view_entry(view, entry->id, arena, &stored, &ignored) == CODE_NOT_FOUND;
}

enum code provisional_blobs(struct view *view, const char *agent_id, blob_fn *each, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = NULL;

	if (count == 0)
		return CODE_OK;
	arena = arena_new();
	for (const struct provisional_entry *at = copy_entries(agent_id, NULL, arena); at != NULL; at = at->next)
		if (applies(view, at, arena))
			TRY(each(at->blob, 0, ctx, err));
	return CODE_OK;
}

Pb__Entry *provisional_find(struct view *view, const char *agent_id, const char *entry_id, struct arena *arena)
{
	const struct provisional_entry *entry = count > 0 ? copy_entries(agent_id, entry_id, arena) : NULL;

	if (entry == NULL || !applies(view, entry, arena))
		return NULL;
	return message_unpack(&pb__entry__descriptor, entry->blob, arena);
}
