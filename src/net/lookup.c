/* SPDX-License-Identifier: Apache-2.0 */
/* A table of names under one lock, which is never held during a lookup. A name stays in the table while it has a
 * thread or a caller, or is remembered. Every connection starts a new lookup, and the last addresses
 * only bridge the time until it answers. */
#include "net/lookup.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/log.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum {
	REMEMBERED_MAX = 64, /* nine members have 18 names; those of former members are forgotten first */
	HUNG_MS = 1000,      /* a lookup that is pending for longer is logged */
	PREFER_MS = 60000,   /* twice the usual lifetime of a record in Kubernetes' DNS */
};

struct name {
	struct link link;    /* of `names`, the most recently used last */
	struct link lookups; /* its callers */
	char *host;
	bool is_remembered, is_pending, warned;
	int64_t began_ms;
	int failure; /* getaddrinfo's number for the last lookup that ended */
	struct addresses *last;
	struct address preferred;
	int64_t preferred_until_ms;
};

struct lookup {
	struct link link;
	struct name *name;
	int fd;
	int64_t began_ms;
	bool is_answered;
	int status;
	struct addresses *found;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct link names = { &names, &names };

/* --- with the lock held --- */

static struct addresses *copy_of(const struct addresses *all)
{
	return all == NULL ? NULL : xmemdup(all, sizeof *all + all->n * sizeof all->list[0]);
}

static struct addresses *copy_with_preferred(const struct name *name, const struct addresses *all)
{
	struct addresses *copy;

	if (clock_mono_ms() >= name->preferred_until_ms)
		return copy_of(all);
	copy = xcalloc(1, sizeof *copy + RESOLVE_MAX * sizeof copy->list[0]);
	copy->list[copy->n++] = name->preferred;
	for (size_t i = 0; all != NULL && i < all->n && copy->n < RESOLVE_MAX; i++)
		copy->list[copy->n++] = all->list[i]; /* a dial skips duplicates */
	return copy;
}

static struct name *name_of(const char *host)
{
	struct name *name = NULL;

	LIST_FOR (item, &names)
		if (strcmp(LIST_ITEM(item, struct name, link)->host, host) == 0)
			name = LIST_ITEM(item, struct name, link);
	if (name == NULL) {
		name = xcalloc(1, sizeof *name);
		name->host = xstrdup(host);
		list_init(&name->link);
		list_init(&name->lookups);
	}
	list_remove(&name->link);
	list_push(&names, &name->link);
	return name;
}

static void drop_if_unused(struct name *name)
{
	if (name->is_remembered || name->is_pending || !list_empty(&name->lookups))
		return;
	list_remove(&name->link);
	free(name->last);
	free(name->host);
	free(name);
}

static void forget_surplus(void)
{
	struct name *oldest = NULL;
	size_t n = 0;

	LIST_FOR (item, &names) {
		struct name *name = LIST_ITEM(item, struct name, link);

		if (name->is_remembered && n++ == 0)
			oldest = name;
	}
	if (n <= REMEMBERED_MAX)
		return;
	oldest->is_remembered = false;
	drop_if_unused(oldest);
}

static const char *reason(int failure)
{
	return failure != 0 ? resolve_error(failure) : "the DNS resolver is not responding";
}

static void warn_once(struct name *name)
{
	if (!name->is_remembered || name->warned)
		return;
	name->warned = true;
	log_warn(name->last != NULL ? "Cannot resolve a host name; using its last known addresses"
				    : "Cannot resolve a host name",
		 KV("name", name->host), KV("error", reason(name->failure)));
}

static void publish(struct name *name, int status, const struct addresses *found)
{
	name->is_pending = false;
	name->failure = status;
	if (status != 0) {
		warn_once(name);
	} else if (name->is_remembered) {
		if (name->warned)
			log_info("Host name resolves again", KV("name", name->host));
		name->warned = false;
		free(name->last);
		name->last = copy_of(found);
	}
	LIST_FOR (item, &name->lookups) {
		struct lookup *lookup = LIST_ITEM(item, struct lookup, link);

		if (lookup->is_answered)
			continue;
		lookup->is_answered = true;
		lookup->status = status;
		lookup->found = status == 0 ? copy_with_preferred(name, found) : NULL;
		eventfd_write(lookup->fd, 1);
	}
	drop_if_unused(name);
}

/* --- the thread --- */

static void *ask_resolver(void *arg)
{
	struct name *name = arg;
	OWN_STRUCT(addresses) found = NULL;
	int status = resolve(name->host, "0", &found);

	pthread_mutex_lock(&lock);
	publish(name, status, found);
	pthread_mutex_unlock(&lock);
	return NULL;
}

static int start_thread(struct name *name)
{
	pthread_t thread = 0;
	int number = pthread_create(&thread, NULL, ask_resolver, name);

	if (number != 0)
		return number;
	pthread_detach(thread);
	name->is_pending = true;
	name->began_ms = clock_mono_ms();
	return 0;
}

/* --- the interface --- */

void lookup_remember(const char *host)
{
	pthread_mutex_lock(&lock);
	name_of(host)->is_remembered = true;
	forget_surplus();
	pthread_mutex_unlock(&lock);
}

void lookup_remember_address(const char *address)
{
	const char *colon = strrchr(address, ':');
	char *host;

	if (colon == NULL || address[0] == '[')
		return;
	host = xstrdup(address);
	host[colon - address] = '\0';
	lookup_remember(host);
	free(host);
}

void lookup_prefer(const char *host, const char *ip)
{
	OWN_STRUCT(addresses) parsed = NULL;
	int status = 0;
	bool is_valid = ip != NULL && resolve_at_once(ip, "0", &parsed, &status) && status == 0;
	struct name *name;

	pthread_mutex_lock(&lock);
	name = name_of(host);
	name->is_remembered = true;
	name->preferred_until_ms = is_valid ? clock_mono_ms() + PREFER_MS : 0;
	if (is_valid)
		name->preferred = parsed->list[0];
	forget_surplus();
	pthread_mutex_unlock(&lock);
}

struct lookup *lookup_start(const char *host)
{
	int fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK), number;
	struct lookup *lookup;

	if (fd < 0)
		return NULL;
	lookup = xcalloc(1, sizeof *lookup);
	lookup->fd = fd;
	pthread_mutex_lock(&lock);
	lookup->name = name_of(host);
	list_push(&lookup->name->lookups, &lookup->link);
	number = lookup->name->is_pending ? 0 : start_thread(lookup->name);
	lookup->began_ms = lookup->name->began_ms;
	pthread_mutex_unlock(&lock);
	if (number == 0)
		return lookup;
	lookup_close(lookup);
	errno = number;
	return NULL;
}

void lookup_close(struct lookup *lookup)
{
	if (lookup == NULL)
		return;
	pthread_mutex_lock(&lock);
	if (lookup->name->is_pending && clock_mono_ms() - lookup->name->began_ms >= HUNG_MS)
		warn_once(lookup->name);
	list_remove(&lookup->link);
	drop_if_unused(lookup->name);
	pthread_mutex_unlock(&lock);
	close(lookup->fd);
	free(lookup->found);
	free(lookup);
}

int lookup_fd(const struct lookup *lookup)
{
	return lookup->fd;
}

int64_t lookup_began_ms(const struct lookup *lookup)
{
	return lookup->began_ms;
}

bool lookup_is_remembered(const struct lookup *lookup)
{
	bool is_remembered;

	pthread_mutex_lock(&lock);
	is_remembered = lookup->name->is_remembered;
	pthread_mutex_unlock(&lock);
	return is_remembered;
}

struct addresses *lookup_last(const struct lookup *lookup)
{
	struct addresses *last;

	pthread_mutex_lock(&lock);
	last = copy_with_preferred(lookup->name, lookup->name->last);
	pthread_mutex_unlock(&lock);
	return last;
}

bool lookup_answer(struct lookup *lookup, int *status, struct addresses **found)
{
	bool is_answered;

	pthread_mutex_lock(&lock);
	is_answered = lookup->is_answered;
	if (is_answered) {
		*status = lookup->status;
		*found = TAKE(lookup->found);
	}
	pthread_mutex_unlock(&lock);
	return is_answered;
}

void lookup_explain(const struct lookup *lookup, struct err *err)
{
	pthread_mutex_lock(&lock);
	err_set(err, CODE_UNAVAILABLE, "cannot resolve %s: %s", lookup->name->host,
		reason(lookup->is_answered ? lookup->status : 0));
	pthread_mutex_unlock(&lock);
}

int lookup_wait(const char *host, int64_t timeout_ms, struct addresses **out)
{
	OWN_STRUCT(lookup) lookup = lookup_start(host);
	OWN_STRUCT(addresses) last = lookup != NULL ? lookup_last(lookup) : NULL;
	int status = EAI_AGAIN;
	int64_t until_ms, left_ms;

	if (lookup == NULL)
		return status;
	until_ms = last != NULL ? lookup->began_ms + LOOKUP_GRACE_MS : clock_mono_ms() + timeout_ms;
	while (!lookup_answer(lookup, &status, out) && (left_ms = until_ms - clock_mono_ms()) > 0)
		poll(&(struct pollfd){ .fd = lookup->fd, .events = POLLIN }, 1, (int)left_ms);
	if (status == 0 || last == NULL)
		return status;
	*out = TAKE(last);
	return 0;
}
