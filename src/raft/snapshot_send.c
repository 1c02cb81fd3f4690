/* SPDX-License-Identifier: Apache-2.0 */
/* The sending side of InstallSnapshot: copies the state database on a worker thread, and sends the copy over a separate
 * connection (consensus.md "Raft snapshots"). Each member has at most one transfer, and one temporary file. */
#include "raft/snapshot_send.h"

#include "base/file_later.h"
#include "base/offload.h"
#include "proto/pb.h"
#include "raft/raft_call.h"
#include "raft/raft_loop.h"
#include "store/copy.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
	BYTES_PER_S = 64 << 20,
	INSTALL_MS = 2000,      /* the core asks for another snapshot until the member has acknowledged the first */
	HOLD_MS = 60 * 1000,    /* without progress */
	HOLD_ENTRIES = 1000000, /* a member that never catches up must not fill the leader's disk */
};

/* A member that gets a snapshot will need the log entries after it. */
struct log_hold {
	uint64_t peer; /* 0: a free slot */
	uint64_t index;
	int64_t progress_ms, delivered_ms;
};

/* Raft loop. */
struct snapshot_send {
	uint64_t active; /* a bit for each member ID modulo 64 */
	struct log_hold holds[CONF_MAX];
};

void snapshot_send_init(struct replica *r)
{
	r->snapshot_send = arena_zalloc(r->arena, sizeof *r->snapshot_send);
}

Pb__Triple *snapshot_send_encode_position(const struct position *position, struct arena *arena)
{
	Pb__Triple *out = arena_alloc(arena, sizeof *out);
	OWN_BUF conf = { 0 };

	pb__triple__init(out);
	conf_encode(&position->conf, &conf);
	out->index = position->index;
	out->term = position->term;
	out->conf_index = position->conf_index;
	out->conf = (ProtobufCBinaryData){ conf.len, arena_memdup(arena, conf.data, conf.len) };
	return out;
}

/* --- the log entries after a snapshot --- */

/* Returns the member's hold, or else the slot that has been idle longest. */
static struct log_hold *find_hold(struct replica *r, uint64_t peer)
{
	struct log_hold *holds = r->snapshot_send->holds, *hold = holds;

	for (size_t i = 1; i < CONF_MAX && hold->peer != peer; i++)
		if (holds[i].peer == peer || holds[i].progress_ms < hold->progress_ms)
			hold = &holds[i];
	return hold;
}

/* A hold that exists keeps its index, because the member may still install the earlier snapshot. */
static struct log_hold *hold_log(struct replica *r, uint64_t peer)
{
	struct log_hold *hold = find_hold(r, peer);
	struct replica_status status;

	replica_status(r, &status);
	if (hold->peer != peer || clock_mono_ms() - hold->progress_ms > HOLD_MS)
		*hold = (struct log_hold){ .peer = peer, .index = status.applied };
	hold->progress_ms = clock_mono_ms();
	return hold;
}

static void note_delivery(struct replica *r, uint64_t peer)
{
	struct log_hold *hold = find_hold(r, peer);

	if (hold->peer == peer)
		hold->progress_ms = hold->delivered_ms = clock_mono_ms();
}

uint64_t snapshot_send_trailing(struct replica *r, uint64_t index)
{
	uint64_t trailing = 0;

	for (struct log_hold *hold = r->snapshot_send->holds; hold < r->snapshot_send->holds + CONF_MAX; hold++) {
		uint64_t match;

		if (hold->peer == 0)
			continue;
		match = core_match(r->core, hold->peer);
		if (match > hold->index || snapshot_send_is_active(r, hold->peer))
			hold->progress_ms = clock_mono_ms();
		hold->index = MAX(hold->index, match);
		if (r->role.role != CORE_LEADER || match >= index || clock_mono_ms() - hold->progress_ms > HOLD_MS ||
		    hold->index + HOLD_ENTRIES < index)
			*hold = (struct log_hold){ 0 };
		else if (hold->index <= index) /* the entry at the index has the term for the consistency check */
			trailing = MAX(trailing, index - hold->index + 1);
	}
	return trailing;
}

/* --- sending a file --- */

struct opening {
	const char *path;
	int fd, error;
	off_t length; /* -1: see `error` */
};

static void open_file(void *ctx)
{
	struct opening *file = ctx;

	file->fd = open(file->path, O_RDONLY | O_CLOEXEC);
	file->length = file->fd < 0 ? -1 : lseek(file->fd, 0, SEEK_END);
	file->error = errno;
}

static void file_sent(void *result, enum code code, const char *why, const uint8_t sha256[32] __attribute__((unused)))
{
	raft_call_set_result(result, code, why);
}

enum code snapshot_send_file(struct replica *r, uint64_t peer, const char *path, const Pb__CopyAbout *about,
			     struct err *err)
{
	OWN_BUF encoded = { 0 };
	struct link_copy copy = { .bytes_per_s = BYTES_PER_S, .done = file_sent };
	struct opening file = { .path = path };
	struct raft_result *result;
	enum code rc;

	offload_wait(open_file, &file);
	if (file.length < 0)
		return err_errno(err, CODE_INTERNAL, file.error, "open", path);
	if (r->links == NULL) {
		file_close_later(file.fd);
		return err_set(err, CODE_CANCELLED, "this node is stopping");
	}
	pb_encode(about, &encoded);
	copy.fd = file.fd;
	copy.length = (uint64_t)file.length;
	copy.about = buf_span(&encoded);
	copy.ctx = result = xcalloc(1, sizeof *result);
	link_copy_send(r->links, peer, &copy);
	rc = raft_call_await_result(result, err);
	if (result->wait.done) /* otherwise the links still point to it */
		free(result);
	return rc;
}

/* --- Raft snapshots --- */

struct snapshot {
	struct replica *replica;
	struct arena *arena;
	char *path;
	struct store_position position; /* of the copy */
	enum code code;
	struct err err;
};

static bool is_running(void *replica)
{
	struct replica *r = replica;
	bool closing;

	pthread_mutex_lock(&r->lock);
	closing = r->closing;
	pthread_mutex_unlock(&r->lock);
	return !closing;
}

/* On a worker thread. The hold keeps the state database from being deleted during the copy. */
static void create(void *snapshot)
{
	struct snapshot *s = snapshot;
	struct seat_file *file = seat_hold(s->replica->seat);
	struct stat st;

	s->code = store_copy(seat_file_path(file), s->path, STORE_COPY_WAL_MAX, is_running, s->replica, s->arena,
			     &s->position, &s->err);
	seat_leave(s->replica->seat, file);
	if (s->code == CODE_OK && stat(s->path, &st) == 0)
		metric_set(metric_get(METRIC_GAUGE, NAME "_raft_snapshot_bytes", NULL), (double)st.st_size);
}

static void remove_file(void *path)
{
	unlink(path);
}

enum code snapshot_send_initial(struct replica *r, uint64_t peer, const struct position *base, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct snapshot s = { r, arena, arena_printf(arena, "%s/copy-out.db", r->raft_dir) };
	Pb__CopyAbout about = PB__COPY_ABOUT__INIT;
	enum code rc;

	offload_wait(create, &s);
	if (s.code != CODE_OK)
		return err_set(err, s.code, "%s", s.err.text);
	if (s.position.index != base->index)
		return err_set(err, CODE_INTERNAL, "the Raft snapshot is at index %llu, expected %llu",
			       (unsigned long long)s.position.index, (unsigned long long)base->index);
	about.triple = snapshot_send_encode_position(base, arena);
	about.grows = true;
	about.attempt = base->index;
	rc = snapshot_send_file(r, peer, s.path, &about, err);
	offload_wait(remove_file, s.path);
	return rc;
}

struct transfer {
	struct replica *replica;
	uint64_t peer;
	bool for_core;
};

static enum code deliver(const struct transfer *t, struct snapshot *s)
{
	struct replica *r = t->replica;
	struct position position = { .index = s->position.index,
				     .term = s->position.term,
				     .conf_index = s->position.conf_index };
	Pb__CopyAbout about = PB__COPY_ABOUT__INIT;

	TRY(conf_decode(s->position.conf.data, s->position.conf.len, &position.conf, &s->err));
	about.triple = snapshot_send_encode_position(&position, s->arena);
	TRY(snapshot_send_file(r, t->peer, s->path, &about, &s->err));
	if (r->core == NULL)
		return CODE_OK;
	log_info("Sent a Raft snapshot", KV("subsystem_name", "raft"), KV_NUM("member", (int64_t)t->peer),
		 KV_NUM("index", (int64_t)position.index));
	raft_loop_tick(r);
	if (!t->for_core)
		return CODE_OK;
	note_delivery(r, t->peer);
	core_copy_sent(r->core, t->peer, &position);
	return CODE_OK;
}

static void run_transfer(void *transfer)
{
	struct transfer *t = transfer;
	struct replica *r = t->replica;
	OWN_STRUCT(arena) arena = arena_new();
	struct snapshot s = { r, arena,
			      arena_printf(arena, "%s/copy-%llu.db", r->raft_dir, (unsigned long long)t->peer) };

	offload_wait(create, &s);
	if (s.code != CODE_OK)
		log_warn("Failed to create a Raft snapshot", KV("subsystem_name", "raft"), KV("error", s.err.text));
	else if (r->links != NULL && deliver(t, &s) != CODE_OK)
		log_warn("Failed to send a Raft snapshot", KV("subsystem_name", "raft"),
			 KV_NUM("member", (int64_t)t->peer), KV("error", s.err.text));
	offload_wait(remove_file, s.path); /* first, because the member's next snapshot has the same path */
	r->snapshot_send->active &= ~(1ull << t->peer % 64);
	free(t);
}

bool snapshot_send_is_active(const struct replica *r, uint64_t peer)
{
	return (r->snapshot_send->active & 1ull << peer % 64) != 0;
}

void snapshot_send_start(struct replica *r, uint64_t peer, bool for_core)
{
	struct transfer *t;

	if (r->links == NULL || snapshot_send_is_active(r, peer))
		return;
	if (for_core && clock_mono_ms() < hold_log(r, peer)->delivered_ms + INSTALL_MS)
		return;
	r->snapshot_send->active |= 1ull << peer % 64;
	t = xmalloc(sizeof *t);
	*t = (struct transfer){ r, peer, for_core };
	raft_loop_spawn(r, "send a Raft snapshot", run_transfer, t);
}
