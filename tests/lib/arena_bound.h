/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_ARENA_BOUND_H
#define TESTS_LIB_ARENA_BOUND_H

#include "lib/harness.h"

/* Measures what a handler takes from its arena: for tests/unit/test_long_requests.c and tests/fuzz/fuzz_handlers.c. */

/* A server with authorities, an agent and the agent's entry "web". Rate limits are off, and the log is discarded. */
struct harness *arena_bound_open(void);
void arena_bound_close(struct harness *h); /* also removes the state file */

struct arena_use {
	enum code code;
	struct err err;
	size_t request; /* bytes on the wire */
	size_t used;    /* bytes of the call's arena */
	size_t bound;   /* linear in `request` */
};

/* Calls `method` ("Entry.GetEntry") as a caller that the route admits, with a request ID as the CLI sends one. */
struct arena_use arena_bound_call(struct harness *h, const char *method, void *request, bool audit);

#endif
