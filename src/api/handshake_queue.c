/* SPDX-License-Identifier: Apache-2.0 */
/* A fair queue with adaptive LIFO. A whole fleet that reconnects can bring more handshakes than its clients will wait
 * for. In order of arrival, the server would then work only for clients that are about to give up, and nobody would get
 * in. So while clients are giving up, a lane that is behind serves its newest socket first, and a socket whose client
 * has left costs no handshake. Until then the order of arrival is better, because it lets no client time out.
 *
 *   add --> unsorted --(SORT_MS)--> one of the lanes --> next
 *               +------(the lanes are empty)-------------^
 *
 * The lanes take turns. So a flood from one address delays only that address, and a fleet does not lock the
 * administrator out. Anybody can claim to be interactive, but that gains a flood no more than one lane. Within a
 * lane, agents go first if their ClientHello says that their SVIDs expire soon. */
#include "api/handshake_queue.h"

#include "base/sum.h"
#include "net/conn_limit.h"

#include <errno.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
	SORT_MS = 20,             /* by then the ClientHello has usually arrived */
	HELLO_BYTES = 4096,       /* with a PROXY header and a post-quantum key */
	BEHIND_MS = 1000,         /* half of the time that trefoil-agent gives its first attempt */
	OVERLOADED_MS = 5000,     /* after a client has given up */
	LONGEST_WAIT_MS = 120000, /* no agent waits longer */
	CROWDED_MS = 100,
	INTERACTIVE_MAX = 4, /* of one source */
};

enum code handshake_queue_init(struct handshake_queue *queue, struct err *err)
{
	*queue = (struct handshake_queue){ .watcher = epoll_create1(EPOLL_CLOEXEC) };
	urgency_queue_init(&queue->unsorted);
	for (size_t i = 0; i < HANDSHAKE_LANES; i++)
		urgency_queue_init(&queue->lanes[i]);
	if (queue->watcher < 0)
		return err_errno(err, CODE_RESOURCE_EXHAUSTED, errno, "cannot start an API thread (check `ulimit -Hn`)",
				 NULL);
	return CODE_OK;
}

void handshake_queue_done(struct handshake_queue *queue)
{
	if (queue->watcher >= 0)
		close(queue->watcher);
}

bool handshake_queue_is_empty(const struct handshake_queue *queue)
{
	for (size_t i = 0; i < HANDSHAKE_LANES; i++)
		if (!list_empty(&queue->lanes[i].all))
			return false;
	return list_empty(&queue->unsorted.all);
}

static struct waiting_socket *oldest(const struct urgency_queue *lane)
{
	return LIST_ITEM(lane->all.next, struct waiting_socket, item.link);
}

static int64_t delay_ms(const struct urgency_queue *lane, int64_t now_ms)
{
	return list_empty(&lane->all) ? 0 : now_ms - oldest(lane)->came_ms;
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

	ip_port_network(&waiting->socket.from, name);
	source = waiting->source = &queue->sources[sum_add(0, name, strlen(name)) % HANDSHAKE_SOURCES];
	waiting->socket.is_first = source->n_waiting++ == 0 && source->crowded_until_ms < now_ms + CROWDED_MS;
	waiting->came_ms = now_ms;
	waiting->is_interactive = waiting->is_watched = false;
	urgency_queue_add(&queue->unsorted, &waiting->item, 0);
}

static struct waiting_socket *take(struct handshake_queue *queue, struct waiting_socket *waiting, int64_t now_ms)
{
	struct handshake_source *source = waiting->source;
	int64_t until_ms = now_ms + (now_ms - waiting->came_ms);

	if (source->crowded_until_ms < until_ms)
		source->crowded_until_ms = until_ms;
	source->n_waiting--;
	source->n_interactive -= waiting->is_interactive;
	urgency_queue_remove(&waiting->item);
	if (waiting->is_watched)
		epoll_ctl(queue->watcher, EPOLL_CTL_DEL, waiting->socket.fd, NULL);
	return waiting;
}

static void move(struct waiting_socket *waiting, struct urgency_queue *lane)
{
	urgency_queue_remove(&waiting->item);
	urgency_queue_add(lane, &waiting->item, 0);
}

static struct urgency_queue *usual_lane(struct handshake_queue *queue, const struct waiting_socket *waiting)
{
	return &queue->lanes[waiting->socket.is_first ? LANE_FIRST : LANE_FURTHER];
}

/* Returns the byte after `text` in the socket's unread data, 0 if no byte follows, or -1 without that text. */
static int peek_after(int fd, const char *text)
{
	uint8_t hello[HELLO_BYTES + 1];
	ssize_t len = recv(fd, hello, HELLO_BYTES, MSG_PEEK | MSG_DONTWAIT);
	const uint8_t *found = len > 0 ? memmem(hello, (size_t)len, text, strlen(text)) : NULL;

	if (found == NULL)
		return -1;
	hello[len] = 0;
	return found[strlen(text)];
}

bool handshake_claims_interactive(int fd)
{
	return peek_after(fd, TLS_INTERACTIVE) >= 0;
}

static void read_claims(struct handshake_queue *queue, struct waiting_socket *waiting)
{
	int fd = waiting->socket.fd, urgency = peek_after(fd, TLS_URGENT) - '0';

	if (waiting->is_interactive)
		return;
	waiting->socket.is_urgent = urgency > 0;
	urgency_queue_change(usual_lane(queue, waiting), &waiting->item, (unsigned)urgency);
	if (waiting->source->n_interactive >= INTERACTIVE_MAX || !handshake_claims_interactive(fd))
		return;
	waiting->is_interactive = true;
	waiting->source->n_interactive++;
	move(waiting, &queue->lanes[LANE_INTERACTIVE]);
}

/* The watcher reports each arrival of data once. If it has no room, the socket only misses the sweeps. */
static void sort(struct handshake_queue *queue, int64_t now_ms)
{
	while (delay_ms(&queue->unsorted, now_ms) >= SORT_MS) {
		struct waiting_socket *waiting = oldest(&queue->unsorted);
		struct epoll_event event = { EPOLLIN | EPOLLRDHUP | EPOLLET, { .ptr = waiting } };

		move(waiting, usual_lane(queue, waiting));
		waiting->is_watched = epoll_ctl(queue->watcher, EPOLL_CTL_ADD, waiting->socket.fd, &event) == 0;
		read_claims(queue, waiting);
	}
}

struct waiting_socket *handshake_queue_next(struct handshake_queue *queue, bool only_interactive, int64_t now_ms)
{
	const struct urgency_queue *interactive = &queue->lanes[LANE_INTERACTIVE];

	sort(queue, now_ms);
	if (only_interactive)
		return list_empty(&interactive->all) ? NULL : take(queue, oldest(interactive), now_ms);
	for (size_t i = 0; i < HANDSHAKE_LANES; i++) {
		struct urgency_queue *lane = &queue->lanes[queue->turn++ % HANDSHAKE_LANES];
		bool newest_first = now_ms < queue->overloaded_until_ms && delay_ms(lane, now_ms) >= BEHIND_MS;

		if (!list_empty(&lane->all))
			return take(queue,
				    LIST_ITEM(urgency_queue_take(lane, newest_first), struct waiting_socket, item),
				    now_ms);
	}
	return list_empty(&queue->unsorted.all) ? NULL : take(queue, oldest(&queue->unsorted), now_ms);
}

/* A client that leaves at once, such as the health check of a load balancer, is no sign of overload. */
static struct waiting_socket *take_unserved(struct handshake_queue *queue, struct waiting_socket *waiting,
					    int64_t now_ms)
{
	if (now_ms - waiting->came_ms >= BEHIND_MS)
		queue->overloaded_until_ms = now_ms + OVERLOADED_MS;
	return take(queue, waiting, now_ms);
}

bool handshake_queue_sweep(struct handshake_queue *queue, int64_t now_ms, void (*drop)(struct waiting_socket *))
{
	struct epoll_event events[HANDSHAKE_DROPS_MAX];
	int n;

	sort(queue, now_ms);
	n = epoll_wait(queue->watcher, events, HANDSHAKE_DROPS_MAX, 0);
	for (int i = 0; i < n; i++) {
		if (events[i].events & ~(uint32_t)EPOLLIN)
			drop(take_unserved(queue, events[i].data.ptr, now_ms));
		else
			read_claims(queue, events[i].data.ptr);
	}
	for (size_t i = 0; i < HANDSHAKE_LANES; i++)
		for (; n < HANDSHAKE_DROPS_MAX && delay_ms(&queue->lanes[i], now_ms) >= LONGEST_WAIT_MS; n++) {
			conn_limit_log(CONN_LIMIT_QUEUE_TIME, oldest(&queue->lanes[i])->socket.fd, NULL);
			drop(take_unserved(queue, oldest(&queue->lanes[i]), now_ms));
		}
	return n < HANDSHAKE_DROPS_MAX;
}

struct waiting_socket *handshake_queue_shed(struct handshake_queue *queue, bool even_if_new, int64_t now_ms)
{
	for (enum handshake_lane lane = LANE_FURTHER; lane != LANE_INTERACTIVE; lane--)
		if (delay_ms(&queue->lanes[lane], now_ms) >= (even_if_new ? SORT_MS : BEHIND_MS))
			return take_unserved(queue, oldest(&queue->lanes[lane]), now_ms);
	return NULL;
}
