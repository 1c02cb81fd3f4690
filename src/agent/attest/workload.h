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
};

struct workload_attestor {
	const char *name;
	const void *keys; /* as the check has found them good */
	/* Before the loop runs; may block. Both may be NULL. */
	enum code (*open)(const struct config *config, struct workload_attestor *attestor, struct err *err);
	void (*close)(struct workload_attestor *attestor);
	/* In a task, many at a time; it may wait, and be cancelled. Adds "NAME:..." by texts_add; after an error they do not count. */
	enum code (*attest)(const struct workload_attestor *attestor, const struct workload *workload, struct buf *selectors, struct err *err);
	void *self; /* what `open` or the check has made */
	struct workload_attestor *next;
};
void workload_attestor_add(struct check *c, const struct workload_attestor *attestor); /* copied */

enum code workload_attestors_open(const struct config *config, struct err *err);
void workload_attestors_close(const struct config *config);

/* What all of them say. One that fails is a line of the log. */
void workload_attest(const struct config *config, const struct workload *workload, struct buf *selectors);

/* A file of /proc/PID, or of $HOST_PROC in its place. */
const char *workload_path(const struct workload *workload, const char *name, struct buf *out);
enum code workload_read(const struct workload *workload, const char *name, struct buf *out, struct err *err);

#endif
