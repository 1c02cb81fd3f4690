/* SPDX-License-Identifier: Apache-2.0 */
/* epoll and poll: what is simulated is looked at here, what is real (pipes) is left to the kernel, without waiting. Who finds
 * nothing waits for the baton until something may have come. Level-triggered only. */
#include "world.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <unistd.h>

enum { OFTEN = 4 }; /* once in so many a loop that always has something to do lets others run */

struct poller {
	int fd;
	unsigned n, cap, real; /* real: how many are the kernel's */
	struct item {
		int fd;
		struct epoll_event event;
	} *items;
};

static uint64_t timeout_at(int ms)
{
	return ms < 0 ? NEVER : world->now + (uint64_t)ms * MS;
}

int epoll_create1(int flags)
{
	int fd = REAL(epoll_create1)(flags);
	struct poller *poller;

	if (fd < 0 || !simulated())
		return fd;
	poller = calloc(1, sizeof *poller);
	if (poller == NULL)
		world_fail("no memory");
	poller->fd = fd;
	file_make(fd, FILE_POLLER, true)->epoll = poller;
	return fd;
}

int epoll_create(int size)
{
	return size > 0 ? epoll_create1(0) : -1;
}

void poller_free(struct poller *poller)
{
	for (unsigned i = 0; i < poller->n; i++)
		file_of(poller->items[i].fd)->poller = 0;
	free(poller->items);
	free(poller);
}

static struct item *find(struct poller *poller, int fd)
{
	for (unsigned i = 0; i < poller->n; i++)
		if (poller->items[i].fd == fd)
			return &poller->items[i];
	return NULL;
}

void poller_forget(int epoll, int fd)
{
	struct poller *poller = file_of(epoll)->epoll;
	struct item *item = find(poller, fd);

	if (item != NULL)
		*item = poller->items[--poller->n];
}

static void note_poller(int fd, int epoll)
{
	struct file *file = file_of(fd);

	file->poller = epoll;
	if (file->kind == FILE_SOCKET)
		file->socket->poller = epoll;
}

int epoll_ctl(int epoll, int operation, int fd, struct epoll_event *event)
{
	struct file *file = file_of(epoll);
	struct poller *poller = file != NULL ? file->epoll : NULL;
	struct item *item;

	if (poller == NULL || file_of(fd) == NULL) {
		int rc = REAL(epoll_ctl)(epoll, operation, fd, event);

		if (rc == 0 && poller != NULL)
			poller->real += operation == EPOLL_CTL_ADD ? 1 : operation == EPOLL_CTL_DEL ? -1u : 0;
		return rc;
	}
	item = find(poller, fd);
	if (operation == EPOLL_CTL_ADD ? item != NULL : item == NULL) {
		errno = item != NULL ? EEXIST : ENOENT;
		return -1;
	}
	if (operation == EPOLL_CTL_DEL) {
		*item = poller->items[--poller->n];
		note_poller(fd, 0);
		return 0;
	}
	if (item == NULL) {
		if (poller->n == poller->cap) {
			poller->cap = poller->cap > 0 ? 2 * poller->cap : 16;
			poller->items = realloc(poller->items, poller->cap * sizeof *poller->items);
			if (poller->items == NULL)
				world_fail("no memory");
		}
		item = &poller->items[poller->n++];
		item->fd = fd;
		note_poller(fd, epoll);
	}
	item->event = *event;
	return 0;
}

static int collect(struct poller *poller, struct epoll_event *out, int max, uint64_t *next)
{
	int n = 0;

	if (poller->real > 0)
		n = REAL(epoll_wait)(poller->fd, out, max, 0);
	for (unsigned i = 0; i < poller->n && n < max; i++) {
		const struct item *item = &poller->items[i];
		uint32_t events = (uint16_t)file_events(item->fd, next) & (item->event.events | EPOLLERR | EPOLLHUP);

		if (events != 0)
			out[n++] = (struct epoll_event){ .events = events, .data = item->event.data };
	}
	return n;
}

int epoll_pwait(int epoll, struct epoll_event *out, int max, int timeout, const sigset_t *mask)
{
	struct file *file = file_of(epoll);
	uint64_t end, next;
	int n;

	if (file == NULL)
		return REAL(epoll_pwait)(epoll, out, max, timeout, mask);
	end = timeout_at(timeout);
	if (timeout == 0 || dice() % OFTEN == 0)
		baton_pass();
	for (;;) {
		next = end;
		n = collect(file->epoll, out, max, &next);
		if (n != 0 || world->now >= end)
			return n;
		baton_wait_io(epoll, file->epoll->real > 0, next);
	}
}

int epoll_wait(int epoll, struct epoll_event *out, int max, int timeout)
{
	return epoll_pwait(epoll, out, max, timeout, NULL);
}

int poll(struct pollfd *fds, nfds_t n, int timeout)
{
	uint64_t end, next;

	if (!simulated())
		return REAL(poll)(fds, n, timeout);
	end = timeout_at(timeout);
	for (;;) {
		bool real = false;
		int found = 0;

		next = end;
		for (nfds_t i = 0; i < n; i++) {
			if (fds[i].fd < 0) {
				fds[i].revents = 0;
			} else if (file_of(fds[i].fd) != NULL) {
				fds[i].revents = (short)(file_events(fds[i].fd, &next) & (fds[i].events | POLLERR | POLLHUP));
			} else {
				REAL(poll)(&fds[i], 1, 0);
				real = true;
			}
			found += fds[i].revents != 0;
		}
		if (found != 0 || world->now >= end)
			return found;
		baton_wait_io(POLLER_ANY, real, next);
	}
}

int __poll_chk(struct pollfd *fds, nfds_t n, int timeout, size_t room)
{
	return n <= room / sizeof *fds ? poll(fds, n, timeout) : (abort(), 0);
}

/* Python 3.15 implements select.poll with this function. No simulated program passes a signal mask. */
int ppoll(struct pollfd *fds, nfds_t n, const struct timespec *timeout, const sigset_t *mask)
{
	if (!simulated())
		return REAL(ppoll)(fds, n, timeout, mask);
	if (timeout == NULL)
		return poll(fds, n, -1);
	return poll(fds, n, (int)(timeout->tv_sec * 1000 + (timeout->tv_nsec + 999999) / 1000000));
}
