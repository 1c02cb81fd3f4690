/* SPDX-License-Identifier: Apache-2.0 */
/* Reads entries from the log on disk, for a follower that lags behind the entries in memory. A worker thread reads, and
 * the raft loop passes the result to the core. */
#include "raft/log_reads.h"

#include "base/offload.h"
#include "raft/raft_loop.h"

#include <stdlib.h>

struct log_read {
	struct offload_job job;
	struct replica *replica;
	uint64_t core_number, term; /* when the core asked */
	uint64_t peer, first;
	size_t max_bytes, n;
	struct entry *entries[PEER_ENTRIES_MAX];
};

static void read_entries(struct offload_job *job)
{
	struct log_read *read = LIST_ITEM(job, struct log_read, job);
	struct err err = { 0 };

	if (wal_read(read->replica->wal, read->first, read->max_bytes, read->entries, PEER_ENTRIES_MAX, &read->n,
		     &err) == CODE_DATA_LOSS)
		replica_fail("Cannot read the Raft log; exiting", &err);
}

static void entries_read(struct offload_job *job)
{
	struct log_read *read = LIST_ITEM(job, struct log_read, job);
	struct replica *r = read->replica;

	if (r->core != NULL && r->core_number == read->core_number) {
		raft_loop_tick(r);
		/* In a later term, another leader may have replaced these entries. */
		core_read_log(r->core, read->peer, read->entries, r->role.term == read->term ? read->n : 0);
	}
	for (size_t i = 0; i < read->n; i++)
		entry_unref(read->entries[i]);
	free(read);
}

void log_reads_start(void *replica, uint64_t peer, uint64_t first, size_t max_bytes)
{
	struct replica *r = replica;
	struct log_read *read = xmalloc(sizeof *read);

	*read = (struct log_read){ .replica = r, .core_number = r->core_number, .term = r->role.term,
				   .peer = peer, .first = first, .max_bytes = max_bytes };
	offload_start(&read->job, read_entries, entries_read);
}
