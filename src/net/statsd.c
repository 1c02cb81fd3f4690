/* SPDX-License-Identifier: Apache-2.0 */
/* Each round formats the registry's updates into the backlog of every sink, and sends the backlogs on nonblocking
 * sockets. A backlog outlives a round only while a lookup is pending, or while the socket is full. */
#include "net/statsd.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/task.h"
#include "net/lookup.h"
#include "net/statsd_line.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>

enum {
	ROUND_MS = 100,
	GAUGES_MS = 10 * 1000,
	RETRY_MS = 1000,        /* of a sink without a socket */
	RESOLVE_MS = 30 * 1000, /* a collector's name may get another address */
	QUIET_MS = 15 * 1000,   /* UDP has no reply, so this long without an error is a success */
	WARN_MS = 10 * 60 * 1000,
	DATAGRAM_MAX = 1400,
	BACKLOG_MAX = 2 << 20,
};

struct sink {
	const struct config_statsd *config;
	int fd; /* connected, or -1 */
	struct address peer;
	struct lookup *lookup;
	int64_t connect_at_ms, warned_ms, failed_ms;
	struct buf backlog; /* whole lines */
	bool has_overflowed;
};

struct statsd {
	struct statsd_format format;
	char host[256];
	struct buf trust_domain, global_tags;
	void (*refresh)(void *ctx);
	void *ctx;
	struct task *task;
	int64_t gauges_at_ms;
	bool is_stopped; /* the task frees the struct when it returns */
	size_t n_sinks;
	struct sink sinks[];
};

static void warn(struct sink *sink, const char *why)
{
	sink->failed_ms = clock_mono_ms();
	job_report(PROBLEM_METRICS_FAILING, sink->config->address, CODE_UNAVAILABLE, why);
	if (log_is_due(&sink->warned_ms, WARN_MS))
		log_warn("Failed to send metrics to a collector; dropping them", KV("subsystem_name", "telemetry"),
			 KV("address", sink->config->address), KV("error", why));
}

/* --- connecting --- */

static void disconnect(struct sink *sink)
{
	if (sink->fd >= 0)
		close(sink->fd);
	sink->fd = -1;
	sink->connect_at_ms = clock_mono_ms() + RETRY_MS;
}

static void connect_to(struct sink *sink, const struct address *peer)
{
	if (sink->fd < 0 || peer->len != sink->peer.len || memcmp(&peer->at, &sink->peer.at, peer->len) != 0) {
		disconnect(sink);
		sink->peer = *peer;
		sink->fd = socket(peer->at.ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
		if (sink->fd < 0 || connect(sink->fd, (const struct sockaddr *)&peer->at, peer->len) != 0) {
			warn(sink, strerror(errno));
			disconnect(sink);
			return;
		}
	}
	sink->connect_at_ms = clock_mono_ms() + RESOLVE_MS;
}

static void connect_unix(struct sink *sink)
{
	struct sockaddr_un name = { .sun_family = AF_UNIX };
	struct address peer = { .len = sizeof name };
	size_t len = strlen(sink->config->unix_path);

	if (len >= sizeof name.sun_path) {
		warn(sink, "the path of the socket is too long");
		return;
	}
	memcpy(name.sun_path, sink->config->unix_path, len);
	memcpy(&peer.at, &name, sizeof name);
	connect_to(sink, &peer);
}

/* Like Go, this prefers IPv4. Datagrams cannot show which address the collector listens on. */
static void connect_udp(struct sink *sink, const struct addresses *found)
{
	struct address peer = found->list[0];

	for (size_t i = 1; i < found->n && peer.at.ss_family != AF_INET; i++)
		if (found->list[i].at.ss_family == AF_INET)
			peer = found->list[i];
	if (peer.at.ss_family == AF_INET)
		((struct sockaddr_in *)&peer.at)->sin_port = htons(sink->config->port);
	else
		((struct sockaddr_in6 *)&peer.at)->sin6_port = htons(sink->config->port);
	connect_to(sink, &peer);
}

/* A failed lookup keeps the present socket. */
static void poll_lookup(struct sink *sink)
{
	OWN_STRUCT(addresses) found = NULL;
	struct err why;
	int status;

	if (!lookup_answer(sink->lookup, &status, &found))
		return;
	sink->connect_at_ms = clock_mono_ms() + (int64_t)5 * RETRY_MS;
	if (status == 0) {
		connect_udp(sink, found);
	} else if (sink->fd < 0) {
		lookup_explain(sink->lookup, &why);
		warn(sink, why.text);
	}
	lookup_close(TAKE(sink->lookup));
}

static void maintain_socket(struct sink *sink)
{
	if (sink->lookup == NULL && clock_mono_ms() >= sink->connect_at_ms) {
		sink->connect_at_ms = clock_mono_ms() + RETRY_MS;
		if (sink->config->unix_path != NULL)
			connect_unix(sink);
		else if ((sink->lookup = lookup_start(sink->config->host)) == NULL)
			warn(sink, strerror(errno));
	}
	if (sink->lookup != NULL)
		poll_lookup(sink);
}

/* --- sending --- */

static void add_update(const struct metric_update *update, void *ctx)
{
	struct statsd *statsd = ctx;

	for (struct sink *sink = statsd->sinks; sink < statsd->sinks + statsd->n_sinks; sink++) {
		if (sink->backlog.len < BACKLOG_MAX)
			statsd_line(&statsd->format, sink->config->has_tags, update, &sink->backlog);
		else
			sink->has_overflowed = true;
	}
}

/* The length of as many whole lines as fit into a datagram, but of at least one. */
static size_t datagram_len(const uint8_t *lines, size_t len)
{
	const uint8_t *end = memrchr(lines, '\n', len < DATAGRAM_MAX ? len : DATAGRAM_MAX);

	if (end == NULL)
		end = memchr(lines, '\n', len);
	return (size_t)(end - lines) + 1;
}

/* Returns 0 or an errno value. */
static int send_datagram(struct sink *sink, const uint8_t *data, size_t len)
{
	if (send(sink->fd, data, len, MSG_NOSIGNAL) >= 0)
		return 0;
	if (errno != ECONNREFUSED || sink->config->unix_path != NULL)
		return errno;
	/* UDP reports that an earlier datagram found no collector. This one may find it. */
	warn(sink, strerror(errno));
	send(sink->fd, data, len, MSG_NOSIGNAL);
	return 0;
}

static void send_backlog(struct sink *sink)
{
	struct buf *backlog = &sink->backlog;
	size_t sent = 0;

	while (sink->fd >= 0 && sent < backlog->len) {
		size_t len = datagram_len(backlog->data + sent, backlog->len - sent);
		int number = send_datagram(sink, backlog->data + sent, len);

		if (number == EAGAIN || number == ENOBUFS)
			break;
		if (number != 0) {
			warn(sink, strerror(number));
			disconnect(sink);
		}
		sent += len;
	}
	if (sent == backlog->len || (sink->fd < 0 && sink->lookup == NULL)) {
		buf_done(backlog);
	} else {
		memmove(backlog->data, backlog->data + sent, backlog->len - sent);
		backlog->len -= sent;
	}
}

static void send_round(struct statsd *statsd, bool all_gauges)
{
	metric_drain(all_gauges, add_update, statsd);
	for (struct sink *sink = statsd->sinks; sink < statsd->sinks + statsd->n_sinks; sink++) {
		maintain_socket(sink);
		if (sink->has_overflowed)
			warn(sink, sink->fd >= 0 ? "the collector is too slow" : "the resolver does not respond");
		sink->has_overflowed = false;
		send_backlog(sink);
		if (sink->fd >= 0 && clock_mono_ms() - sink->failed_ms > job_time_ms(QUIET_MS))
			job_report(PROBLEM_METRICS_FAILING, sink->config->address, CODE_OK, NULL);
	}
}

/* --- the task --- */

static void statsd_free(struct statsd *statsd)
{
	for (struct sink *sink = statsd->sinks; sink < statsd->sinks + statsd->n_sinks; sink++) {
		disconnect(sink);
		lookup_close(sink->lookup);
		buf_done(&sink->backlog);
	}
	buf_done(&statsd->trust_domain);
	buf_done(&statsd->global_tags);
	free(statsd);
}

static enum code send_due(void *arg, struct err *err __attribute__((unused)))
{
	struct statsd *statsd = arg;
	bool all_gauges = clock_mono_ms() >= statsd->gauges_at_ms;

	if (all_gauges) {
		statsd->gauges_at_ms = clock_mono_ms() + fault_number("statsd.gauges_ms", job_time_ms(GAUGES_MS));
		statsd->refresh(statsd->ctx);
	}
	send_round(statsd, all_gauges);
	return CODE_OK;
}

static void end_sending(void *arg)
{
	struct statsd *statsd = arg;

	statsd->task = NULL;
	if (statsd->is_stopped)
		statsd_free(statsd);
}

void statsd_prepare(const struct config *config)
{
	if (config->n_statsd > 0)
		metric_queue_observations(true);
}

struct statsd *statsd_start(const struct config *config, void (*refresh)(void *ctx), void *ctx)
{
	struct statsd *statsd;

	if (config->n_statsd == 0)
		return NULL;
	statsd = xcalloc(1, sizeof *statsd + config->n_statsd * sizeof statsd->sinks[0]);
	metric_put_clean(&statsd->trust_domain, config->trust_domain);
	statsd_global_tags(&statsd->global_tags);
	statsd->format = (struct statsd_format){
		.config = config,
		.host = config_metric_page(config, statsd->host).host,
		.trust_domain = config->trust_domain_label ? buf_text(&statsd->trust_domain) : NULL,
		.global_tags = buf_span(&statsd->global_tags),
	};
	statsd->refresh = refresh;
	statsd->ctx = ctx;
	statsd->n_sinks = config->n_statsd;
	for (size_t i = 0; i < config->n_statsd; i++)
		statsd->sinks[i] = (struct sink){ .config = &config->statsd[i], .fd = -1 };
	statsd_prepare(config);
	statsd->task = job_start(loop_self(),
				 &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "send metrics", send_due, statsd,
						     ROUND_MS, .waits_first = true, .done = end_sending });
	return statsd;
}

void statsd_stop(struct statsd *statsd)
{
	if (statsd == NULL)
		return;
	send_round(statsd, true);
	metric_queue_observations(false);
	statsd->is_stopped = true;
	if (statsd->task != NULL)
		task_cancel(statsd->task);
	else
		statsd_free(statsd);
}
