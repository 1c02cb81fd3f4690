/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_WORKLOAD_H
#define AGENT_ATTEST_WORKLOAD_H

#include "agent/cache/texts.h"
#include "config/plugin.h"
#include "net/conn.h"

#include <sys/types.h>

/* WorkloadAttestors: workload_*.c, one file each. Its check (config/plugin.h) adds it. That the process id is still the caller's afterwards is
 * made sure by who asks. */

struct workload {
	pid_t pid;
	bool wants_names;       /* an entry goes by the name of a user or a group */
	struct conn_pool *pool; /* for requests to others */
	bool is_retry;          /* a failure was logged before, and is logged again only at the debug level */
	const struct cache *entries; /* NULL: the caller accepts no early result (starting_pod.h) */
	/* Implements workload_reserve. NULL: there is no limit. */
	enum code (*reserve)(const struct workload *workload, size_t bytes, struct err *err);
};

/* Declares how many bytes the attestation holds in all, and lets other callers run. An attestor calls it before it
 * builds many selectors. RESOURCE_EXHAUSTED and CANCELLED end the whole attestation. */
enum code workload_reserve(const struct workload *workload, size_t bytes, struct err *err);

struct workload_attestor {
	const char *name;
	const void *keys; /* as the check has found them good */
	/* Before the loop runs; may block. Both may be NULL. */
	enum code (*open)(const struct config *config, struct workload_attestor *attestor, struct err *err);
	void (*close)(struct workload_attestor *attestor);
	/* In a task, many at a time; it may wait, and be cancelled. Adds "NAME:..." by texts_add.
	 * After ABORTED the added selectors count, but some are missing. After other errors they do not count.
	 * ABORTED with an empty text is no failure: the missing selectors do not exist yet.
	 * PERMISSION_DENIED is a verdict on the process; any other error is a failure, which a retry may resolve. */
	enum code (*attest)(const struct workload_attestor *attestor, const struct workload *workload, struct buf *selectors, struct err *err);
	/* Like `attest`, for the agent's own process: fails if a service or a permission is missing. May be NULL. */
	enum code (*probe)(const struct workload_attestor *attestor, const struct workload *agent,
			   struct buf *selectors, struct err *err);
	struct { /* probes.c */
		struct conn_pool *pool;
		struct err result;
		bool is_required, has_failed;
		uint64_t failed_user; /* of the last call, if that failed; otherwise 0 */
	} probing;
	bool reads_programs; /* through /proc/PID/exe */
	void *self; /* what `open` or the check has made */
	struct workload_attestor *next;
};
void workload_attestor_add(struct check *c, const struct workload_attestor *attestor); /* copied */

enum code workload_attestors_open(const struct config *config, struct err *err);
void workload_attestors_close(const struct config *config);

/* Collects the selectors of all attestors. Logs each attestor that fails, and sets one bit for it in `*failed`. Returns
 * an error only if workload_reserve does. */
enum code workload_attest(const struct config *config, const struct workload *workload, struct buf *selectors,
			  uint64_t *failed, struct err *err);
const char *workload_failed_attestor(const struct config *config, uint64_t failed); /* the name of the first one */

/* A file of /proc/PID, or of $HOST_PROC in its place. */
const char *workload_path(const struct workload *workload, const char *name, struct buf *out);
enum code workload_read(const struct workload *workload, const char *name, struct buf *out, struct err *err);

/* Reads only the lines that contain `part`, which must be static, on a worker thread. It is for files that a workload
 * can make huge or slow. */
enum code workload_read_lines(const struct workload *workload, const char *name, const char *part, struct buf *out,
			      struct err *err);

#endif
