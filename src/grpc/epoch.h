/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_EPOCH_H
#define GRPC_EPOCH_H

#include "base/arena.h"

#include <stdbool.h>
#include <stdint.h>

/* A client that has seen a recovered cluster refuses the members that the recovery has excluded (availability.md V20).
 * These are the rules. channel_set_fence applies them to a channel. */

struct epoch {
	char cluster_id[37];
	uint64_t number; /* 0: unknown */
	int64_t began_s; /* the Unix time of the recovery; 0: unknown */
};

/* "CLUSTER_ID/NUMBER/TIME", for TRAILER_EPOCH and for clients' files; "" for an unknown epoch. */
const char *epoch_text(const struct epoch *epoch, struct arena *arena);
struct epoch epoch_parse(const char *text); /* NULL or invalid: an unknown epoch */

/* What a client has seen. Several channels of one loop may share it. */
struct fence {
	struct epoch seen;
	unsigned version;             /* counts the changes of `seen` */
	void (*on_change)(void *ctx); /* optional; it must not call a channel */
	void *ctx;
};

bool fence_refuses(const struct fence *fence, const struct epoch *server);
void fence_learn(struct fence *fence, const struct epoch *server);

#endif
