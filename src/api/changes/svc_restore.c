/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.SnapshotRestore: a snapshot file comes in pieces and replaces entries, relationships and bundles of other
 * trust domains (availability.md V20). Nothing is changed before the whole file is here, verified, and on every member
 * in contact; then one command does it. */
#include "api/auth/auth.h"
#include "api/handlers/svc.h"
#include "availability/availability.h"
#include "base/file.h"
#include "base/file_later.h"
#include "base/offload.h"
#include "cluster.pb-c.h"
#include "proto/pb.h"
#include "server/server.h"
#include "store/codec.h"
#include "store/expect.h"
#include "store/snapshot.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* --- the file comes --- */

/* The file that receives the snapshot, and the piece that a worker thread writes next. */
struct upload {
	const char *path;
	int fd, error;
	uint64_t at;
	ProtobufCBinaryData piece;
};

static void create_file(void *ctx)
{
	struct upload *file = ctx;

	file->fd = open(file->path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	file->error = file->fd < 0 ? errno : 0;
}

static void append_piece(void *ctx)
{
	struct upload *file = ctx;

	file->error = file_pwrite_paced(file->fd, file->piece.data, file->piece.len, file->at) ? 0 : errno;
}

static enum code write_piece(struct call *call, struct upload *file, const Pb__SnapshotPiece *piece, uint64_t length)
{
	bool full;

	if (piece->data.len > length - file->at)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "the uploaded snapshot file is longer than its declared length");
	file->piece = piece->data;
	offload_wait(append_piece, file);
	full = file->error == ENOSPC || file->error == EDQUOT;
	if (file->error != 0)
		return err_errno(call->err, full ? CODE_RESOURCE_EXHAUSTED : CODE_INTERNAL, file->error, "write",
				 file->path);
	file->at += piece->data.len;
	return CODE_OK;
}

static enum code take_expectations(struct call *call, const Pb__SnapshotPiece *piece, Pb__Command *command)
{
	if (piece->n_expects > RESTORED_KINDS)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a restore can have at most %d expectations",
			       RESTORED_KINDS);
	for (size_t i = 0; i < piece->n_expects; i++)
		ARENA_PUSH(call->arena, command->expects, command->n_expects,
			   message_copy(piece->expects[i], call->arena));
	return CODE_OK;
}

static enum code receive(struct call *call, struct upload *file, Pb__Command *command)
{
	uint64_t length = 0;
	bool first = true;

	for (;; first = false) {
		OWN_STRUCT(arena) arena = arena_new();
		const Pb__SnapshotPiece *piece;

		TRY(call_recv_into(call, &pb__snapshot_piece__descriptor, arena, (void **)&piece));
		if (piece == NULL)
			break;
		if (first) {
			length = piece->length;
			TRY(take_expectations(call, piece, command));
		}
		TRY(write_piece(call, file, piece, length));
	}
	if (length == 0 || file->at != length)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "the snapshot upload is incomplete: received %llu of %llu bytes",
			       (unsigned long long)file->at, (unsigned long long)length);
	return CODE_OK;
}

static enum code take_in(struct call *call, const char *path, Pb__Command *command)
{
	struct upload file = { .path = path };
	enum code rc;

	offload_wait(create_file, &file);
	if (file.fd < 0)
		return err_errno(call->err, CODE_INTERNAL, file.error, "open", path);
	rc = receive(call, &file, command);
	file_close_later(file.fd);
	return rc;
}

/* --- it is judged, beside the loop --- */

struct judging {
	struct arena *arena;
	const char *path, *td, *state_path;
	const struct config *config;
	struct snapshot_about about;
	enum code code;
	struct err err;
};

static void judge(void *ctx)
{
	struct judging *j = ctx;
	int fd;

	j->code = snapshot_verify(j->path, j->td, j->arena, &j->about, &j->err);
	if (j->code == CODE_OK)
		j->code = snapshot_prepare_restore(j->path, j->state_path, j->config, j->arena, &j->about, &j->err);
	fd = open(j->path, O_RDWR | O_CLOEXEC);
	if (j->code == CODE_OK && (fd < 0 || fsync(fd) != 0))
		j->code = err_errno(&j->err, CODE_INTERNAL, errno, "sync", j->path);
	if (fd >= 0)
		close(fd);
}

static void judging_free(void *ctx)
{
	struct judging *j = ctx;

	arena_free(j->arena);
	free(j);
}

static enum code judge_file(struct call *call, const char *path, uint8_t digest[SNAPSHOT_DIGEST])
{
	struct judging *j = xcalloc(1, sizeof *j);
	enum code rc;

	j->arena = arena_new();
	j->path = arena_strdup(j->arena, path);
	j->td = arena_strdup(j->arena, call->server->td);
	j->config = call->server->config;
	j->state_path = replica_state_path(call->server->replica, j->arena);
	if (offload(judge, judging_free, j) != CODE_OK)
		return err_set(call->err, CODE_UNAVAILABLE, "this node is stopping; nothing was changed");
	rc = j->code == CODE_DATA_LOSS ? CODE_INVALID_ARGUMENT : j->code; /* it is the caller's file, not our state */
	if (rc == CODE_OK)
		memcpy(digest, j->about.digest, SNAPSHOT_DIGEST);
	else
		err_set(call->err, rc, "%s", j->err.text);
	judging_free(j);
	return rc;
}

/* --- it is restored --- */

static Pb__SnapshotChanges *convert_changes(const Pb__RestoredChanges *changes, struct arena *arena)
{
	Pb__SnapshotChanges *out;

	if (changes == NULL)
		return NULL;
	out = pb_new(&pb__snapshot_changes__descriptor, arena);
	out->created = changes->created;
	out->updated = changes->updated;
	out->deleted = changes->deleted;
	return out;
}

static enum code carry_out(struct call *call, Pb__Command *command, Pb__SnapshotRestored *out)
{
	Pb__Outcome *outcome;

	TRY(call_propose(call, command, &outcome));
	out->revision = outcome->revision;
	if (outcome->restored != NULL) {
		out->created = outcome->restored->created;
		out->updated = outcome->restored->updated;
		out->deleted = outcome->restored->deleted;
		out->kept = outcome->restored->kept;
		out->bundles = outcome->restored->bundles;
		out->relationships = outcome->restored->relationships;
		out->bundle_changes = convert_changes(outcome->restored->bundle_changes, call->arena);
		out->relationship_changes = convert_changes(outcome->restored->relationship_changes, call->arena);
	}
	CALL_AUDIT_ADD(call, KV_NUM("revision", (int64_t)out->revision), KV_NUM("created", (int64_t)out->created),
		       KV_NUM("updated", (int64_t)out->updated), KV_NUM("deleted", (int64_t)out->deleted));
	return call_await_members(call);
}

/* judge_file copies the current bundles of the partners into the file. Staging that file can take minutes, and this
 * replica may be behind. */
static enum code expect_federated_bundles(struct call *call, Pb__Command *command)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Expectation *bundles;

	TRY(call_view(call, &view));
	TRY(view_expect_all(view, PB__OBJECT_KIND__BUNDLE, call->server->td, call->arena, &bundles, call->err));
	ARENA_PUSH(call->arena, command->expects, command->n_expects, bundles);
	return CODE_OK;
}

static enum code restore(struct call *call, const char *path)
{
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_RESTORE);
	Pb__SnapshotRestored out = PB__SNAPSHOT_RESTORED__INIT;
	uint8_t *digest = arena_alloc(call->arena, SNAPSHOT_DIGEST);

	command->restore = pb_new(&pb__restore__descriptor, call->arena);
	command->restore->digest = (ProtobufCBinaryData){ SNAPSHOT_DIGEST, digest };
	TRY(take_in(call, path, command));
	TRY(expect_federated_bundles(call, command));
	TRY(judge_file(call, path, digest));
	TRY(replica_stage(call->server->replica, path, digest, call->deadline_ms, call->arena, &out.missing,
			  call->err));
	TRY(auth_again(call));
	TRY(carry_out(call, command, &out));
	return call_send(call, &out);
}

enum code cluster_snapshot_restore(struct call *call)
{
	const char *path = replica_snapshot_temporary(call->server->replica, call->arena);
	enum code rc;

	if (availability_is_leaderless(call->server->availability))
		return availability_no_leader(call->server, call->err);
	rc = restore(call, path);
	file_remove_later(path); /* if it is still there */
	file_await_later();
	return rc;
}
