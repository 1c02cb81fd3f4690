/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.SnapshotSave: the state as of one moment, as a file in pieces (availability.md V20). Any node gives it from
 * what it holds, also without a leader. The file is written beside the state first, so that the read transaction lasts
 * no longer than that takes, however slow the client is; its name goes as soon as it is open. */
#include "api/handlers/svc.h"
#include "base/blocking.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/file_later.h"
#include "base/job.h"
#include "base/offload.h"
#include "cluster.pb-c.h"
#include "raft/state_files.h"
#include "server/loaded_config.h"
#include "server/server.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { PIECE = 256 << 10 };

/* One at a time in the process: each costs a file as large as the state. */
static atomic_bool taking;

struct taking {
	const struct server *server;
	struct arena *arena;
	struct snapshot_taker by;
	int fd; /* of the snapshot, whose name has been removed; -1: there is none */
	struct snapshot_about about;
	enum code code;
	struct err err;
};

static bool go_on(void *ctx)
{
	return !atomic_load(&((const struct taking *)ctx)->server->stopping);
}

static void take(void *ctx)
{
	struct taking *t = ctx;
	const char *path;

	t->code = replica_snapshot(t->server->replica, &t->by, go_on, t, t->arena, &path, &t->about, &t->err);
	if (t->code != CODE_OK)
		return;
	t->fd = open(path, O_RDONLY | O_CLOEXEC);
	if (t->fd < 0)
		t->code = err_errno(&t->err, CODE_INTERNAL, errno, "open", path);
	unlink(path);
}

/* The state's files are deleted, so only this loop's open reader still has the state. The loop blocks meanwhile. A
 * member does this too, because it cannot be sure that another member still has a copy. */
static void rescue(struct call *call, struct taking *t)
{
	BLOCKING_ALLOWED;
	LONG_TURN_ALLOWED;

	t->by.node_id = call->server->node;
	t->by.node = call->server->config->cluster.enabled ? call->server->config->cluster.name : "";
	t->by.reader = call->api->reader;
	t->fd = memfd_create("snapshot", MFD_CLOEXEC);
	t->code = snapshot_take(NULL, arena_printf(t->arena, "/proc/self/fd/%d", t->fd), &t->by, go_on, t, t->arena,
				&t->about, &t->err);
}

static void release(void *ctx)
{
	struct taking *t = ctx;

	if (t->fd >= 0)
		file_close_later(t->fd);
	arena_free(t->arena);
	free(t);
	atomic_store(&taking, false);
}

static struct taking *taking_new(const struct server *server)
{
	struct taking *t = xcalloc(1, sizeof *t);

	t->server = server;
	t->fd = -1;
	t->arena = arena_new();
	t->by.software = VERSION;
	t->by.config = server_loaded(server, t->arena);
	t->by.taken_at = clock_wall_s();
	return t;
}

struct reading {
	int fd, error;
	uint64_t at;
	uint8_t *out;
	ssize_t got;
};

static void read_piece(void *ctx)
{
	struct reading *file = ctx;

	file->got = file_pread(file->fd, file->out, PIECE, file->at);
	file->error = errno;
}

static enum code send_file(struct call *call, int fd, uint64_t len)
{
	OWN_BUF bytes = { 0 };

	buf_reserve(&bytes, PIECE);
	for (struct reading file = { .fd = fd, .out = bytes.data }; file.at < len; file.at += (uint64_t)file.got) {
		Pb__SnapshotPiece piece = PB__SNAPSHOT_PIECE__INIT;

		offload_wait(read_piece, &file);
		if (file.got <= 0)
			return err_set(call->err, CODE_INTERNAL, "cannot read the temporary snapshot file: %s",
				       file.got < 0 ? strerror(file.error) : "the file was truncated");
		piece.length = file.at == 0 ? len : 0;
		piece.data = (ProtobufCBinaryData){ (size_t)file.got, bytes.data };
		TRY(call_send(call, &piece));
	}
	return CODE_OK;
}

static enum code send_taken(struct call *call, const struct taking *t)
{
	if (t->code != CODE_OK)
		return err_set(call->err, t->code, "%s", t->err.text);
	CALL_AUDIT_ADD(call, KV_NUM("revision", (int64_t)t->about.head->revision),
		       KV_NUM("bytes", (int64_t)t->about.len));
	return send_file(call, t->fd, t->about.len);
}

enum code cluster_snapshot_save(struct call *call)
{
	const Pb__SnapshotSaveRequest *request;
	struct taking *t;
	enum code rc;

	TRY(call_recv(call, &pb__snapshot_save_request__descriptor, (void **)&request));
	if (request == NULL)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the request is missing");
	if (atomic_exchange(&taking, true))
		return err_set(call->err, CODE_RESOURCE_EXHAUSTED,
			       "this node is already sending a snapshot file to another client; try again shortly");
	t = taking_new(call->server);
	rc = offload(take, release, t);
	if (rc != CODE_OK)
		return err_set(call->err, CODE_UNAVAILABLE, "this node is stopping");
	if (t->code != CODE_OK && job_has_problem(PROBLEM_DATA_LOST) &&
	    job_check(PROBLEM_DATA_LOST, STATE_IS_DAMAGED, &(struct err){ 0 }) ==
		    CODE_OK) /* that reader exits on damage */
		rescue(call, t);
	rc = send_taken(call, t);
	release(t);
	return rc;
}
