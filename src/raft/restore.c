/* SPDX-License-Identifier: Apache-2.0 */
/* Saves snapshot files, and restores them into a running cluster (availability.md V20).
 *
 * The node that receives the request stages the file on itself and on every connected member. It then proposes a
 * Restore command with the file's digest. A member that has the file applies it. Any other member fetches a Raft
 * snapshot from that index or later. Both ways lead to the same state, but one member must have the file.
 *
 * The file therefore stays for a day after it was staged, even if it has been applied. A retry after a leader change,
 * or a second restore of the same file, can commit another command with the same digest. */
#include "raft/restore.h"

#include "base/fault.h"
#include "base/file.h"
#include "base/offload.h"
#include "base/rand.h"
#include "raft/checkpoints.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/pipeline.h"
#include "raft/raft_call.h"
#include "raft/snapshot_install.h"
#include "raft/snapshot_send.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { AGAIN_MS = 500, LINK_MS = 5 * 1000, WARN_MS = 10 * 1000, KEPT_S = 24 * 3600 };

#define STAGED "restore-"
#define UPLOADED "upload-"

struct restore {
	struct raft_signal fetch;
	bool fetching; /* Raft loop */
};

void restore_init(struct replica *r)
{
	r->restore = arena_zalloc(r->arena, sizeof *r->restore);
}

/* A path next to the state database. The next start removes the file. */
static const char *temporary(struct replica *r, const char *what, struct arena *arena)
{
	char id[37];

	rand_uuid4(id);
	what = arena_printf(arena, "%s-%.8s", what, id);
	if (r->generations != NULL)
		return generations_temporary(r->generations, what, arena);
	return arena_printf(arena, "%s.%s", seat_path(r->seat, arena), what);
}

enum code replica_snapshot(struct replica *r, const struct snapshot_taker *by, bool (*go_on)(void *ctx), void *ctx,
			   struct arena *arena, const char **path, struct snapshot_about *out, struct err *err)
{
	struct snapshot_taker taker = *by;
	struct seat_file *file = seat_hold(r->seat);
	enum code rc;

	taker.node_id = r->node_id;
	taker.node = r->cluster == NULL ? "" : r->cluster->name;
	*path = temporary(r, "snapshot", arena);
	rc = snapshot_take(seat_file_path(file), *path, &taker, go_on, ctx, arena, out, err);
	seat_leave(r->seat, file);
	return rc;
}

/* --- staged files: raft/restore-<digest> --- */

static const char *staged_in(const char *raft_dir, const uint8_t digest[SNAPSHOT_DIGEST], struct arena *arena)
{
	OWN_BUF hex = { 0 };

	buf_hex(&hex, digest, SNAPSHOT_DIGEST);
	return arena_printf(arena, "%s/" STAGED "%s", raft_dir, buf_text(&hex));
}

static const char *staged_path(const struct replica *r, const uint8_t digest[SNAPSHOT_DIGEST], struct arena *arena)
{
	return staged_in(r->raft_dir, digest, arena);
}

static const char *incoming_path(const struct replica *r, uint64_t from, ProtobufCBinaryData digest,
				 struct arena *arena)
{
	return arena_printf(arena, "%s.%llu", staged_path(r, digest.data, arena), (unsigned long long)from);
}

static enum code put_in_place(const char *from, const char *to, struct err *err)
{
	if (fault_at("restore.stage") || rename(from, to) != 0 || !file_sync_parent(to)) {
		unlink(from);
		return err_errno(err, CODE_INTERNAL, errno == 0 ? EIO : errno, "rename", from);
	}
	return CODE_OK;
}

enum code restore_receive_begin(struct replica *r, uint64_t from, ProtobufCBinaryData digest, struct buf *path,
				struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	if (digest.len != SNAPSHOT_DIGEST)
		return err_set(err, CODE_INVALID_ARGUMENT, "the snapshot file was sent without a valid digest");
	buf_puts(path, incoming_path(r, from, digest, arena));
	return CODE_OK;
}

enum code restore_receive_end(struct replica *r, uint64_t from, ProtobufCBinaryData digest, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	return put_in_place(incoming_path(r, from, digest, arena), staged_path(r, digest.data, arena), err);
}

static void remove_files(const struct replica *r, const char *prefix, int64_t before_s)
{
	OWN_STRUCT(arena) arena = arena_new();
	DIR *dir = opendir(r->raft_dir);

	if (dir == NULL)
		return;
	for (struct dirent *file; (file = readdir(dir)) != NULL;) {
		const char *path = arena_printf(arena, "%s/%s", r->raft_dir, file->d_name);
		struct stat st;

		if (strncmp(file->d_name, prefix, strlen(prefix)) == 0 && stat(path, &st) == 0 &&
		    st.st_mtime < before_s)
			unlink(path);
	}
	closedir(dir);
}

void restore_remove_files(const struct replica *r)
{
	remove_files(r, STAGED, time(NULL) - KEPT_S);
}

void restore_remove_uploads(const struct replica *r)
{
	remove_files(r, UPLOADED, INT64_MAX);
}

/* --- the apply thread --- */

const Pb__Restore *restore_of(const struct store_step *step)
{
	for (size_t p = 0; p < step->n_parcels; p++)
		for (size_t i = 0; i < step->parcels[p].n; i++)
			if (step->parcels[p].items[i].command->kind_case == PB__COMMAND__KIND_RESTORE)
				return step->parcels[p].items[i].command->restore;
	return NULL;
}

const char *restore_name_file(const char *raft_dir, struct store_step *step, struct arena *arena)
{
	const Pb__Restore *restore = restore_of(step);
	struct snapshot_about about;
	const char *path;

	if (restore == NULL || restore->digest.len != SNAPSHOT_DIGEST)
		return NULL;
	path = staged_in(raft_dir, restore->digest.data, arena);
	if (snapshot_verify(path, NULL, arena, &about, NULL) != CODE_OK ||
	    memcmp(about.digest, restore->digest.data, SNAPSHOT_DIGEST) != 0)
		return path;
	step->snapshot = path;
	return NULL;
}

void restore_applied(struct replica *r, const struct store_step *step)
{
	const Pb__Restore *restore = restore_of(step);

	if (restore == NULL || step->snapshot == NULL)
		return;
	checkpoints_request(r); /* the file is needed until the restore is durable */
	log_info("Restored a snapshot file", KV("subsystem_name", "raft"), KV_NUM("index", (int64_t)step->index));
}

/* --- fetching a Raft snapshot instead of a missing file --- */

enum code restore_handle(struct replica *r, struct peer_rpc *rpc, struct err *err)
{
	const Pb__HoldsRequest *in = rpc->in;
	struct replica_status status;

	replica_status(r, &status);
	if (r->core == NULL || status.applied < in->index)
		return err_set(err, CODE_UNAVAILABLE, "the member has not reached revision %llu either",
			       (unsigned long long)in->index);
	snapshot_send_start(r, rpc->request->from, false);
	return CODE_OK;
}

/* A state from a later term must wait until this node has reached that term (R23). */
static enum code accept_snapshot(struct replica *r, uint64_t at_least, void *ctx __attribute__((unused)),
				 struct err *err)
{
	const struct position *position = &snapshot_install_received(r)->position;

	if (position->index >= at_least && position->term <= r->role.term)
		return CODE_OK;
	snapshot_install_discard(r);
	return err_set(err, CODE_UNAVAILABLE, "cannot use the member's Raft snapshot at revision %llu",
		       (unsigned long long)position->index);
}

static void fetch(void *arg)
{
	struct replica *r = arg;
	int64_t warn_ms = clock_mono_ms() + WARN_MS;
	uint64_t index;

	while (r->core != NULL && (index = pipeline_stalled_at(r)) != 0) {
		struct err err = { 0 };

		if (snapshot_install_fetch(r, METHOD_STATE, index, accept_snapshot, NULL, &err) == CODE_OK &&
		    pipeline_stalled_at(r) == index) {
			snapshot_install_keeping_log(r);
			break;
		}
		if (clock_mono_ms() > warn_ms) {
			warn_ms = clock_mono_ms() + WARN_MS;
			log_warn("No member has provided a Raft snapshot in place of the missing snapshot file yet; "
				 "retrying",
				 KV("subsystem_name", "raft"), KV("error", err.text));
		}
		if (task_sleep(AGAIN_MS) != CODE_OK)
			break;
	}
	r->restore->fetching = false;
}

static void start_fetching(struct replica *r)
{
	if (r->restore->fetching)
		return;
	r->restore->fetching = true;
	raft_loop_spawn(r, "fetch a Raft snapshot", fetch, r);
}

void restore_request_snapshot(struct replica *r, uint64_t index)
{
	if (r->cluster == NULL)
		log_fatal("The snapshot file for a restore is missing, and there is no other member to recover from; "
			  "restore the data directory, or create a new one with `snapshot restore -dataDir`",
			  KV_NUM("index", (int64_t)index));
	log_warn("The snapshot file for a restore is missing on this node; fetching a Raft snapshot instead",
		 KV("subsystem_name", "raft"), KV_NUM("index", (int64_t)index));
	raft_loop_signal(r, &r->restore->fetch, start_fetching);
}

/* --- staging --- */

struct staging {
	uint8_t digest[SNAPSHOT_DIGEST];
	char missing[CONF_MAX * (LINK_NAME_MAX + 1)];
};

static void add_missing(struct staging *staging, const char *name)
{
	size_t len = strlen(staging->missing);

	snprintf(staging->missing + len, sizeof staging->missing - len, "%s%s", len == 0 ? "" : ",", name);
}

/* A restore needs the leader, so it waits for a leader that was connected moments ago. */
static bool is_reached(struct replica *r, struct staging *staging, uint64_t id, struct link_status *link)
{
	int64_t until_ms = clock_mono_ms() + LINK_MS;

	while (!peers_is_up(r, id, link))
		if (id != r->role.leader || !peers_may_return(link) || clock_mono_ms() >= until_ms ||
		    raft_call_is_abandoned(staging) || task_sleep(AGAIN_MS / 10) != CODE_OK)
			return false;
	return true;
}

/* Fails only with UNAVAILABLE. */
static enum code stage(struct replica *r, void *args, struct err *err)
{
	struct staging *staging = args;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__CopyAbout about = PB__COPY_ABOUT__INIT;
	uint64_t ids[CONF_MAX];
	size_t n = 0;

	if (r->role.leader == 0)
		return err_set(err, CODE_UNAVAILABLE, "no leader: nothing was changed");
	about.snapshot = (ProtobufCBinaryData){ SNAPSHOT_DIGEST, staging->digest };
	for (size_t i = 0; i < r->members->n && n < CONF_MAX; i++)
		if (!r->members->rows[i]->removed && r->members->rows[i]->id != r->id)
			ids[n++] = r->members->rows[i]->id;
	for (size_t i = 0; i < n; i++) { /* the table may be read again in between */
		const char *name = arena_strdup(arena, member_table_name(r, ids[i]));
		struct link_status link;

		if (member_table_get(r, ids[i]) == NULL || r->links == NULL)
			continue;
		if (!is_reached(r, staging, ids[i], &link))
			err_set(err, CODE_UNAVAILABLE, "%s", link.why);
		else if (snapshot_send_file(r, ids[i], staged_path(r, staging->digest, arena), &about, err) == CODE_OK)
			continue;
		add_missing(staging, name);
		if (ids[i] == r->role.leader)
			return err_set(err, CODE_UNAVAILABLE,
				       "cannot send the snapshot file to the leader '%s': %s; nothing was changed",
				       name, err->text);
	}
	return CODE_OK;
}

/* It is in the directory of the staged files, because a confined server cannot move a file between directories. */
const char *replica_snapshot_temporary(struct replica *r, struct arena *arena)
{
	char id[37];

	rand_uuid4(id);
	return arena_printf(arena, "%s/" UPLOADED "%.8s", r->raft_dir, id);
}

struct move {
	const char *from, *to;
	struct err *err;
	enum code code;
};

static void move_file(void *ctx)
{
	struct move *move = ctx;

	move->code = put_in_place(move->from, move->to, move->err);
}

enum code replica_stage(struct replica *r, const char *path, const uint8_t digest[SNAPSHOT_DIGEST], int64_t deadline_ms,
			struct arena *arena, const char **missing, struct err *err)
{
	struct move move = { path, staged_path(r, digest, arena), err };
	struct staging staging = { 0 };
	enum code rc;

	offload_wait(move_file, &move);
	TRY(move.code);
	memcpy(staging.digest, digest, sizeof staging.digest);
	rc = raft_call_task(r, "stage a snapshot file", stage, &staging, sizeof staging, deadline_ms, err);
	if (rc == CODE_CANCELLED || rc == CODE_DEADLINE_EXCEEDED)
		return err_set(err, rc == CODE_CANCELLED ? rc : CODE_UNAVAILABLE,
			       "the snapshot file did not reach the members before the deadline: nothing was changed");
	*missing = arena_strdup(arena, staging.missing);
	return rc;
}
