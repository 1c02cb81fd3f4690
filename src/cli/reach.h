/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_REACH_H
#define CLI_REACH_H

#include "base/arena.h"
#include "base/err.h"
#include "cli/client.h"

#include <stdbool.h>
#include <stdint.h>

/* How the commands reach a server: through the socket of -socketPath, or over TLS at one of a list of servers, with an
 * admin SVID or a login (cli/credentials.h).
 *
 * A channel (grpc/channel.h) fails over between connections, but this file retries whole calls: each server gets a
 * share of -timeout for connecting and answering together, a write keeps its request ID, and the user gets a notice
 * between attempts. So each attempt has a client with one address. */
struct reach;
struct cli_flags;
struct context;
struct strings;

/* INVALID_ARGUMENT: flags that do not fit together, files that cannot be used. */
enum code reach_new(const struct cli_flags *flags, struct arena *arena, struct reach **out, struct err *err);
/* For a context that need not be stored, and only its addresses. Of the flags it reads the timeout. `token_key`: the
 * proof key of a login token that is not redeemed yet, or NULL. *out needs reach_free even after a failure. */
enum code reach_for_context(const struct cli_flags *flags, const struct context *context, const uint8_t *token_key,
			    struct arena *arena, struct reach **out, struct err *err);
void reach_free(struct reach *reach); /* NULL is fine */
bool reach_by_tcp(const struct reach *reach);
const char *reach_server(const struct reach *reach, size_t n);         /* HOST:PORT; NULL: no more */
const char *reach_socket(const struct reach *reach);                   /* of the local server, even with -server */
const char *reach_place(const struct reach *reach);                    /* where the last call went, in words */
const struct context *reach_context(const struct reach *reach);        /* NULL unless the command uses a login */
const char *reach_spiffe_id(const struct reach *reach);                /* NULL unless it uses an SVID */
/* A connection of the caller's own to HOST:PORT, or with NULL to the socket. Any thread may call it. After a call on
 * that connection has failed with UNAVAILABLE, close it and connect again, because the CAs may have changed. */
enum code reach_connect(const struct reach *reach, const char *address, int64_t timeout_ms, struct client **out,
			struct err *err);
/* What to do after a failure to reach the socket or a context, or a denial that names no cause. Otherwise NULL. */
const char *reach_advice(const struct reach *reach, struct arena *arena);
/* unit_explain_outage of setup/unit.h, which is in a higher layer. The program sets it. */
extern const char *(*reach_explain_outage)(const char *unit, struct arena *arena);
void reach_advise_restore(struct reach *reach); /* if no server runs, the advice is an offline restore, not a setup */
void reach_set_timeout(struct reach *reach, int64_t ms); /* of reads from now on, in place of -timeout */

/* The value of -server as a list. */
enum code reach_split(const char *list, struct arena *arena, struct strings *out, struct err *err);
/* The context that the environment or `context use` has chosen, or CONTEXT_LOCAL. */
const char *reach_default_context(struct arena *arena);
/* The name of a variable that is set and takes precedence over the current context, or NULL. */
const char *reach_overriding_variable(void);

/* A call that is attempted at one server after the other, until one is available or the timeout expires. */
struct reach_call {
	const char *method;
	enum code (*attempt)(struct client *client, struct reach_call *call, struct err *err);
	void *arg;
	bool transfer; /* of a snapshot: it is not repeated after a timeout, and prints no notice about retries */
	bool final;    /* an attempt sets this to prevent another */
};
/* Uses *client, which may be NULL, and replaces it when it moves to another server. */
enum code reach_call(struct reach *reach, struct client **client, struct reach_call *call, struct err *err);

/* After a call has failed: its outcome is unknown, because no response came or the response says so. */
bool reach_was_lost(const struct client *client);

#endif
