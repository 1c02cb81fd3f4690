/* SPDX-License-Identifier: Apache-2.0 */
/* The receiving side of InstallSnapshot: replaces the state database while the node keeps serving (availability.md V11,
 * consensus.md R14 and R15).
 *
 * 1. The links receive, verify and sync the snapshot under a temporary name. The core then asks to install it.
 * 2. The apply thread applies its queue, renames the file, updates state.current, and switches the writer and the
 *    readers to the new file. The snapshot's index now counts as applied.
 * 3. The Raft loop discards the log, waits until that is durable, and notifies the core.
 *
 * After a crash at any point, the node starts from the file that state.current names, and discards a log that ends
 * before that state. No snapshot is received during an installation. Snapshot files for a restore arrive over the same
 * kind of connection, and are passed to restore.c. */
#include "raft/snapshot_install.h"

#include "base/fault.h"
#include "raft/batches.h"
#include "raft/disk_writes.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/peer_policy.h"
#include "raft/peers.h"
#include "raft/pipeline.h"
#include "raft/restore.h"
#include "raft/status.h"
#include "store/copy.h"

#include <assert.h>

enum { ASK_MS = 2000, POLL_MS = 50, FIRST_BYTE_MS = 30 * 1000, RESTART_MS = 500 };

/* All of it belongs to the Raft loop. */
struct snapshot_install {
	struct replica *replica;
	struct received_snapshot received;
	bool receiving, installing;

	/* while `installing` */
	struct message next_step;
	bool keeps_log;
};

void snapshot_install_init(struct replica *r)
{
	r->snapshot_install = arena_zalloc(r->arena, sizeof *r->snapshot_install);
	r->snapshot_install->replica = r;
}

const struct received_snapshot *snapshot_install_received(const struct replica *r)
{
	return &r->snapshot_install->received;
}

const char *snapshot_install_path(const struct replica *r, struct arena *arena)
{
	return generations_temporary(r->generations, "copy-in", arena);
}

bool snapshot_install_is_busy(const struct replica *r)
{
	return r->snapshot_install->receiving || r->snapshot_install->installing;
}

void snapshot_install_discard(struct replica *r)
{
	r->snapshot_install->received.ready = false;
}

void snapshot_install_resume_initial(struct replica *r)
{
	r->snapshot_install->received.ready = r->position.index > 0;
	r->snapshot_install->received.attempt = r->position.index;
}

/* --- receiving --- */

enum code snapshot_install_decode_position(const Pb__Triple *from, struct position *out, struct err *err)
{
	if (from == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "the Raft snapshot has no log position");
	*out = (struct position){ .index = from->index, .term = from->term, .conf_index = from->conf_index };
	if (from->conf.len == 0)
		return CODE_OK;
	return conf_decode(from->conf.data, from->conf.len, &out->conf, err);
}

enum code snapshot_install_receive_begin(void *replica, struct link_copy_in *copy, struct buf *path, struct err *err)
{
	struct replica *r = replica;
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__CopyAbout *about = message_unpack(&pb__copy_about__descriptor, copy->about, arena);

	TRY(peer_policy_check_sender(r, copy->from, POLICY_SNAPSHOT_CONNECTION, err));
	if (about != NULL && about->snapshot.len > 0)
		return restore_receive_begin(r, copy->from, about->snapshot, path, err);
	if (snapshot_install_is_busy(r))
		return err_set(err, CODE_UNAVAILABLE, "another Raft snapshot is being received");
	buf_puts(path, snapshot_install_path(r, arena));
	if (r->core != NULL)
		log_info("Receiving a Raft snapshot", KV("subsystem_name", "raft"));
	snapshot_install_discard(r);
	r->snapshot_install->receiving = true;
	status_invalidate(r);
	return CODE_OK;
}

enum code snapshot_install_verify(void *replica, const struct link_copy_in *copy, struct err *err)
{
	struct replica *r = replica;
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__CopyAbout *about = message_unpack(&pb__copy_about__descriptor, copy->about, arena);

	if (about != NULL && about->snapshot.len > 0)
		return restore_receive_end(r, copy->from, about->snapshot, err);
	if (about == NULL || about->triple == NULL)
		return CODE_OK; /* snapshot_install_receive_end rejects it */
	return store_check_copy(snapshot_install_path(r, arena), r->trust_domain, about->triple->index,
				about->triple->term, err);
}

enum code snapshot_install_receive_end(void *replica, struct link_copy_in *copy, enum code code,
				       const uint8_t sha256[32] __attribute__((unused)), struct err *err)
{
	struct replica *r = replica;
	struct received_snapshot *received = &r->snapshot_install->received;
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__CopyAbout *about = message_unpack(&pb__copy_about__descriptor, copy->about, arena);

	if (about != NULL && about->snapshot.len > 0)
		return CODE_OK;
	r->snapshot_install->receiving = false;
	status_invalidate(r);
	if (code != CODE_OK)
		return CODE_OK;
	TRY(snapshot_install_decode_position(about == NULL ? NULL : about->triple, &received->position, err));
	if (about->grows) {
		if (r->core != NULL || r->record.joined != JOINED_AS_SECOND_VOTER)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "this node is not waiting for an initial Raft snapshot");
		TRY(snapshot_install_replace_state(r, received->position.index, 0, err));
		received->attempt = about->attempt;
	}
	received->ready = true;
	return CODE_OK;
}

static enum code fetch_from(struct replica *r, uint64_t member, enum peer_method method, uint64_t at_least,
			    struct err *err)
{
	const struct snapshot_install *install = r->snapshot_install;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__HoldsRequest request = PB__HOLDS_REQUEST__INIT;
	struct span response;
	int64_t give_up_ms;

	request.index = at_least;
	TRY(peer_rpc_ask(r, member, method, &request, clock_mono_ms() + ASK_MS, arena, &response, err));
	give_up_ms = clock_mono_ms() + FIRST_BYTE_MS;
	while (!install->received.ready) {
		TRY(raft_loop_sleep(POLL_MS, err));
		if (r->links == NULL || install->installing)
			return err_set(err, CODE_CANCELLED,
				       "this node is stopping, or is installing another Raft snapshot");
		if (install->receiving)
			give_up_ms = clock_mono_ms() + RESTART_MS;
		else if (clock_mono_ms() > give_up_ms && !install->received.ready)
			return err_set(err, CODE_UNAVAILABLE, "the Raft snapshot did not arrive");
	}
	return CODE_OK;
}

enum code snapshot_install_fetch(struct replica *r, enum peer_method method, uint64_t at_least,
				 snapshot_accept_fn *accept, void *ctx, struct err *err)
{
	err_set(err, CODE_UNAVAILABLE, "no member is connected");
	for (size_t i = 0; i < r->members->n; i++) {
		const Pb__Member *member = r->members->rows[i];
		enum code rc;

		if (member->id == r->id || member->removed || !peers_is_up(r, member->id, NULL))
			continue;
		rc = fetch_from(r, member->id, method, at_least, err);
		if (rc == CODE_OK)
			rc = accept(r, at_least, ctx, err);
		if (rc == CODE_OK || rc == CODE_CANCELLED)
			return rc;
	}
	return CODE_UNAVAILABLE;
}

/* --- installing --- */

bool snapshot_install_is_ready(void *replica, const struct position *state)
{
	const struct received_snapshot *received = snapshot_install_received(replica);

	return received->ready && received->position.index == state->index && received->position.term == state->term;
}

enum code snapshot_install_replace_state(struct replica *r, uint64_t index, uint64_t diverged_at, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct position position;
	const char *former = arena_strdup(arena, generations_path(r->generations)), *path;

	pipeline_close(r);
	generations_install(r->generations, snapshot_install_path(r, arena), index);
	if (diverged_at != 0)
		generations_keep_diverged(r->generations, former, diverged_at);
	path = generations_path(r->generations);
	if (fault_at("copy.taken"))
		return err_set(err, CODE_INTERNAL, "cannot install '%s': fault injected", path);
	TRY(pipeline_open_state(r, path, &position, err));
	seat_move(r->seat, path); /* first, so that a task that waits for the index reads the new file */
	pthread_mutex_lock(&r->lock);
	r->position = position;
	member_reports_clear_digests(r);
	pipeline_publish_state(r);
	pthread_mutex_unlock(&r->lock);
	return CODE_OK;
}

static void finish_install(struct message *message)
{
	struct snapshot_install *install = LIST_ITEM(message, struct snapshot_install, next_step);
	struct replica *r = install->replica;

	if (r->core == NULL)
		return;
	log_info("Installed a Raft snapshot", KV("subsystem_name", "raft"),
		 KV_NUM("index", (int64_t)install->received.position.index));
	install->installing = false;
	status_invalidate(r);
	raft_loop_tick(r);
	if (!install->keeps_log)
		core_installed(r->core);
	member_table_reload(r);
	batches_resend_all(r); /* a batch that the snapshot covers comes back as a repetition */
}

static void discard_log(struct message *message)
{
	struct snapshot_install *install = LIST_ITEM(message, struct snapshot_install, next_step);
	const struct position *position = &install->received.position;

	message->deliver = finish_install;
	if (install->replica->core != NULL) /* otherwise the next start discards the log */
		disk_writes_discard_log(install->replica, position->index, position->term, message);
}

static void begin_install(struct replica *r, bool keeps_log)
{
	struct snapshot_install *install = r->snapshot_install;

	assert(install->received.ready && !install->installing);
	install->received.ready = false;
	install->installing = true;
	install->keeps_log = keeps_log;
	install->next_step.deliver = keeps_log ? finish_install : discard_log;
	status_invalidate(r);
	pipeline_install(r, install->received.position.index, &install->next_step);
}

/* `state` is the position of the received snapshot, because snapshot_install_is_ready has accepted it. */
void snapshot_install_start(void *replica, const struct position *state __attribute__((unused)))
{
	begin_install(replica, false);
}

void snapshot_install_keeping_log(struct replica *r)
{
	begin_install(r, true);
}
