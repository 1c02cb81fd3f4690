/* SPDX-License-Identifier: Apache-2.0 */
/* Place 0 is the look-up's, place 1 + n that of address n.
 *
 * The last addresses of a remembered name (net/lookup.h) start at once. When the lookup answers, its addresses join
 * the race, and those that it no longer lists are dropped. */
#include "net/race.h"

#include "base/arena.h"
#include "base/clock.h"
#include "net/lookup.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

enum { DELAY_MS = 250 }; /* RFC 8305 section 8 */

_Static_assert(RACE_PLACES == 1 + RESOLVE_MAX, "a place for each address");

struct runner {
	int fd;    /* -1: not started */
	bool over; /* has failed, or was dropped */
};

struct race {
	struct lookup *lookup; /* NULL: there was nothing to ask */
	bool asks;             /* the look-up has not answered */
	bool lingers;          /* all addresses have failed, and the look-up may bring others */
	struct addresses *found; /* room for RESOLVE_MAX */
	in_port_t port;
	struct runner runners[RESOLVE_MAX];
	size_t next; /* address to be tried */
	int64_t deadline_ms, delay_ms, next_ms;
	int winner;      /* -1: none */
	int segment_max; /* 0: the route decides */
	struct race_loss loss;
};

/* --- the look-up --- */

static in_port_t *port_of(struct address *address)
{
	return address->at.ss_family == AF_INET6 ? &((struct sockaddr_in6 *)&address->at)->sin6_port
						 : &((struct sockaddr_in *)&address->at)->sin_port;
}

static bool lists(const struct addresses *all, const struct address *address)
{
	for (size_t i = 0; i < all->n; i++)
		if (all->list[i].len == address->len && memcmp(&all->list[i].at, &address->at, address->len) == 0)
			return true;
	return false;
}

/* Makes `found` the addresses to try, and frees it. */
static void use_addresses(struct race *race, struct addresses *found)
{
	int64_t now = clock_mono_ms(), share = (race->deadline_ms - now) / (int64_t)(found->n + 1);

	if (race->found == NULL)
		race->found = xcalloc(1, sizeof *found + RESOLVE_MAX * sizeof found->list[0]);
	for (size_t i = 0; race->lookup != NULL && i < found->n; i++)
		*port_of(&found->list[i]) = race->port;
	for (size_t i = 0; i < race->found->n; i++)
		race->runners[i].over = race->runners[i].over || !lists(found, &race->found->list[i]);
	for (size_t i = 0; i < found->n && race->found->n < RESOLVE_MAX; i++)
		if (!lists(race->found, &found->list[i]))
			race->found->list[race->found->n++] = found->list[i];
	race->delay_ms = share < DELAY_MS ? share : DELAY_MS;
	free(found);
}

static void take_answer(struct race *race)
{
	struct addresses *found;

	if (!lookup_answer(race->lookup, &race->loss.lookup, &found))
		return;
	race->asks = false;
	if (race->loss.lookup == 0)
		use_addresses(race, found);
}

static void start_lookup(struct race *race, const char *host, const char *port)
{
	OWN_STRUCT(addresses) any = NULL;
	struct addresses *last;

	race->loss.lookup = resolve("0.0.0.0", port, &any); /* the port may be the name of a service */
	if (race->loss.lookup != 0)
		return;
	race->port = *port_of(&any->list[0]);
	race->lookup = lookup_start(host);
	race->asks = race->lookup != NULL;
	if (race->lookup == NULL)
		race->loss.number = errno;
	else if ((last = lookup_last(race->lookup)) != NULL)
		use_addresses(race, last);
}

/* The last addresses have failed: until when is the lookup awaited? A hung one must not hide that a peer has died. */
static int64_t grace_end_ms(const struct race *race)
{
	return lookup_began_ms(race->lookup) + LOOKUP_GRACE_MS;
}

/* --- the addresses --- */

/* A machine without IPv6, or without a route for it, has no way to such an address: that says nothing of who would be
 * there. */
static bool says_nothing(int number)
{
	return number == EAFNOSUPPORT || number == EADDRNOTAVAIL || number == ENETUNREACH;
}

static void failed(struct race *race, struct runner *runner, int number)
{
	runner->over = true;
	if (race->loss.number == 0 || !says_nothing(number))
		race->loss.number = number;
	if (number != ECONNREFUSED && !says_nothing(number))
		race->loss.refused = false;
}

static void start_next(struct race *race)
{
	struct runner *runner = &race->runners[race->next];
	const struct address *to = &race->found->list[race->next++];

	if (runner->over)
		return;
	race->next_ms = clock_mono_ms() + race->delay_ms;
	runner->fd = socket(to->at.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	/* On a client, this option delays the handshake's last ACK until the first data, for at most 200 ms. The server
	 * then finds the priority in the ClientHello as soon as it accepts the connection. */
	if (runner->fd >= 0)
		setsockopt(runner->fd, IPPROTO_TCP, TCP_DEFER_ACCEPT, &(int){ 1 }, sizeof(int));
	if (runner->fd >= 0 && race->segment_max > 0)
		setsockopt(runner->fd, IPPROTO_TCP, TCP_MAXSEG, &race->segment_max, sizeof(int));
	if (runner->fd < 0 ||
	    (connect(runner->fd, (const struct sockaddr *)&to->at, to->len) != 0 && errno != EINPROGRESS))
		failed(race, runner, errno);
}

/* A dial to a free port of this machine may meet itself: the kernel picks the same port for both ends. */
static bool met_itself(int fd)
{
	struct sockaddr_storage here = { 0 }, there = { 0 };
	socklen_t n_here = sizeof here, n_there = sizeof there;

	return getsockname(fd, (struct sockaddr *)&here, &n_here) == 0 &&
	       getpeername(fd, (struct sockaddr *)&there, &n_there) == 0 && n_here == n_there &&
	       memcmp(&here, &there, n_here) == 0;
}

static void judge(struct race *race, size_t n)
{
	struct runner *runner = &race->runners[n];
	socklen_t len = sizeof(int);
	int number = 0;

	if (getsockopt(runner->fd, SOL_SOCKET, SO_ERROR, &number, &len) != 0)
		number = errno;
	if (number == 0 && met_itself(runner->fd))
		number = ECONNREFUSED;
	if (number != 0)
		failed(race, runner, number);
	else
		race->winner = (int)n;
}

/* Who has arrived, and how many are still under way. */
static size_t look(struct race *race)
{
	struct pollfd fds[RESOLVE_MAX];
	size_t left = 0;

	for (size_t i = 0; i < race->next; i++)
		fds[i] = (struct pollfd){ .fd = race->runners[i].over ? -1 : race->runners[i].fd, .events = POLLOUT };
	if (race->next > 0 && poll(fds, race->next, 0) < 0)
		return 1; /* a signal: once more */
	for (size_t i = 0; i < race->next && race->winner < 0; i++) {
		if (fds[i].revents != 0)
			judge(race, i);
		left += !race->runners[i].over;
	}
	return left;
}

static enum race_state run(struct race *race)
{
	size_t left = look(race);

	while (race->winner < 0 && race->next < race->found->n && (left == 0 || clock_mono_ms() >= race->next_ms)) {
		start_next(race);
		left = look(race);
	}
	if (race->winner >= 0)
		return RACE_WON;
	race->lingers = left == 0 && race->asks && clock_mono_ms() < grace_end_ms(race);
	return left > 0 || race->lingers ? RACE_ON : RACE_LOST;
}

/* --- the interface --- */

struct race *race_new(const char *host, const char *port, int64_t deadline_ms)
{
	struct race *race = xcalloc(1, sizeof *race);
	struct addresses *found;

	race->deadline_ms = deadline_ms;
	race->winner = -1;
	race->loss.refused = true;
	for (size_t i = 0; i < RESOLVE_MAX; i++)
		race->runners[i].fd = -1;
	if (!resolve_at_once(host, port, &found, &race->loss.lookup)) {
		start_lookup(race, host, port);
	} else if (race->loss.lookup == 0) {
		use_addresses(race, found);
	}
	return race;
}

void race_limit_segments(struct race *race, int bytes)
{
	race->segment_max = bytes;
}

void race_free(struct race *race)
{
	if (race == NULL)
		return;
	for (size_t i = 0; i < RESOLVE_MAX; i++)
		if (race->runners[i].fd >= 0)
			close(race->runners[i].fd);
	lookup_close(race->lookup);
	free(race->found);
	free(race);
}

enum race_state race_go_on(struct race *race)
{
	enum race_state state;

	if (race->asks)
		take_answer(race);
	state = race->found != NULL ? run(race) : race->asks ? RACE_ON : RACE_LOST;
	if (state != RACE_ON || clock_mono_ms() < race->deadline_ms)
		return state;
	race->loss.refused = false;
	if (race->loss.number == 0)
		race->loss.number = ETIMEDOUT;
	return RACE_LOST;
}

int64_t race_due_ms(const struct race *race)
{
	bool more = race->found != NULL && race->next < race->found->n;

	if (race->lingers && grace_end_ms(race) < race->deadline_ms)
		return grace_end_ms(race);
	return more && race->next_ms < race->deadline_ms ? race->next_ms : race->deadline_ms;
}

int race_fd(const struct race *race, size_t place, short *events)
{
	const struct runner *runner = &race->runners[place == 0 ? 0 : place - 1];

	*events = place == 0 ? POLLIN : POLLOUT;
	if (place == 0)
		return race->asks ? lookup_fd(race->lookup) : -1;
	return runner->over ? -1 : runner->fd;
}

int race_take(struct race *race)
{
	int fd = race->runners[race->winner].fd;

	race->runners[race->winner].fd = -1;
	return fd;
}

struct race_loss race_loss(const struct race *race)
{
	struct race_loss loss = race->loss;

	loss.refused = loss.refused && loss.number == ECONNREFUSED;
	loss.unanswered = race->asks && race->found == NULL;
	return loss;
}

bool race_explain(const struct race *race, struct err *err)
{
	if (race->lookup == NULL || !lookup_is_remembered(race->lookup) || (!race->asks && race->loss.lookup == 0))
		return false;
	lookup_explain(race->lookup, err);
	if (race->found != NULL && err != NULL) {
		struct err last = { 0 };

		err_errno(&last, CODE_UNAVAILABLE, race->loss.number, "its last known address", NULL);
		err_set(err, CODE_UNAVAILABLE, "%s; %s", err->text, last.text);
	}
	return true;
}
