/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TASK_CONN_H
#define NET_TASK_CONN_H

#include "base/arena.h"
#include "base/io.h"
#include "net/conn.h"

/* A short-lived client connection with blocking-style calls, on top of conn.h. One task opens, uses and closes it. */
struct task_conn;

struct task_conn_options {
	struct conn_pool *pool;
	const char *unix_path, *address; /* HOST:PORT is used if there is no path */
	struct turns *semaphore;         /* limits concurrent connections; may be NULL */
	int64_t deadline_ms;             /* for the whole life of the connection */
	size_t max;                      /* the connection fails if it receives more bytes */
};

struct task_conn_tls {
	X509_STORE *roots;         /* must outlive the handshake; NULL: do not verify the server */
	const char *name;          /* host name or IP address that the certificate must contain; NULL: any */
	struct identity *identity; /* client certificate; may be NULL */
};

/* Returns a semaphore that admits 16 connections at a time. Further callers wait in task_conn_open. */
struct turns *task_conn_semaphore(struct arena *arena);

enum code task_conn_open(const struct task_conn_options *options, struct task_conn **out, struct err *err);
void task_conn_close(struct task_conn *c); /* accepts NULL */
OWNABLE_STRUCT(task_conn, task_conn_close)

/* Performs a TLS handshake. Unread plaintext is discarded, so that a proxy cannot pass it off as the server's. */
enum code task_conn_start_tls(struct task_conn *c, const struct task_conn_tls *tls, struct err *err);

void task_conn_send(struct task_conn *c, struct span bytes); /* does not wait; the next read reports a failure */
struct io_reader task_conn_reader(struct task_conn *c);

#endif
