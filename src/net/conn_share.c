/* SPDX-License-Identifier: Apache-2.0 */
/* The share of each listener, and the choice of the connection to evict. One lock guards all lists. A slot is freed
 * before its descriptor is closed, so an eviction never shuts down a descriptor that has been reused. */
#include "net/conn_share.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/ip_port.h"
#include "base/limits.h"
#include "base/list.h"
#include "base/log.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>

enum {
	SHARE_MIN = 4,
	CLI_LOOP_FILES = 16,   /* the API's loop for the CLI, and its connections */
	QUIET_US = 500 * 1000, /* longer than the pause between a client's connect and its request */
	CLOSING_RETRY_MS = 1,
	FULL_RETRY_MS = 20,
	WARN_AGAIN_MS = 60 * 1000,
	CLIENT_KEY = 16,
};

static const struct rule {
	const char *name;
	size_t max, divisor; /* the share is the open file limit divided by `divisor`, and at most `max` */
	bool is_local;       /* a UNIX socket: its calls may take long, so they protect their connection */
} rules[SHARE_API] = {
	[SHARE_HEALTH] = { "health checks", 256, 64 },       [SHARE_METRICS] = { "metrics", 256, 64 },
	[SHARE_BUNDLE] = { "bundle endpoint", 1024, 16 },    [SHARE_ADMIN] = { "admin socket", 1024, 16, true },
	[SHARE_PLUGINS] = { "plugin socket", 64, 32, true }, [SHARE_PEER] = { "peer port", 64, 16 },
};

struct client {
	struct client *next;
	uint8_t key[CLIENT_KEY];
	size_t n_slots;
};

struct conn_slot {
	struct link link;      /* in `slots`, until it is evicted */
	struct client *client; /* NULL once it is evicted */
	enum conn_share share;
	int fd;
	_Atomic int64_t heard_us;
	atomic_bool is_busy;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct table {
	struct link slots; /* the oldest first; initialized on first use */
	struct client *clients;
	size_t n_slots, n_evicted; /* evicted connections are still open, and not part of n_slots */
	int64_t warned_full_ms, warned_failure_ms;
} tables[SHARE_API];

/* --- the size of a share --- */

static size_t at_most(size_t value, size_t max)
{
	return value < max ? value : max;
}

static size_t part_of(size_t files, enum conn_share share)
{
	size_t part = at_most(files / rules[share].divisor, rules[share].max);

	return part > SHARE_MIN ? part : SHARE_MIN;
}

size_t conn_share_max(enum conn_share share)
{
	struct rlimit limit;
	size_t files = getrlimit(RLIMIT_NOFILE, &limit) == 0 ? at_most(limit.rlim_cur, INT32_MAX) : INT32_MAX;
	size_t taken = at_most(files / 8 * 3 + CLI_LOOP_FILES, LIMIT_FILES_KEPT);

	if (share != SHARE_API)
		return part_of(files, share);
	for (enum conn_share other = 0; other < SHARE_API; other++)
		taken += part_of(files, other);
	return files > taken + SHARE_MIN ? at_most(files - taken, LIMIT_CONNECTIONS) : SHARE_MIN;
}

/* --- clients: under the lock --- */

static struct client *enter_client(struct table *table, const uint8_t key[CLIENT_KEY])
{
	struct client *client = table->clients;

	while (client != NULL && memcmp(client->key, key, CLIENT_KEY) != 0)
		client = client->next;
	if (client == NULL) {
		client = xcalloc(1, sizeof *client);
		memcpy(client->key, key, CLIENT_KEY);
		client->next = table->clients;
		table->clients = client;
	}
	client->n_slots++;
	return client;
}

static void unlist(struct table *table, struct conn_slot *slot)
{
	struct client *client = TAKE(slot->client), **at = &table->clients;

	list_remove(&slot->link);
	table->n_slots--;
	if (--client->n_slots > 0)
		return;
	while (*at != client)
		at = &(*at)->next;
	*at = client->next;
	free(client);
}

/* --- eviction: under the lock --- */

/* A client with a large part of the share loses an idle connection at once, and one with most of the share even a busy
 * connection. Other clients lose only a connection that has been idle for a while. */
static bool may_evict(const struct conn_slot *slot, size_t max, int64_t now_us)
{
	if (slot->is_busy)
		return slot->client->n_slots > max / 2 && slot->client->n_slots < tables[slot->share].n_slots;
	return slot->client->n_slots > max / 4 + 1 || now_us - slot->heard_us >= QUIET_US;
}

static bool goes_before(const struct conn_slot *slot, const struct conn_slot *other)
{
	if (slot->client->n_slots != other->client->n_slots)
		return slot->client->n_slots > other->client->n_slots;
	return slot->is_busy != other->is_busy ? !slot->is_busy : slot->heard_us < other->heard_us;
}

static struct conn_slot *find_victim(struct table *table, size_t max)
{
	int64_t now_us = clock_mono_us();
	struct conn_slot *victim = NULL;

	LIST_FOR (item, &table->slots) {
		struct conn_slot *slot = LIST_ITEM(item, struct conn_slot, link);

		if (may_evict(slot, max, now_us) && (victim == NULL || goes_before(slot, victim)))
			victim = slot;
	}
	return victim;
}

static void evict_excess(enum conn_share share, size_t max)
{
	struct table *table = &tables[share];
	struct conn_slot *victim;

	if (table->n_slots > max && log_is_due(&table->warned_full_ms, WARN_AGAIN_MS))
		log_warn("Too many connections to a listener; closing idle connections",
			 KV("listener", rules[share].name), KV_NUM("limit", (int64_t)max),
			 KV("subsystem_name", "endpoints"));
	while (table->n_slots > max && (victim = find_victim(table, max)) != NULL) {
		unlist(table, victim);
		table->n_evicted++;
		shutdown(victim->fd, SHUT_RDWR);
	}
}

/* --- slots --- */

static void identify(enum conn_share share, int fd, uint8_t key[CLIENT_KEY])
{
	struct ucred process = { 0 };
	socklen_t len = sizeof process;
	struct ip_port from;

	if (rules[share].is_local) {
		getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &process, &len);
		memcpy(key, &process.pid, sizeof process.pid);
		return;
	}
	ip_port_there(fd, &from);
	memcpy(key, from.ip, ip_port_is_ipv4(&from) ? CLIENT_KEY : CLIENT_KEY / 2);
}

struct conn_slot *conn_share_add(enum conn_share share, int fd)
{
	struct conn_slot *slot = xcalloc(1, sizeof *slot);
	struct table *table = &tables[share];
	size_t max = conn_share_max(share);
	uint8_t key[CLIENT_KEY] = { 0 };

	identify(share, fd, key);
	slot->share = share;
	slot->fd = fd;
	conn_slot_touch(slot);
	pthread_mutex_lock(&lock);
	if (table->n_slots++ == 0)
		list_init(&table->slots);
	list_push(&table->slots, &slot->link);
	slot->client = enter_client(table, key);
	evict_excess(share, max);
	pthread_mutex_unlock(&lock);
	return slot;
}

int64_t conn_share_wait_ms(enum conn_share share)
{
	const struct table *table = &tables[share];
	size_t max = conn_share_max(share);
	int64_t wait_ms = 0;

	pthread_mutex_lock(&lock);
	evict_excess(share, max);
	if (table->n_slots > max)
		wait_ms = FULL_RETRY_MS;
	else if (table->n_evicted > max / 32 + 1)
		wait_ms = CLOSING_RETRY_MS;
	pthread_mutex_unlock(&lock);
	return wait_ms;
}

void conn_slot_touch(struct conn_slot *slot)
{
	if (slot != NULL)
		atomic_store_explicit(&slot->heard_us, clock_mono_us(), memory_order_relaxed);
}

void conn_slot_set_busy(struct conn_slot *slot, bool busy)
{
	if (slot == NULL || !rules[slot->share].is_local)
		return;
	conn_slot_touch(slot);
	atomic_store_explicit(&slot->is_busy, busy, memory_order_relaxed);
}

void conn_slot_free(struct conn_slot *slot)
{
	if (slot == NULL)
		return;
	pthread_mutex_lock(&lock);
	if (slot->client != NULL)
		unlist(&tables[slot->share], slot);
	else
		tables[slot->share].n_evicted--;
	pthread_mutex_unlock(&lock);
	free(slot);
}

void conn_slot_fail(struct conn_slot *slot, const struct err *why)
{
	if (slot == NULL)
		return;
	pthread_mutex_lock(&lock);
	if (log_is_due(&tables[slot->share].warned_failure_ms, WARN_AGAIN_MS))
		log_warn("Failed to set up an accepted connection", KV("listener", rules[slot->share].name),
			 KV("error", why->text), KV("subsystem_name", "endpoints"));
	pthread_mutex_unlock(&lock);
	conn_slot_free(slot);
}
