/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the vote record and the log for the core. Other threads do the writing, and each completion returns to the
 * raft loop. A completion can outlive the core that asked for it, so it carries that core's number. */
#include "raft/disk_writes.h"

#include "raft/raft_loop.h"

#include <stdlib.h>

struct vote_write {
	struct message done;
	struct replica *replica;
	uint64_t core;    /* the core_number that asked for it; 0: a task waits */
	struct wait wait; /* that task's */
	bool released;    /* by the task or by the completion; the second of them frees it */
};

static void vote_written(struct message *message)
{
	struct vote_write *write = LIST_ITEM(message, struct vote_write, done);
	struct replica *r = write->replica;

	if (write->core == 0 && !write->released) {
		wait_done(&write->wait);
		write->released = true;
		return;
	}
	if (r->core != NULL && write->core == r->core_number) {
		raft_loop_tick(r);
		core_vote_stored(r->core);
	}
	free(write);
}

static struct vote_write *begin_vote_write(struct replica *r, uint64_t core, uint64_t term, uint64_t voted_for)
{
	struct vote_write *write = xcalloc(1, sizeof *write);

	write->done.deliver = vote_written;
	write->replica = r;
	write->core = core;
	vote_write_async(r->vote, term, voted_for, r->loop, &write->done);
	return write;
}

void disk_writes_vote(void *ctx, uint64_t term, uint64_t voted_for)
{
	struct replica *r = ctx;

	begin_vote_write(r, r->core_number, term, voted_for);
}

enum code disk_writes_store_term(struct replica *r, uint64_t term, struct err *err)
{
	struct vote_write *write = begin_vote_write(r, 0, term, 0);
	enum code rc = task_wait(&write->wait, INT64_MAX);

	if (write->released)
		free(write);
	else
		write->released = true;
	return rc == CODE_OK ? rc : err_set(err, rc, "this node is stopping");
}

struct log_write {
	struct wal_write wal; /* first: `done` is its first */
	struct replica *replica;
	uint64_t core; /* the core_number that gets the completion; 0: none */
	struct message *then; /* delivered after the write; may be NULL */
	struct entry *entries[];
};

static void log_written(struct message *message)
{
	struct log_write *write = (struct log_write *)message;
	struct replica *r = write->replica;
	uint64_t core = write->core;

	if (write->then != NULL)
		write->then->deliver(write->then);
	for (size_t i = 0; i < write->wal.n; i++)
		entry_unref(write->entries[i]);
	free(write);
	if (core == 0 || r->core == NULL || core != r->core_number) /* a core that is gone asked for it */
		return;
	raft_loop_tick(r);
	core_stored(r->core);
}

static struct log_write *new_write(struct replica *r, uint64_t first, struct entry *const *entries, size_t n)
{
	struct log_write *write = xcalloc(1, sizeof *write + n * sizeof *write->entries);

	write->replica = r;
	write->wal.done.deliver = log_written;
	write->wal.first = first;
	write->wal.entries = write->entries;
	write->wal.n = n;
	for (size_t i = 0; i < n; i++)
		write->entries[i] = entry_ref(entries[i]);
	return write;
}

void disk_writes_append(void *ctx, uint64_t first, struct entry *const *entries, size_t n)
{
	struct replica *r = ctx;
	struct log_write *write = new_write(r, first, entries, n);

	write->core = r->core_number;
	wal_write(r->wal, &write->wal);
}

void disk_writes_reset(void *ctx, uint64_t next)
{
	struct replica *r = ctx;

	disk_writes_discard_log(r, next - 1, core_term_of(r->core, next - 1), NULL);
}

void disk_writes_discard_log(struct replica *r, uint64_t index, uint64_t term, struct message *done)
{
	struct log_write *write = new_write(r, 0, NULL, 0);

	write->then = done;
	wal_reset(r->wal, &write->wal, index, term);
}
