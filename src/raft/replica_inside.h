/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_REPLICA_INSIDE_H
#define RAFT_REPLICA_INSIDE_H

/* What the modules of src/raft share. Each module keeps its own state behind one pointer of struct replica.
 *
 * Three threads run a replica: the Raft loop (raft_loop.c), the apply thread (pipeline.c) and the checkpoint thread
 * (checkpoints.c). One mutex, `lock`, guards all data that they share with each other and with API threads. "Under the
 * lock" always means this mutex. A function runs on the Raft loop, without the lock, unless its header says otherwise.
 *
 * replica_new calls each module's init function, which allocates the module's state from `arena`. A module that holds
 * other resources also has a close function, which is safe to call after a failed start. */

#include "base/clock.h"
#include "base/list.h"
#include "base/log.h"
#include "base/task.h"
#include "raft/consensus/core.h"
#include "raft/isolation.h"
#include "raft/link/link.h"
#include "raft/log/record_file.h"
#include "raft/log/vote.h"
#include "raft/log/wal.h"
#include "raft/replica.h"
#include "raft/state_files.h"
#include "store/codec.h"
#include "store/current_file.h"
#include "store/store.h"

#include "peer.pb-c.h"

#include <pthread.h>

/* The file data_dir/raft/member: this node's membership, known before the state database contains it. */
struct member_record {
	uint64_t id, epoch;
	char cluster_id[40];
	uint64_t joined; /* JOINED_* */
};
enum { FIRST_MEMBER = 1 }; /* the ID of the node that bootstraps */
enum { JOINED_FULLY, JOINED_CATCHING_UP, JOINED_AS_SECOND_VOTER };
extern const struct pair_kind member_record_kind;

struct replica {
	/* constant */
	struct arena *arena;
	const char *trust_domain, *node_id, *raft_dir;
	const struct config_cluster *cluster; /* NULL: a single server, which has no links */
	int64_t began_ms;                     /* clock_mono_ms */
	struct loop *loop;
	struct seat *seat;               /* names the current state database */
	struct generations *generations; /* NULL: a test's single file */

	/* written only until replica_start returns */
	uint64_t id;
	struct member_record record;

	/* Raft loop */
	struct core *core;    /* NULL before the start and after the stop */
	uint64_t core_number; /* counts the cores of this process (second_voter.c restarts the core) */
	struct core_role role;
	struct wal *wal;
	struct vote *vote;
	struct links *links;   /* NULL: a single server, or the node is stopping */
	struct reader *reader; /* opened by the first member_table_reload */

	/* any thread */
	atomic_bool refuses_writes;
	atomic_int departure, stop_requests; /* departure.c: the announced state, and the requests in progress */
	_Atomic int64_t stop_reserved_ms;    /* this node counts as exiting until then */

	/* apply thread, or the caller of pipeline_hold */
	struct store *store;

	/* under the lock */
	pthread_mutex_t lock;
	pthread_cond_t changed;       /* wakes every waiting thread except the apply thread */
	bool closing;                 /* replica_stop has begun */
	struct replica_status status; /* written by the apply thread */
	struct position position;     /* the state's applied index, term and configuration */
	struct isolation isolation;

	/* modules */
	struct batches *batches;
	struct capacity *capacity;
	struct checkpoints *checkpoints;
	struct clocks *clocks;
	struct forwarding *forwarding;
	struct health_monitor *monitor;
	struct introduction *introduction;
	struct learned_members *learned;
	struct member_reports *reports;
	struct member_table *members;
	struct member_task *member_task;
	struct own_row *own_row;
	struct peer_dispatch *dispatch;
	struct peers *peers;
	struct pipeline *pipeline;
	struct raft_loop *raft_loop;
	struct rebuild *rebuild;
	struct restore *restore;
	struct second_voter *second_voter; /* NULL unless this node is adding the second voter */
	struct snapshot_install *snapshot_install;
	struct snapshot_send *snapshot_send;
	struct status *published;
};

/* Creates a replica without opening any file. Use replica_stop instead of replica_free once its loop runs. */
struct replica *replica_new(const struct replica_options *options);
void replica_free(struct replica *replica);

/* Starts a core from the replica's position, and from the term, vote and entries in `recovered`. */
enum code replica_start_core(struct replica *replica, struct core_recovered recovered, struct err *err);

/* From any thread. FAILED_PRECONDITION: the configuration has no cluster {} block. */
enum code replica_check_cluster(const struct replica *replica, struct err *err);

/* Limits a repeated warning. True `delay_ms` after the first call, then once a minute. *next_ms starts as 0. */
bool replica_warning_is_due(int64_t *next_ms, int64_t delay_ms);

/* Logs the error and exits. */
__attribute__((noreturn)) void replica_fail(const char *msg, const struct err *err);

#endif
