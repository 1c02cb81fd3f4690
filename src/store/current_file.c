/* SPDX-License-Identifier: Apache-2.0 */
/* The seat of the state, and readers that follow it. A file is held by the seat while it is the present one, by each
 * reader that has it open, and by seat_hold; who lets go of it last removes it, unless it is the present one.
 *
 * A follower's lock is held from view_open to view_close. So seat_move takes the old file from those that are idle, and
 * those that are not notice at their view's end. Order of locks: a follower's, then the seat's; seat_move goes the
 * other way and only tries. */
#include "store/current_file.h"

#include "base/blocking.h"
#include "base/list.h"
#include "store/changes.h"
#include "store/reader.h"
#include "store/store.h"
#include "store/topics.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

struct seat_file {
	char *path;
	unsigned holders; /* under the seat's lock */
};

struct seat {
	atomic_uint refs;
	atomic_uint number; /* of the present file, counted from 1 */
	pthread_mutex_t lock;
	struct seat_file *now;
	struct link followers;
};

static struct seat_file *file_new(const char *path)
{
	struct seat_file *file = xcalloc(1, sizeof *file);

	file->path = xstrdup(path);
	file->holders = 1;
	return file;
}

static void file_free(struct seat_file *file)
{
	free(file->path);
	free(file);
}

struct seat *seat_new(const char *path)
{
	struct seat *seat = xcalloc(1, sizeof *seat);

	atomic_init(&seat->refs, 1);
	atomic_init(&seat->number, 1);
	pthread_mutex_init(&seat->lock, NULL);
	seat->now = file_new(path);
	list_init(&seat->followers);
	return seat;
}

struct seat *seat_ref(struct seat *seat)
{
	atomic_fetch_add(&seat->refs, 1);
	return seat;
}

void seat_unref(struct seat *seat)
{
	if (seat == NULL || atomic_fetch_sub(&seat->refs, 1) > 1)
		return;
	assert(list_empty(&seat->followers));
	file_free(seat->now);
	pthread_mutex_destroy(&seat->lock);
	free(seat);
}

/* Under the lock. */
static void let_go(struct seat_file *file)
{
	BLOCKING_ALLOWED; /* it removes files only after a copy has replaced them */

	if (--file->holders > 0)
		return;
	store_remove_files(file->path);
	file_free(file);
}

/* Under the seat's lock, the follower's held or nobody else's yet. */
static void reader_leave(struct reader *reader)
{
	if (reader->file == NULL)
		return;
	db_abandon(TAKE(reader->db));
	let_go(TAKE(reader->file));
}

void seat_move(struct seat *seat, const char *path)
{
	struct seat_file *former;
	struct buf topics = { 0 };

	topics_add(&topics, TOPIC_ALL);
	topics_announce(&topics);
	pthread_mutex_lock(&seat->lock);
	former = seat->now;
	seat->now = file_new(path);
	atomic_fetch_add(&seat->number, 1);
	LIST_FOR (item, &seat->followers) {
		struct reader *reader = LIST_ITEM(item, struct reader, link);

		if (pthread_mutex_trylock(&reader->lock) != 0)
			continue;
		reader_leave(reader);
		pthread_mutex_unlock(&reader->lock);
	}
	let_go(former);
	pthread_mutex_unlock(&seat->lock);
	topics_publish(&topics);
	changes_publish(ALL_STATE_PARTS);
}

const char *seat_path(struct seat *seat, struct arena *arena)
{
	const char *path;

	pthread_mutex_lock(&seat->lock);
	path = arena_strdup(arena, seat->now->path);
	pthread_mutex_unlock(&seat->lock);
	return path;
}

struct seat_file *seat_hold(struct seat *seat)
{
	struct seat_file *file;

	pthread_mutex_lock(&seat->lock);
	file = seat->now;
	file->holders++;
	pthread_mutex_unlock(&seat->lock);
	return file;
}

const char *seat_file_path(const struct seat_file *file)
{
	return file->path;
}

void seat_leave(struct seat *seat, struct seat_file *file)
{
	pthread_mutex_lock(&seat->lock);
	let_go(file);
	pthread_mutex_unlock(&seat->lock);
}

/* --- followers --- */

static bool is_behind(const struct reader *reader)
{
	return reader->file == NULL || reader->number != atomic_load(&reader->seat->number);
}

/* The reader's lock is held. */
static enum code go_over(struct reader *reader, struct err *err)
{
	struct seat *seat = reader->seat;
	enum code rc;

	pthread_mutex_lock(&seat->lock);
	reader_leave(reader);
	reader->file = seat->now;
	reader->file->holders++;
	reader->number = atomic_load(&seat->number);
	pthread_mutex_unlock(&seat->lock);
	rc = db_open(reader->file->path, DB_READER, &reader->db, err); /* held: it is there */
	if (rc == CODE_OK) {
		reader->db->answers = true;
		return CODE_OK;
	}
	pthread_mutex_lock(&seat->lock);
	let_go(TAKE(reader->file));
	pthread_mutex_unlock(&seat->lock);
	return rc;
}

static enum code reopen(struct reader *reader, struct err *err)
{
	BLOCKING_ALLOWED; /* once for each reader, after a copy has replaced the file */

	return go_over(reader, err);
}

enum code reader_begin(struct reader *reader, struct err *err)
{
	enum code rc;

	if (reader->seat == NULL)
		return CODE_OK;
	pthread_mutex_lock(&reader->lock);
	if (!is_behind(reader))
		return CODE_OK;
	rc = reader->number == 0 ? go_over(reader, err) : reopen(reader, err);
	if (rc != CODE_OK)
		pthread_mutex_unlock(&reader->lock);
	return rc;
}

void reader_end(struct reader *reader)
{
	if (reader->seat == NULL)
		return;
	if (is_behind(reader)) {
		pthread_mutex_lock(&reader->seat->lock);
		reader_leave(reader);
		pthread_mutex_unlock(&reader->seat->lock);
	}
	pthread_mutex_unlock(&reader->lock);
}

void reader_unfollow(struct reader *reader)
{
	if (reader->seat == NULL)
		return;
	pthread_mutex_lock(&reader->seat->lock);
	list_remove(&reader->link);
	if (is_behind(reader))
		reader_leave(reader);
	else
		reader->file->holders--; /* the present one, which the seat holds; the connection is closed as any */
	pthread_mutex_unlock(&reader->seat->lock);
	pthread_mutex_destroy(&reader->lock);
	seat_unref(reader->seat);
}

enum code reader_follow(struct seat *seat, struct reader **out, struct err *err)
{
	struct reader *reader = xcalloc(1, sizeof *reader);
	enum code rc;

	reader->seat = seat_ref(seat);
	pthread_mutex_init(&reader->lock, NULL);
	pthread_mutex_lock(&seat->lock);
	list_push(&seat->followers, &reader->link);
	pthread_mutex_unlock(&seat->lock);
	rc = reader_begin(reader, err); /* what is wrong with the file is told now */
	if (rc == CODE_OK)
		reader_end(reader);
	if (rc != CODE_OK) {
		reader_close(reader);
		return rc;
	}
	*out = reader;
	return CODE_OK;
}
