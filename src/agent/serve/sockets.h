/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_SOCKETS_H
#define AGENT_SERVE_SOCKETS_H

#include "agent/serve/rpc.h"
#include "net/http.h"

#define AGENT_STATUS_SOCKET "status.sock" /* in $RUNTIME_DIRECTORY */

enum { WITHDRAWN_MAX = 64 };

/* Where an agent listens. */
struct sockets {
	struct rpc_socket public, admin, status;
	bool are_open; /* the first two, as far as they are configured */
	struct http_server *health, *metrics;
	struct http_options metrics_options;
	bool is_closing;
	struct agent_pages_tls *metrics_tls;
	struct statsd *statsd;
	struct buf rate_buckets; /* rate_limit.c */
	struct metric_page_options page;
	char host[256];
	struct wait usage_is_due; /* usage.c */
	struct {                  /* usage.c: the latest users whose `files` command has lost its last entry */
		uint64_t users[WITHDRAWN_MAX];
		size_t n;
	} withdrawn;
};

enum code pages_open(struct agent *agent, struct err *err);   /* health and metrics: from the start */
void pages_close(struct agent *agent);
/* For a systemd service and for -handover, from the start: `status` and probes must work before the agent serves. */
void sockets_open_status(struct agent *agent);
enum code sockets_open(struct agent *agent, struct err *err); /* once it has an SVID */
void sockets_notify(struct agent *agent, bool only_touched);  /* for all streams, it begins a round of the cache */
void sockets_close(struct agent *agent);                      /* the pages; the sockets close as the loop stops */
void sockets_free(struct agent *agent);                       /* after the loop */
enum code sockets_check_ready(const struct agent *agent, struct err *err); /* includes agent_check_ready */
enum code sockets_check_live(const struct agent *agent, struct err *err);  /* fails if a restart can help */
/* Fails if the agent serves no workload, and its recent callers are outside its PID namespace. */
enum code sockets_check_callers(const struct agent *agent, struct err *err);

#endif
