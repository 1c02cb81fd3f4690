/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_PROGRESS_H
#define BASE_PROGRESS_H

#include "base/list.h"

#include <stdint.h>

/* Tracks operations that can hang, for the health model (raft/health.h). Code that starts such an operation registers
 * it here, and any thread can ask how long the oldest one has been running. Process-wide and thread-safe. */
enum progress_kind {
	PROGRESS_DISK,        /* a small write to the data directory, with its sync */
	PROGRESS_SIGNATURE,   /* a call of a plugin that signing needs */
	PROGRESS_KEY_PROCESS, /* an outage of the key process */
	PROGRESS_KINDS
};

struct progress {
	struct link link;
	enum progress_kind kind;
	int64_t began_ms;
};

/* `operation` must stay in place until progress_end. */
void progress_begin(struct progress *operation, enum progress_kind kind);
/* Returns the duration in milliseconds. */
int64_t progress_end(struct progress *operation);
/* The same for an operation whose duration is not comparable with the others of its kind. */
void progress_end_untimed(struct progress *operation);

/* The age of the oldest unfinished operation in milliseconds, or 0 if there is none. */
int64_t progress_oldest_ms(enum progress_kind kind);
/* The median duration of the last five operations in milliseconds. */
int64_t progress_typical_ms(enum progress_kind kind);

#endif
