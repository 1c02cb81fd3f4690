/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDSHAKE_QUEUE_H
#define API_HANDSHAKE_QUEUE_H

#include "api/conn.h"
#include "base/urgency.h"

/* The accepted TCP connections of one API loop that wait for their TLS handshake. Times are by clock_mono_ms. */

enum handshake_lane {
	LANE_INTERACTIVE, /* the ClientHello says that a person or a member is waiting */
	LANE_FIRST,       /* no other connection from the address was waiting */
	LANE_FURTHER,
	HANDSHAKE_LANES,
};

enum { HANDSHAKE_SOURCES = 256 };
enum { HANDSHAKE_DROPS_MAX = 256 }; /* at a time: each step of a client's call waits for a whole round of the loop */

struct handshake_source { /* the addresses with the same hash */
	unsigned n_waiting, n_interactive;
	int64_t crowded_until_ms;
};

struct waiting_socket {
	struct api_socket socket;

	/* Private. */
	struct urgency_item item;
	int64_t came_ms;
	struct handshake_source *source;
	bool is_interactive, is_watched;
};

struct handshake_queue { /* private */
	struct urgency_queue unsorted, lanes[HANDSHAKE_LANES];
	int watcher; /* an epoll instance with the sockets of all lanes */
	unsigned turn;
	int64_t overloaded_until_ms; /* until then, a lane that is behind serves its newest socket first */
	struct handshake_source sources[HANDSHAKE_SOURCES];
};

enum code handshake_queue_init(struct handshake_queue *queue, struct err *err);
void handshake_queue_done(struct handshake_queue *queue); /* also after a failure of handshake_queue_init */
bool handshake_queue_is_empty(const struct handshake_queue *queue);

bool handshake_claims_interactive(int fd); /* false if the ClientHello has not arrived yet */

/* The caller still owns the socket and its memory. Sets socket.is_first. */
void handshake_queue_add(struct handshake_queue *queue, struct waiting_socket *waiting, int64_t now_ms);

/* Removes and returns the socket whose turn it is, or NULL. `only_interactive`: the other lanes have to wait. */
struct waiting_socket *handshake_queue_next(struct handshake_queue *queue, bool only_interactive, int64_t now_ms);

/* Removes the sockets whose clients have left or have waited too long, and passes each of them to `drop`. Call it
 * regularly while the queue is not empty, and again in the next round if it returns false. */
bool handshake_queue_sweep(struct handshake_queue *queue, int64_t now_ms, void (*drop)(struct waiting_socket *));

/* Removes and returns the oldest socket of a lane that is behind, or of any lane with `even_if_new`. Returns NULL if
 * there is none. It spares interactive clients. */
struct waiting_socket *handshake_queue_shed(struct handshake_queue *queue, bool even_if_new, int64_t now_ms);

/* How long the oldest socket has waited; 0 if there is none. `only_first`: among the sockets with is_first. */
int64_t handshake_queue_delay_ms(const struct handshake_queue *queue, bool only_first, int64_t now_ms);

#endif
