/* SPDX-License-Identifier: Apache-2.0 */
/* One AgentReplay for each agent says all that has happened to it since a leader was heard: what it presented first
 * (the parent: what the record must still have), the SVID that it uses since, the one that waits for its first use. A
 * new step writes a new one in the place of the old; in the file the last one of an agent counts.
 *
 *   record        parent  current  renewed       what the agent does here
 *   (P, -)        P       -        A             RenewAgent with P
 *                 P       A        -             a call with A
 *                 P       A        B             RenewAgent with A
 *   (P, A)        A       -        -             a call with A: only its first use
 *
 * `order` is held by who writes the file; notes that wait for it are written together, with one sync. */
#include "availability/renewals.h"

#include "availability/renewals_file.h"
#include "base/list.h"
#include "base/log.h"
#include "base/progress.h"
#include "base/sum.h"
#include "store/codec.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum { BUCKETS = 4096, AT_ONCE = 64, MEMORY_MAX = 64 << 20, TIDY_BYTES = 1 << 20 };

struct entry {
	struct entry *next; /* of its bucket */
	char *id;
	struct buf bytes; /* AgentReplay */
	uint64_t number;
};

/* A note on its way to the disk. */
struct note {
	struct link link; /* in renewals->notes */
	const char *id;
	struct span bytes;
	struct buf before; /* what to go back to; none: there was nothing */
	bool had_before;
	bool done;
	enum code code;
	struct err err;
};

struct renewals {
	pthread_mutex_t order; /* taken before `lock` */
	struct renewals_file *file;

	pthread_mutex_t lock;
	struct entry *buckets[BUCKETS];
	atomic_size_t n;
	size_t bytes;
	uint64_t last_number;
	struct link notes;
};

/* --- entries: under the lock --- */

static struct entry **place_of(struct renewals *r, const char *id)
{
	uint64_t hash = sum_add(0, id, strlen(id));
	struct entry **at;

	for (at = &r->buckets[hash % BUCKETS]; *at != NULL && strcmp((*at)->id, id) != 0; at = &(*at)->next)
		;
	return at;
}

static void put(struct renewals *r, const char *id, struct span bytes)
{
	struct entry **at = place_of(r, id), *entry = *at;

	if (entry == NULL) {
		*at = entry = xcalloc(1, sizeof *entry);
		entry->id = xstrdup(id);
		atomic_fetch_add(&r->n, 1);
	}
	r->bytes += bytes.len - entry->bytes.len;
	entry->bytes.len = 0;
	buf_append(&entry->bytes, bytes.data, bytes.len);
	entry->number = ++r->last_number;
}

static void drop(struct renewals *r, const char *id)
{
	struct entry **at = place_of(r, id), *entry = *at;

	if (entry == NULL)
		return;
	*at = entry->next;
	r->bytes -= entry->bytes.len;
	atomic_fetch_sub(&r->n, 1);
	buf_done(&entry->bytes);
	free(entry->id);
	free(entry);
}

static const Pb__AgentReplay *unpack(const struct buf *bytes, struct arena *arena)
{
	return message_unpack(&pb__agent_replay__descriptor, (struct span){ bytes->data, bytes->len }, arena);
}

static const Pb__AgentReplay *find(struct renewals *r, const char *id, struct arena *arena)
{
	struct entry *entry = *place_of(r, id);

	return entry == NULL ? NULL : unpack(&entry->bytes, arena);
}

/* --- what it comes to --- */

static Pb__AgentSvid renewed_of(const struct agent_record *record)
{
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;

	svid.serial = record->new_serial;
	svid.not_before = record->new_not_before;
	svid.not_after = record->new_not_after;
	return svid;
}

/* As the command will do it (apply_agent_replay). False: the command would be refused, or has nothing to do. */
static bool move_on(const Pb__AgentReplay *replay, struct agent_record *record)
{
	if (agent_is_banned(record) || replay->incarnation != record->incarnation || replay->parent[0] == '\0')
		return false;
	if (strcmp(replay->parent, record->new_serial) == 0) {
		Pb__AgentSvid used = renewed_of(record);

		agent_set_current(record, &used);
		agent_set_renewed(record, NULL);
	} else if (strcmp(replay->parent, record->serial) != 0) {
		return false;
	}
	if (replay->current != NULL)
		agent_set_current(record, replay->current);
	if (replay->current != NULL || replay->renewed != NULL)
		agent_set_renewed(record, replay->renewed);
	return true;
}

bool renewals_overlay(struct renewals *r, struct agent_record *record, struct arena *arena)
{
	const Pb__AgentReplay *replay;

	if (!renewals_pending(r))
		return false;
	pthread_mutex_lock(&r->lock);
	replay = find(r, record->id, arena);
	pthread_mutex_unlock(&r->lock);
	return replay != NULL && move_on(replay, record);
}

bool renewals_pending(struct renewals *r)
{
	return r != NULL && atomic_load(&r->n) > 0;
}

/* The next step of this agent: under the lock. `next` borrows from what it is given, and from the arena. *nothing: it
 * is as it should be already. */
static enum code next_step(struct renewals *r, const struct agent_record *record, const char *presented,
			   const Pb__AgentSvid *svid, struct arena *arena, Pb__AgentReplay *next, bool *nothing,
			   struct err *err)
{
	const Pb__AgentReplay *before = find(r, record->id, arena);
	struct agent_record now = *record;
	Pb__AgentSvid *used = arena_alloc(arena, sizeof *used);
	bool over = before != NULL && move_on(before, &now), first_use;

	first_use = now.new_serial[0] != '\0' && strcmp(presented, now.new_serial) == 0;
	if (agent_is_banned(&now) || (!first_use && strcmp(presented, now.serial) != 0))
		return err_set(err, CODE_FAILED_PRECONDITION, "agent is not active");
	*nothing = svid == NULL && !first_use;
	pb__agent_replay__init(next);
	next->id = record->id;
	next->incarnation = record->incarnation;
	next->parent = over ? before->parent : presented;
	next->current = over ? before->current : NULL;
	next->renewed = (Pb__AgentSvid *)svid;
	if (over && first_use) {
		*used = renewed_of(&now);
		next->current = used;
	}
	return CODE_OK;
}

/* --- the disk --- */

/* Under the lock. */
static void end_note(struct renewals *r, struct note *note, enum code rc, const struct err *err)
{
	if (rc != CODE_OK && note->had_before)
		put(r, note->id, (struct span){ note->before.data, note->before.len });
	else if (rc != CODE_OK)
		drop(r, note->id);
	note->code = rc;
	note->err = *err;
	note->done = true;
}

/* All that waits, together. With `order`. */
static void config_notes_log(struct renewals *r)
{
	struct note *notes[AT_ONCE];
	struct span records[AT_ONCE];
	struct progress progress;
	size_t n = 0;
	struct err err = { 0 };
	enum code rc;

	pthread_mutex_lock(&r->lock);
	while (!list_empty(&r->notes) && n < AT_ONCE) {
		notes[n] = LIST_ITEM(r->notes.next, struct note, link);
		list_remove(&notes[n]->link);
		records[n] = notes[n]->bytes;
		n++;
	}
	pthread_mutex_unlock(&r->lock);
	progress_begin(&progress, PROGRESS_DISK);
	rc = renewals_file_append(r->file, records, n, &err);
	progress_end(&progress);
	pthread_mutex_lock(&r->lock);
	while (rc != CODE_OK &&
	       !list_empty(&r->notes)) { /* they may build on what is not there; back, the last one first */
		struct note *last = LIST_ITEM(r->notes.prev, struct note, link);

		list_remove(&last->link);
		end_note(r, last, rc, &err);
	}
	while (n-- > 0)
		end_note(r, notes[n], rc, &err);
	pthread_mutex_unlock(&r->lock);
}

/* The file again, as long as what counts. With `order`. */
static enum code tidy(struct renewals *r, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span *records;
	size_t n = 0;

	pthread_mutex_lock(&r->lock);
	records = arena_alloc(arena, (atomic_load(&r->n) + 1) * sizeof *records);
	for (size_t i = 0; i < BUCKETS; i++)
		for (const struct entry *entry = r->buckets[i]; entry != NULL; entry = entry->next)
			records[n++] = (struct span){ arena_memdup(arena, entry->bytes.data, entry->bytes.len),
						      entry->bytes.len };
	pthread_mutex_unlock(&r->lock);
	return renewals_file_rewrite(r->file, records, n, err);
}

static void tidy_if_long(struct renewals *r)
{
	struct err err = { 0 };
	size_t bytes;

	pthread_mutex_lock(&r->lock);
	bytes = r->bytes;
	pthread_mutex_unlock(&r->lock);
	if (renewals_file_len(r->file) > TIDY_BYTES + 4 * bytes && tidy(r, &err) != CODE_OK)
		log_warn("Cannot compact the renewal journal", KV("error", err.text));
}

/* Under the lock: what has been noted lies over the record at once; it goes again if the disk does not take it. */
static void enqueue(struct renewals *r, struct note *note)
{
	const struct entry *entry = *place_of(r, note->id);

	list_init(&note->link);
	note->had_before = entry != NULL;
	if (entry != NULL)
		buf_append(&note->before, entry->bytes.data, entry->bytes.len);
	put(r, note->id, note->bytes);
	list_push(&r->notes, &note->link);
}

static enum code add(struct renewals *r, const struct agent_record *record, const char *presented,
		     const Pb__AgentSvid *svid, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct note note = { .id = record->id };
	Pb__AgentReplay next;
	bool nothing = false;
	enum code rc;

	pthread_mutex_lock(&r->lock);
	rc = next_step(r, record, presented, svid, arena, &next, &nothing, err);
	if (rc == CODE_OK && !nothing && r->bytes > MEMORY_MAX)
		rc = err_set(err, CODE_RESOURCE_EXHAUSTED, "the renewal journal is full (%d MiB)",
			     MEMORY_MAX >> 20);
	if (rc == CODE_OK && !nothing) {
		note.bytes = message_pack_arena(&next, arena);
		enqueue(r, &note);
	}
	pthread_mutex_unlock(&r->lock);
	if (rc != CODE_OK || nothing)
		return rc;
	pthread_mutex_lock(&r->order);
	while (!note.done) /* unless who held it before us has written ours, too */
		config_notes_log(r);
	tidy_if_long(r);
	pthread_mutex_unlock(&r->order);
	buf_done(&note.before);
	if (note.code != CODE_OK)
		*err = note.err;
	return note.code;
}

enum code renewals_note_renewal(struct renewals *r, const struct agent_record *record, const char *presented,
				const Pb__AgentSvid *svid, struct err *err)
{
	return add(r, record, presented, svid, err);
}

enum code renewals_note_use(struct renewals *r, const struct agent_record *record, const char *presented,
			    struct err *err)
{
	return add(r, record, presented, NULL, err);
}

/* --- the replay --- */

size_t renewals_list(struct renewals *r, size_t max, struct arena *arena, struct renewal **out)
{
	size_t n = 0;

	*out = arena_alloc(arena, max * sizeof **out);
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < BUCKETS; i++)
		for (const struct entry *entry = r->buckets[i]; entry != NULL && n < max; entry = entry->next)
			(*out)[n++] = (struct renewal){ unpack(&entry->bytes, arena), entry->number };
	pthread_mutex_unlock(&r->lock);
	return n;
}

/* Under the lock. What has been said since hangs on a parent that the record has no more: now on what it has. */
static void go_on_from(struct renewals *r, const Pb__AgentReplay *done, struct arena *arena)
{
	const Pb__AgentReplay *newer = find(r, done->id, arena);
	Pb__AgentReplay next = *newer;

	if (done->current == NULL || newer->incarnation != done->incarnation ||
	    strcmp(newer->parent, done->parent) != 0)
		return;
	next.parent = done->current->serial;
	put(r, done->id, message_pack_arena(&next, arena));
}

enum code renewals_settle(struct renewals *r, const struct renewal *done, size_t n, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	enum code rc;

	pthread_mutex_lock(&r->order);
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < n; i++) {
		const struct entry *entry = *place_of(r, done[i].message->id);

		if (entry != NULL && entry->number == done[i].number)
			drop(r, done[i].message->id);
		else if (entry != NULL)
			go_on_from(r, done[i].message, arena);
	}
	pthread_mutex_unlock(&r->lock);
	rc = tidy(r, err);
	pthread_mutex_unlock(&r->order);
	return rc;
}

/* --- start and end --- */

static enum code take(void *ctx, struct span record, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__AgentReplay *replay = message_unpack(&pb__agent_replay__descriptor, record, arena);

	if (replay == NULL)
		return err_set(err, CODE_DATA_LOSS, "the renewal journal contains an invalid record");
	put(ctx, replay->id, record);
	return CODE_OK;
}

enum code renewals_open(const char *path, const char *owner, struct renewals **out, struct err *err)
{
	OWN_STRUCT(renewals) r = xcalloc(1, sizeof *r);

	pthread_mutex_init(&r->order, NULL);
	pthread_mutex_init(&r->lock, NULL);
	list_init(&r->notes);
	TRY(renewals_file_open(path, owner, take, r, &r->file, err));
	*out = TAKE(r);
	return CODE_OK;
}

void renewals_close(struct renewals *r)
{
	if (r == NULL)
		return;
	for (size_t i = 0; i < BUCKETS; i++)
		while (r->buckets[i] != NULL)
			drop(r, r->buckets[i]->id);
	renewals_file_close(r->file);
	pthread_mutex_destroy(&r->order);
	pthread_mutex_destroy(&r->lock);
	free(r);
}
