/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AVAILABILITY_OTHERS_H
#define AVAILABILITY_OTHERS_H

#include "client/client.h"
#include "cluster.pb-c.h"
#include "server/server.h"

/* Asks the other members, at their API ports, whether they hear a leader (availability.md V3): a node that hears none
 * but can reach one that does is cut off from its peers, and whoever reaches it can reach that one too. The questions
 * are put on threads of their own; nothing here waits for them. */
struct others;

struct others *others_new(struct server *server); /* which must outlive it */
void others_free(struct others *others);          /* ends what is under way. NULL is fine */
OWNABLE_STRUCT(others, others_free)

/* This node hears no leader: ask. Called again and again as long as that is so; each member is asked every 2 s. */
void others_want(struct others *others);

/* The latest moment (clock_mono_ms) at which a leader had confirmed another member as current, by that member's own
 * words; 0: none. */
int64_t others_led_ms(struct others *others);

/* What that member answered last, while this node hears no leader: "hears a leader", "hears no leader", or why there
 * is no answer; NULL: it has not been asked. In the arena. */
const char *others_word(struct others *others, uint64_t member, struct arena *arena);

/* What an answer comes to, for a node that sees its cluster like this: in words, and when a leader had confirmed the
 * one that answers, on our clock (it was asked at `asked_ms`); 0: the answer does not count. */
enum { OTHERS_WORD_MAX = 640 }; /* room for a DNS name of any length, and a cause */
int64_t others_weigh(const struct replica_cluster *here, const Pb__ClusterLed *answer, int64_t asked_ms,
		     char text[OTHERS_WORD_MAX]);

/* One question: `options` names the address. Blocks. */
enum code others_ask(const struct client_options *options, int64_t answer_ms, struct arena *arena, Pb__ClusterLed **out, struct err *err);
/* The authorities of the own bundle, as it stands here: what another member's certificate must lead to. */
enum code others_roots(const struct server *server, struct arena *arena, struct client_options *options, struct err *err);

#endif
