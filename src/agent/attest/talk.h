/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_TALK_H
#define AGENT_ATTEST_TALK_H

#include "base/arena.h"
#include "net/conn.h"

/* A connection that one task makes, asks on, and ends. All of it is over by one deadline, and no more than `max` bytes are taken. */
struct talk;

struct talk_to {
	struct conn_pool *pool;
	const char *unix_path, *address; /* the first that is set; HOST:PORT */
	struct turns *turns;             /* NULL, or of talk_turns */
	int64_t deadline_ms;
	size_t max;
};
struct turns *talk_turns(struct arena *arena); /* a few talks at a time, however many callers come; the others wait */
enum code talk_open(const struct talk_to *to, struct talk **out, struct err *err);
void talk_close(struct talk *talk); /* NULL is fine */
OWNABLE_STRUCT(talk, talk_close)

struct talk_tls {
	X509_STORE *roots;         /* NULL: any server will do */
	const char *name;          /* or IP address, which its certificate has to have; NULL: any */
	struct identity *identity; /* ours; may be NULL */
};
enum code talk_secure(struct talk *talk, const struct talk_tls *tls, struct err *err); /* TLS from here on */

void talk_send(struct talk *talk, struct span bytes); /* a failure shows in what is read next */

enum code talk_some(struct talk *talk, void *out, size_t room, size_t *got, struct err *err); /* *got 0: the peer has closed */
enum code talk_exactly(struct talk *talk, size_t len, struct buf *out, struct err *err);      /* appends */
enum code talk_line(struct talk *talk, struct buf *line, struct err *err);                    /* replaces; without its end */

#endif
