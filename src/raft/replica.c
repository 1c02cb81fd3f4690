/* SPDX-License-Identifier: Apache-2.0 */
/* Assembles a replica: creates the modules, connects the Raft core's callbacks to them, and stops and frees them in
 * order. startup.c starts the replica. */
#include "raft/replica_inside.h"

#include "base/cond.h"
#include "base/pod_remedy.h"
#include "base/reason.h"
#include "raft/batches.h"
#include "raft/capacity.h"
#include "raft/checkpoints.h"
#include "raft/clocks.h"
#include "raft/disk_writes.h"
#include "raft/forwarding.h"
#include "raft/health_monitor.h"
#include "raft/introduction.h"
#include "raft/learned_members.h"
#include "raft/log_reads.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/member_task.h"
#include "raft/own_row.h"
#include "raft/peer_dispatch.h"
#include "raft/peers.h"
#include "raft/pipeline.h"
#include "raft/rebuild.h"
#include "raft/restore.h"
#include "raft/rollback_record.h"
#include "raft/snapshot_install.h"
#include "raft/snapshot_send.h"
#include "raft/status.h"
#include "store/expiry.h"

#include <stdlib.h>

enum { ELECTION_MS = 300, STOP_MS = 5000, DRAIN_POLL_MS = 10, WARN_AGAIN_MS = 60 * 1000 };

void replica_fail(const char *msg, const struct err *err)
{
	log_fatal(msg, KV("error", err->text));
}

enum code replica_check_cluster(const struct replica *r, struct err *err)
{
	if (r->cluster == NULL)
		return err_because(err, CODE_FAILED_PRECONDITION, REASON_NO_CLUSTER,
				   "no member of a cluster runs here: this is a single server (its configuration has "
				   "no cluster {} block)");
	return CODE_OK;
}

bool replica_warning_is_due(int64_t *next_ms, int64_t delay_ms)
{
	int64_t now_ms = clock_mono_ms();

	if (*next_ms == 0)
		*next_ms = now_ms + delay_ms;
	if (now_ms < *next_ms)
		return false;
	*next_ms = now_ms + WARN_AGAIN_MS;
	return true;
}

static int64_t cluster_time_ms(void *replica)
{
	return replica_now_ms(replica);
}

enum code replica_reader(struct replica *r, struct reader **out, struct err *err)
{
	TRY(reader_follow(r->seat, out, err));
	reader_set_clock(*out, cluster_time_ms, r);
	return CODE_OK;
}

const char *replica_state_path(struct replica *r, struct arena *arena)
{
	return seat_path(r->seat, arena);
}

void replica_refuse_writes(struct replica *r, bool refuses)
{
	r->refuses_writes = refuses;
}

/* --- the core's callbacks --- */

static void on_role(void *ctx, const struct core_role *role)
{
	struct replica *r = ctx;
	bool new_leader = role->term != r->role.term || role->leader != r->role.leader;
	static struct metric_counter elections;

	if (role->role == CORE_CANDIDATE && (r->role.role != CORE_CANDIDATE || role->term != r->role.term))
		metric_count(&elections, NAME "_raft_elections_total", NULL);
	if (role->role == CORE_LEADER && r->role.role != CORE_LEADER)
		clocks_continue_stamps(r);
	r->role = *role;
	status_invalidate(r);
	if (new_leader) {
		batches_resend_all(r);
		batches_reject_forwarded(r, "the leader has changed");
	}
	member_table_notify(r);
}

static void on_conf(void *ctx, uint64_t index __attribute__((unused)), const struct conf *conf __attribute__((unused)),
		    bool committed __attribute__((unused)))
{
	member_table_notify(ctx);
}

static void on_snapshot_wanted(void *ctx, uint64_t peer, uint64_t at_least __attribute__((unused)))
{
	snapshot_send_start(ctx, peer, true);
}

__attribute__((noreturn)) static void on_fatal(void *ctx __attribute__((unused)), const char *why)
{
	log_fatal("Fatal Raft error; exiting", KV("error", why));
}

__attribute__((noreturn)) static void on_diverged(void *ctx, uint64_t leader, uint64_t index, uint64_t commit)
{
	log_fatal(
		"The cluster has lost acknowledged changes that this node still has; exiting",
		KV("subsystem_name", "raft"), KV("leader", member_table_name(ctx, leader)),
		KV_NUM("conflict_index", (int64_t)index), KV_NUM("commit_index", (int64_t)commit),
		KV("cause", "another member was restored from an older copy of its data directory, "
			    "and helped to elect a leader while this node was unreachable"),
		KV("remedy",
		   pod_remedy(REMEDY_DIVERGED,
			      "back up this node's data_dir. To keep the cluster's current state, run "
			      "`cluster remove` for this node and join it again with an empty data_dir. To keep this "
			      "node's state instead, stop all servers, run `cluster recover` here and join the others "
			      "again")));
}

static const struct core_io core_callbacks = {
	.vote = disk_writes_vote,
	.write = disk_writes_append,
	.log_reset = disk_writes_reset,
	.read_log = log_reads_start,
	.rolled_back = rollback_record_write,
	.send = peers_send,
	.queued = peers_queued,
	.link = peers_link_state,
	.apply = pipeline_push,
	.fate = batches_entry_decided,
	.copy_wanted = on_snapshot_wanted,
	.copy_ready = snapshot_install_is_ready,
	.install = snapshot_install_start,
	.role = on_role,
	.conf = on_conf,
	.fatal = on_fatal,
	.diverged = on_diverged,
};

enum code replica_start_core(struct replica *r, struct core_recovered recovered, struct err *err)
{
	const struct core_options options = {
		.id = r->id,
		.election_ms = r->cluster == NULL ? ELECTION_MS : (unsigned)r->cluster->election_timeout_ms,
		.min_capacity = CAPACITY_MIN,
		.now_ms = clock_mono_ms(),
		.io = &core_callbacks,
		.ctx = r,
	};
	struct watermark lost;

	TRY(rollback_record_read(r, &lost, err));
	/* A log that ends before an installed snapshot is discarded (consensus.md "Startup"). */
	if ((recovered.n == 0 ? 0 : recovered.entries[recovered.n - 1]->index) < r->position.index) {
		recovered.n = 0;
		disk_writes_discard_log(r, r->position.index, r->position.term, NULL);
	}
	recovered.state = r->position;
	recovered.first = recovered.n == 0 ? 0 : recovered.entries[0]->index;
	r->core_number++;
	r->role = (struct core_role){ .role = CORE_FOLLOWER };
	TRY(core_start(&options, &recovered, &r->core, err));
	if (lost.id != 0)
		core_lost_data(r->core, lost.index, lost.term, lost.active_term);
	return CODE_OK;
}

/* --- lifetime --- */

struct replica *replica_new(const struct replica_options *options)
{
	const char *node_id = options->node_id != NULL ? options->node_id : "00000000-0000-4000-8000-000000000000";
	struct replica *r = xcalloc(1, sizeof *r);

	r->arena = arena_new();
	r->trust_domain = arena_strdup(r->arena, options->trust_domain);
	r->node_id = arena_strdup(r->arena, node_id);
	r->raft_dir = options->data_dir != NULL ? arena_printf(r->arena, "%s/raft", options->data_dir)
						: arena_printf(r->arena, "%s-raft", options->state_path);
	r->cluster = options->cluster != NULL && options->cluster->enabled ? options->cluster : NULL;
	r->began_ms = clock_mono_ms();
	r->loop = loop_new("raft");
	if (options->state_path != NULL)
		r->seat = seat_new(options->state_path);
	pthread_mutex_init(&r->lock, NULL);
	cond_init(&r->changed);
	batches_init(r);
	capacity_init(r);
	checkpoints_init(r);
	clocks_init(r);
	forwarding_init(r);
	health_monitor_init(r);
	introduction_init(r);
	learned_members_init(r);
	member_reports_init(r);
	member_table_init(r);
	member_task_init(r);
	own_row_init(r);
	peer_dispatch_init(r);
	peers_init(r, options);
	pipeline_init(r);
	raft_loop_init(r);
	rebuild_init(r);
	restore_init(r);
	snapshot_install_init(r);
	snapshot_send_init(r);
	status_init(r);
	return r;
}

void replica_free(struct replica *r)
{
	core_end_reads(r->core);
	peers_close(r);
	core_free(TAKE(r->core));
	vote_close(r->vote);
	wal_close(r->wal);  /* completes the pending writes */
	loop_free(r->loop); /* delivers the last messages, which still use the modules */
	member_reports_close(r);
	batches_close(r);
	reader_close(r->reader);
	pipeline_close(r);
	generations_close(r->generations);
	member_table_close(r);
	learned_members_close(r);
	introduction_close(r);
	seat_unref(r->seat);
	pthread_mutex_destroy(&r->lock);
	pthread_cond_destroy(&r->changed);
	arena_free(r->arena);
	free(r);
}

/* Pending proposals and the leadership transfer share STOP_MS. */
void replica_stop(struct replica *r)
{
	int64_t deadline_ms = clock_mono_ms() + STOP_MS;

	if (r == NULL)
		return;
	pthread_mutex_lock(&r->lock);
	r->closing = true;
	while (!batches_are_drained(r) && clock_mono_ms() < deadline_ms)
		cond_wait_until(&r->changed, &r->lock, cond_in(DRAIN_POLL_MS));
	pthread_mutex_unlock(&r->lock);
	if (r->cluster != NULL)
		raft_loop_run_blocking(r, "transfer leadership", member_task_hand_over, r, deadline_ms);
	raft_loop_stop(r);
	pipeline_stop(r);
	batches_fail_all(r, "the server has stopped");
	replica_free(r);
}
