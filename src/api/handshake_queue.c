/* SPDX-License-Identifier: Apache-2.0 */
/* A fair queue with adaptive LIFO. A whole fleet that reconnects can bring more handshakes than its clients will wait
 * for. In order of arrival, the server would then work only for clients that are about to give up, and nobody would get
 * in. So a lane that is far behind serves its newest socket first, and a socket whose client has left costs no
 * handshake.
 *
 *   add --> unsorted --(SORT_MS)--> one of the lanes --> next
 *               +------(the lanes are empty)-------------^
 *
 * The lanes take turns. So a flood from one address delays only that address, and a fleet does not lock the
 * administrator out. Anybody can claim to be interactive, but that gains a flood no more than one lane. */
#include "api/handshake_queue.h"

#include "base/sum.h"

#include <poll.h>
#include <string.h>
#include <sys/socket.h>

enum {
	SORT_MS = 20,             /* by then the ClientHello has arrived */
	HELLO_BYTES = 4096,       /* with a PROXY header and a post-quantum key */
	BEHIND_MS = 1000,         /* half of the time that trefoil-agent gives its first attempt */
	LONGEST_WAIT_MS = 120000, /* no agent waits longer */
	CROWDED_MS = 100,
	INTERACTIVE_MAX = 4, /* of one source */
	CHECKS = 256,        /* in one sweep */
};

void handshake_queue_init(struct handshake_queue *queue)
{
	*queue = (struct handshake_queue){ 0 };
	list_init(&queue->unsorted);
	list_init(&queue->unchecked);
	for (size_t i = 0; i < HANDSHAKE_LANES; i++)
		list_init(&queue->lanes[i]);
}

bool handshake_queue_is_empty(const struct handshake_queue *queue)
{
	return list_empty(&queue->unsorted) && list_empty(&queue->unchecked);
}

static struct waiting_socket *socket_at(struct link *link)
{
	return LIST_ITEM(link, struct waiting_socket, link);
}

static int64_t delay_ms(const struct link *list, int64_t now_ms)
{
	return list_empty(list) ? 0 : now_ms - socket_at(list->next)->came_ms;
}

int64_t handshake_queue_delay_ms(const struct handshake_queue *queue, bool only_first, int64_t now_ms)
{
	int64_t first_ms = delay_ms(&queue->lanes[LANE_FIRST], now_ms);
	int64_t further_ms = only_first ? 0 : delay_ms(&queue->lanes[LANE_FURTHER], now_ms);

	return first_ms > further_ms ? first_ms : further_ms;
}

void handshake_queue_add(struct handshake_queue *queue, struct waiting_socket *waiting, int64_t now_ms)
{
	struct handshake_source *source;
	char name[IP_PORT_TEXT];

	api_conn_network(&waiting->socket.from, name);
	source = waiting->source = &queue->sources[sum_add(0, name, strlen(name)) % HANDSHAKE_SOURCES];
	waiting->socket.is_first = source->n_waiting++ == 0 && source->crowded_until_ms < now_ms + CROWDED_MS;
	waiting->came_ms = now_ms;
	waiting->is_interactive = false;
	list_init(&waiting->unchecked);
	list_push(&queue->unsorted, &waiting->link);
}

static struct waiting_socket *take(struct waiting_socket *waiting, int64_t now_ms)
{
	struct handshake_source *source = waiting->source;
	int64_t until_ms = now_ms + (now_ms - waiting->came_ms);

	if (source->crowded_until_ms < until_ms)
		source->crowded_until_ms = until_ms;
	source->n_waiting--;
	source->n_interactive -= waiting->is_interactive;
	list_remove(&waiting->link);
	list_remove(&waiting->unchecked);
	return waiting;
}

static bool claims_to_be_interactive(int fd)
{
	uint8_t hello[HELLO_BYTES];
	ssize_t len = recv(fd, hello, sizeof hello, MSG_PEEK | MSG_DONTWAIT);

	return len > 0 && memmem(hello, (size_t)len, TLS_INTERACTIVE, strlen(TLS_INTERACTIVE)) != NULL;
}

static void sort(struct handshake_queue *queue, int64_t now_ms)
{
	while (delay_ms(&queue->unsorted, now_ms) >= SORT_MS) {
		struct waiting_socket *waiting = socket_at(queue->unsorted.next);
		enum handshake_lane lane = waiting->socket.is_first ? LANE_FIRST : LANE_FURTHER;

		if (waiting->source->n_interactive < INTERACTIVE_MAX && claims_to_be_interactive(waiting->socket.fd)) {
			waiting->is_interactive = true;
			waiting->source->n_interactive++;
			lane = LANE_INTERACTIVE;
		}
		list_remove(&waiting->link);
		list_push(&queue->lanes[lane], &waiting->link);
		list_push(&queue->unchecked, &waiting->unchecked);
	}
}

struct waiting_socket *handshake_queue_next(struct handshake_queue *queue, int64_t now_ms)
{
	sort(queue, now_ms);
	for (size_t i = 0; i < HANDSHAKE_LANES; i++) {
		struct link *lane = &queue->lanes[queue->turn++ % HANDSHAKE_LANES];

		if (!list_empty(lane))
			return take(socket_at(delay_ms(lane, now_ms) < BEHIND_MS ? lane->next : lane->prev), now_ms);
	}
	return list_empty(&queue->unsorted) ? NULL : take(socket_at(queue->unsorted.next), now_ms);
}

void handshake_queue_sweep(struct handshake_queue *queue, int64_t now_ms, void (*drop)(struct waiting_socket *))
{
	struct waiting_socket *checked[CHECKS];
	struct pollfd polls[CHECKS];
	size_t n = 0;

	sort(queue, now_ms);
	for (; n < CHECKS && !list_empty(&queue->unchecked); n++) {
		checked[n] = LIST_ITEM(queue->unchecked.next, struct waiting_socket, unchecked);
		polls[n] = (struct pollfd){ .fd = checked[n]->socket.fd, .events = POLLRDHUP };
		list_remove(&checked[n]->unchecked);
	}
	if (n > 0)
		poll(polls, n, 0); /* after a failure, no socket has an event */
	for (size_t i = 0; i < n; i++) {
		if (polls[i].revents != 0 || now_ms - checked[i]->came_ms >= LONGEST_WAIT_MS)
			drop(take(checked[i], now_ms));
		else
			list_push(&queue->unchecked, &checked[i]->unchecked);
	}
}
