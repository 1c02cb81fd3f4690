/* SPDX-License-Identifier: Apache-2.0 */
/* Measures the free disk space for the log. The core reports it to the leader (consensus.md "Low disk space"). If most
 * voters have less than CAPACITY_MIN, the leader rejects writes, so that no node has to exit. A single voter with a
 * full disk does not block the others, and exits when a write fails. */
#include "raft/capacity.h"

#include "base/fault.h"
#include "base/offload.h"
#include "raft/raft_loop.h"
#include "raft/status.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

enum { UNIT = 64 << 10, MEASURE_MS = 100, MEASURE_IDLE_MS = 1000, AMPLE_BYTES = 1 << 30 };

/* A worker thread measures, so the numbers are old while the disk hangs. */
struct capacity {
	struct replica *replica;
	struct offload_job job; /* Raft loop, like the next four */
	bool measuring;
	int64_t reported_ms, measured_ms;
	uint64_t measured_commit;
	_Atomic int64_t free_bytes, state_bytes; /* -1: unknown */
};

void capacity_init(struct replica *r)
{
	r->capacity = arena_zalloc(r->arena, sizeof *r->capacity);
	r->capacity->replica = r;
}

void capacity_measure(struct replica *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct statvfs fs;
	struct stat state;

	r->capacity->free_bytes = statvfs(r->raft_dir, &fs) == 0 ? (int64_t)(fs.f_bavail * fs.f_frsize) : -1;
	r->capacity->state_bytes = stat(seat_path(r->seat, arena), &state) == 0 ? state.st_size : -1;
}

int64_t capacity_free_bytes(const struct replica *r)
{
	return r->capacity->free_bytes;
}

int64_t capacity_state_bytes(const struct replica *r)
{
	return r->capacity->state_bytes;
}

uint64_t capacity_free_mb(const struct replica *r)
{
	int64_t bytes = capacity_free_bytes(r);

	if (bytes < 0)
		return 0;
	return bytes < 1 << 20 ? 1 : (uint64_t)bytes >> 20; /* 0 means unknown, and would hide a full disk */
}

static uint64_t usable_bytes(struct replica *r)
{
	int64_t measured = capacity_free_bytes(r);
	uint64_t bytes = (uint64_t)measured;
	struct wal_status log;

	if (measured < 0)
		return UINT64_MAX; /* unknown; the log still detects a full disk */
	wal_status(r->wal, &log);
	return log.full && log.reserve_bytes < bytes ? log.reserve_bytes : bytes; /* statvfs does not show a quota */
}

static void report_to_core(struct replica *r)
{
	uint64_t units = (uint64_t)fault_number("log.room", (long)(usable_bytes(r) / UNIT));

	core_capacity(r->core, units < UINT16_MAX ? (uint16_t)units : UINT16_MAX);
}

static void measure(struct offload_job *job)
{
	capacity_measure(LIST_ITEM(job, struct capacity, job)->replica);
}

static void measured(struct offload_job *job)
{
	struct replica *r = LIST_ITEM(job, struct capacity, job)->replica;

	r->capacity->measuring = false;
	if (r->core == NULL)
		return;
	raft_loop_tick(r);
	report_to_core(r);
}

/* Waking a worker ten times a second would be a tenth of an idle node's CPU time. */
static bool is_measurement_due(struct replica *r, int64_t now_ms)
{
	return status_core(r)->commit != r->capacity->measured_commit || capacity_free_bytes(r) < AMPLE_BYTES ||
	       now_ms - r->capacity->measured_ms >= MEASURE_IDLE_MS;
}

void capacity_report(struct replica *r)
{
	int64_t now_ms = clock_mono_ms();

	if (r->capacity->reported_ms != 0 && now_ms - r->capacity->reported_ms < MEASURE_MS)
		return;
	r->capacity->reported_ms = now_ms;
	report_to_core(r); /* a new core must not wait for the measurement */
	if (r->capacity->measuring || !is_measurement_due(r, now_ms))
		return;
	r->capacity->measured_ms = now_ms;
	r->capacity->measured_commit = status_core(r)->commit;
	r->capacity->measuring = true;
	offload_start(&r->capacity->job, measure, measured);
}
