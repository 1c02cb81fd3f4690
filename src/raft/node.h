/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_NODE_H
#define RAFT_NODE_H

#include "base/arena.h"
#include "base/err.h"

#include "base/own.h"
#include <sys/types.h>

#include <stdbool.h>

/* What a node is apart from the replicated state: the directory `data_dir/node`, its lock, its id (peers.md
 * "Configuration"). */
struct node;

/* `reset` moves the data into this subdirectory, and then renames it. While it exists, no server starts. */
#define NODE_RESET_PREFIX "reset-"
#define NODE_RESET_UNFINISHED NODE_RESET_PREFIX "unfinished"

/* Makes data_dir (0755 less the umask) and node/ (0700) where they are missing, takes the lock, makes or reads the id.
 * FAILED_PRECONDITION: another process holds the directory, by name and pid. */
enum code node_open(const char *data_dir, struct node **out, struct err *err);
/* Fails like node_open if the directory is retired, or a restore or a reset did not finish. Changes nothing. */
enum code node_check(const char *data_dir, struct err *err);
/* For a restore: the directory may hold no server's data (FAILED_PRECONDITION, by name), but what an earlier node_make without a
 * node_made left is removed. `id` becomes the node's; one of another form: a new one. Until node_made, node_open refuses it. */
enum code node_make(const char *data_dir, const char *id, struct node **out, struct err *err);
/* *name: what node_make would refuse it for; NULL: nothing. */
enum code node_look_for_data(const char *data_dir, struct arena *arena, const char **name, struct err *err);
enum code node_check_empty(const char *data_dir, struct err *err); /* fails like node_make, and changes nothing */
bool node_is_locked(const char *data_dir);                         /* by a running server or a command */
enum code node_made(struct node *node, struct err *err); /* durable when it returns */
/* The lock names this process, or the caller if it is 0. */
extern pid_t node_main_process;
/* After kill -9 of the main process, the server process keeps the lock and the ports for a moment. Waits for that. */
void node_await_killed_server(const char *data_dir);

/* The lock alone, of a directory that has a node/: to be closed. */
enum code node_lock(const char *data_dir, int *fd, struct err *err);
void node_peek(const char *data_dir, char id[37]); /* makes and locks nothing; "": there is no node yet, or we may not look */
void node_close(struct node *node); /* releases the lock; NULL is fine */
OWNABLE_STRUCT(node, node_close)

const char *node_id(const struct node *node); /* 36 characters, made at the first start, stays for ever */

/* The others have refused this directory for good (a copy of an older state, V19): every later node_open is refused with `why`. Each
 * start raises the start number, so without this mark the copy would pass for the member once its number is high enough. */
enum { NODE_WHY_MAX = 1024 };
enum code node_retire(const char *node_dir, const char *why, struct err *err);
void node_retire_later(const char *node_dir, const char *why); /* the same for a loop: see base/file_later.h */

#endif
