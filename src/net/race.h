/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_RACE_H
#define NET_RACE_H

#include "base/err.h"
#include "base/own.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A TCP connection to a name, whichever of its addresses answers first (RFC 8305): a further one is tried 250 ms after
 * the one before, or at once when all that were tried have failed; with many addresses and little time, sooner. None is
 * given up before the time is over. Every outgoing TCP connection is made this way, by net/dialing.h.
 *
 * Nothing here waits. The owner waits for the race's descriptors, or until race_due_ms, and then calls race_go_on. */
struct race;

/* The name is looked up by net/lookup.h, so a silent DNS server holds up nobody. The last addresses of a remembered
 * name are tried meanwhile. `deadline_ms`: clock_mono_ms. */
struct race *race_new(const char *host, const char *port, int64_t deadline_ms);
void race_free(struct race *race); /* closes all its descriptors; NULL is fine */
OWNABLE_STRUCT(race, race_free)

/* Limits the TCP segments of both directions to this size. Call it before race_go_on. */
void race_limit_segments(struct race *race, int bytes);

enum race_state { RACE_ON, RACE_WON, RACE_LOST };
enum race_state race_go_on(struct race *race);
int64_t race_due_ms(const struct race *race);

/* The descriptor in that place, and what it waits for (POLLIN, POLLOUT); -1: nothing at present. One that has been
 * there stays open until race_free: who polls it has the time to take it out first. */
enum { RACE_PLACES = 33 };
int race_fd(const struct race *race, size_t place, short *events);

int race_take(struct race *race); /* after RACE_WON: the connection, non-blocking; the caller's */

/* After RACE_LOST. */
struct race_loss {
	int lookup;   /* getaddrinfo's number, for resolve_error; 0: the name is known */
	int number;   /* errno: why the last address that failed by itself did; ETIMEDOUT: none has */
	bool refused; /* every address has refused */
	bool unanswered; /* the time ran out before the resolver gave any address */
};
struct race_loss race_loss(const struct race *race);
/* True if the lookup of a remembered name has failed or is pending: err then has the whole cause of the loss. */
bool race_explain(const struct race *race, struct err *err);

#endif
