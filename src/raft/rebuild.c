/* SPDX-License-Identifier: Apache-2.0 */
/* Handles state divergence, which the comparison of digests detects (availability.md V15):
 *
 *   this node is in the minority:  write a marker file -> transfer leadership -> exit
 *   no majority for SPLIT_MS:      reject writes, and keep running
 *   a start with the marker:       fetch a snapshot -> verify and install it -> remove the marker -> start the core
 *
 * Only the state is replaced. The log and the vote record stay, so the node keeps what it has acknowledged. The
 * former state stays in a file, because after an undetected rollback of other members it can be the correct one. */
#include "raft/rebuild.h"

#include "base/file.h"
#include "base/offload.h"
#include "raft/disk_writes.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/member_task.h"
#include "raft/snapshot_install.h"
#include "raft/snapshot_send.h"
#include "raft/status.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
	RECENT_MS = 10 * 1000, /* older reports are ignored */
	SPLIT_MS = 3000,       /* the next reports may still show a majority */
	AGAIN_MS = 500,
	WARN_MS = 10 * 1000,
};

/* Written on the Raft loop under the lock. */
struct rebuild {
	bool split;
	uint64_t index, member; /* while `split`: where the states differ, and one member that differs */
	uint64_t agreed;        /* the highest index at which a majority had this node's state */
	int64_t split_since_ms;
	uint64_t diverged_at; /* not 0: this node is exiting, and the value stays constant */
};

void rebuild_init(struct replica *r)
{
	r->rebuild = arena_zalloc(r->arena, sizeof *r->rebuild);
}

struct mark {
	uint64_t index; /* where the state has diverged; the snapshot must not be older */
};

static const struct pair_kind mark_kind = {
	.magic = "refill", .version = 1, .body_len = sizeof(struct mark), .what = "state divergence marker"
};

static const char *mark_path(const struct replica *r, struct arena *arena)
{
	return arena_printf(arena, "%s/refill", r->raft_dir);
}

/* --- comparing --- */

static struct judge_result compare_with_reports(struct replica *r, const struct digest_mark *history, uint64_t *member)
{
	const struct conf *conf = &status_core(r)->conf;
	struct judge_other others[CONF_MAX];
	uint64_t ids[CONF_MAX];
	struct judge_result result;
	size_t n = 0;

	for (size_t i = 0; i < r->members->n && n < CONF_MAX; i++) {
		const Pb__Member *row = r->members->rows[i];
		const struct member_report *report =
			row->removed || row->id == r->id ? NULL : member_reports_get(r, row->id);

		if (report == NULL || report->heard_ms == 0 || clock_mono_ms() - report->heard_ms > RECENT_MS)
			continue;
		ids[n] = row->id;
		others[n++] = (struct judge_other){ conf_is_voter(conf, row->id), report->marks, report->n_marks };
	}
	result = judge(history, conf_is_voter(conf, r->id), conf_voters(conf), others, n);
	*member = result.verdict == JUDGE_MINORITY || result.verdict == JUDGE_SPLIT ? ids[result.other] : 0;
	return result;
}

static void write_mark(void *replica)
{
	struct replica *r = replica;
	struct mark mark = { .index = r->rebuild->diverged_at };
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(pair) pair = NULL;
	struct err err = { 0 };

	unlink(mark_path(r, arena)); /* pair_open would keep an existing file */
	if (pair_open(mark_path(r, arena), &mark_kind, r->node_id, true, &mark, &pair, &err) != CODE_OK)
		replica_fail("This node's state has diverged from the majority, and the divergence marker cannot be "
			     "written; exiting",
			     &err);
}

static void exit_diverged(void *replica)
{
	struct replica *r = replica;
	uint64_t index = r->rebuild->diverged_at;

	offload_wait(write_mark, r);
	member_task_hand_over(r);
	log_fatal(
		"This node's state has diverged from the majority; exiting to fetch a Raft snapshot at the next start",
		KV("subsystem_name", "raft"), KV_NUM("index", (int64_t)index));
}

/* Digests prove a damaged state only if the logs are equal. Otherwise the cluster may have lost entries that this node
 * still has (R24), and a snapshot would destroy them. A committed entry of the member's current term rules that out. */
static bool shares_log_with(const struct replica *r, uint64_t member)
{
	return r->core != NULL && core_term_of(r->core, status_core(r)->commit) >= member_reports_get(r, member)->term;
}

void rebuild_compare(struct replica *r)
{
	struct judge_result result;
	uint64_t member;
	bool stops, split;

	pthread_mutex_lock(&r->lock);
	result = compare_with_reports(r, member_reports_digests(r), &member);
	stops = result.verdict == JUDGE_MINORITY && r->rebuild->diverged_at == 0 && shares_log_with(r, member);
	if (result.verdict == JUDGE_AGREES && result.index > r->rebuild->agreed)
		r->rebuild->agreed = result.index;
	if (result.verdict != JUDGE_SPLIT)
		r->rebuild->split_since_ms = 0;
	else if (r->rebuild->split_since_ms == 0)
		r->rebuild->split_since_ms = clock_mono_ms();
	split = result.verdict == JUDGE_SPLIT && clock_mono_ms() - r->rebuild->split_since_ms >= SPLIT_MS;
	if (split && !r->rebuild->split)
		log_error("Member states have diverged and no majority agrees; writes are blocked",
			  KV("subsystem_name", "raft"), KV_NUM("index", (int64_t)result.index),
			  KV("peer", member_table_name(r, member)));
	if (r->rebuild->split && !split)
		log_info("Member states agree again", KV("subsystem_name", "raft"));
	r->rebuild->split = split;
	r->rebuild->index = result.index;
	r->rebuild->member = member;
	if (stops)
		r->rebuild->diverged_at = result.index;
	pthread_mutex_unlock(&r->lock);
	if (stops)
		raft_loop_spawn(r, "exit after state divergence", exit_diverged, r);
}

bool replica_differs(struct replica *r, char text[512])
{
	bool split;

	pthread_mutex_lock(&r->lock);
	split = r->rebuild->split;
	if (split) {
		const Pb__Member *other = member_table_get(r, r->rebuild->member);

		snprintf(text, 512,
			 "the states of '%s' and '%s' differ at revision %" PRIu64
			 " and no majority agrees: writes are blocked until a majority does; `" NAME
			 " status` shows the remedy",
			 r->cluster->name, other == NULL ? "?" : other->name, r->rebuild->index);
	}
	pthread_mutex_unlock(&r->lock);
	return split;
}

/* --- replacing the state --- */

enum code rebuild_handle(struct replica *r, struct peer_rpc *rpc, struct err *err)
{
	const Pb__HoldsRequest *in = rpc->in;
	uint64_t agreed = r->rebuild->diverged_at != 0 || r->rebuild->split ? 0 : r->rebuild->agreed;

	if (r->core == NULL || agreed < in->index)
		return err_set(err, CODE_UNAVAILABLE,
			       "the member has not yet confirmed that a majority shares its state at revision %" PRIu64,
			       in->index);
	snapshot_send_start(r, rpc->request->from, false);
	return CODE_OK;
}

bool rebuild_is_pending(const struct replica *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct stat st;

	return stat(mark_path(r, arena), &st) == 0;
}

/* Checks that the snapshot is recent enough, and that its rows match its digest. */
static enum code verify_snapshot(struct replica *r, uint64_t at_least, struct err *err)
{
	uint64_t index = snapshot_install_received(r)->position.index;
	OWN_STRUCT(arena) arena = arena_new();
	struct store *store = NULL;
	uint8_t kept[32], counted[32];
	enum code rc;

	if (index < at_least)
		return err_set(err, CODE_UNAVAILABLE,
			       "the member's Raft snapshot is too old: it is at revision %" PRIu64, index);
	TRY(store_open(snapshot_install_path(r, arena), r->trust_domain, &store, err));
	store_digest(store, kept);
	rc = store_recount_digest(store, counted, err);
	store_close(store);
	TRY(rc);
	return memcmp(kept, counted, sizeof kept) == 0
		       ? CODE_OK
		       : err_set(err, CODE_DATA_LOSS, "the member's Raft snapshot does not match its digest");
}

static enum code install_snapshot(struct replica *r, uint64_t at_least, void *ctx, struct err *err)
{
	const struct position *position = &snapshot_install_received(r)->position;
	struct vote_state *vote = ctx;

	snapshot_install_discard(r); /* so that the core never asks to install it */
	TRY(verify_snapshot(r, at_least, err));
	if (position->term > vote->term) { /* R23: a state must not be ahead of the vote record */
		TRY(disk_writes_store_term(r, position->term, err));
		vote->term = position->term;
		vote->voted_for = 0;
	}
	return snapshot_install_replace_state(r, position->index, at_least, err);
}

enum code rebuild_run(struct replica *r, struct vote_state *vote, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = mark_path(r, arena);
	int64_t warn_ms = clock_mono_ms() + WARN_MS;
	struct mark mark;
	struct pair *pair;
	enum code rc;

	TRY(pair_open(path, &mark_kind, r->node_id, false, &mark, &pair, err));
	pair_close(pair);
	log_warn("This node's state diverged from the majority; fetching a Raft snapshot to replace it",
		 KV("subsystem_name", "raft"), KV_NUM("index", (int64_t)mark.index));
	member_table_reload(r);
	while ((rc = snapshot_install_fetch(r, METHOD_COPY, mark.index, install_snapshot, vote, err)) != CODE_OK &&
	       rc != CODE_CANCELLED) {
		if (clock_mono_ms() > warn_ms) {
			log_warn("No member has provided a Raft snapshot yet; retrying", KV("subsystem_name", "raft"),
				 KV("error", err->text));
			warn_ms = clock_mono_ms() + WARN_MS;
		}
		TRY(raft_loop_sleep(AGAIN_MS, err));
	}
	TRY(rc);
	if (unlink(path) != 0 || !file_sync_parent(path))
		return err_errno(err, CODE_INTERNAL, errno, "unlink", path);
	log_info("This node's state matches the majority again", KV("subsystem_name", "raft"),
		 KV_NUM("index", (int64_t)r->position.index));
	return CODE_OK;
}
