/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_REACH_H
#define CLI_REACH_H

#include "base/arena.h"
#include "base/err.h"
#include "cli/client.h"

#include <stdbool.h>
#include <stdint.h>

/* How the commands reach a server: the socket of -socketPath, or by TLS one of a list of servers, as an admin with an
 * X509-SVID from files. With a list, whoever is unavailable is passed over: the caller asks for the next one until the
 * time of the whole call is over.
 *
 * This retries calls, where a channel (grpc/channel.h) only fails over between connections: each server gets a share of
 * -timeout for the connection and the call together, a write keeps its request ID, and the user is told between
 * attempts. So each attempt has a client with one address. */
struct reach;
struct cli_flags;

/* INVALID_ARGUMENT: flags that do not fit together, files that cannot be used. */
enum code reach_new(const struct cli_flags *flags, struct arena *arena, struct reach **out, struct err *err);
void reach_free(struct reach *reach); /* NULL is fine */
bool reach_by_tcp(const struct reach *reach);
const char *reach_server(const struct reach *reach, size_t n);         /* HOST:PORT; NULL: no more */
const struct client_options *reach_options(const struct reach *reach); /* for connections of the caller's own */
const char *reach_socket(const struct reach *reach);                   /* of this machine's server, also beside a list */
/* If the last try to connect to the socket has failed: where it was looked for, or what to do. Else NULL. */
const char *reach_advice(const struct reach *reach, struct arena *arena);
void reach_set_timeout(struct reach *reach, int64_t ms); /* of reads from now on, in place of -timeout */

/* A connection to the server whose turn it is. */
enum code reach_open(struct reach *reach, int64_t wait_ms, struct client **out, struct err *err);

/* A call begins: its time runs from now. */
void reach_begin(struct reach *reach, const char *method);
const char *reach_request_id(const struct reach *reach); /* of the call, if it is a write by TCP; else NULL */
/* Seconds for which it may be sent again, so that scripts with many writes have few ids kept at a time; NULL likewise. */
const char *reach_request_keep(const struct reach *reach);
/* What an attempt may take: all that is left, or a part of it, if others could be asked; 1 at least. */
int64_t reach_left_ms(const struct reach *reach);
bool reach_has_others(const struct reach *reach); /* an attempt that failed is made again (maybe at the same server) */
/* After a call that failed: nobody knows whether it was carried out. No answer came, or one that says so. */
bool reach_was_lost(const struct client *client);
/* To the next server, after a pause once all have been asked. False: the time is over. */
bool reach_next(struct reach *reach);

#endif
