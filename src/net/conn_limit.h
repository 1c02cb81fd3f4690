/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_CONN_LIMIT_H
#define NET_CONN_LIMIT_H

/* The limits at which a listener closes a client's connection. Such a client sees only a broken connection, so the log
 * must give the reason. Shares (conn_share.h) and the quotas of callers have log lines of their own. */
enum conn_limit {
	CONN_LIMIT_FRAMES,
	CONN_LIMIT_HTTP2,
	CONN_LIMIT_REQUEST_SIZE,
	CONN_LIMIT_UNREAD,
	CONN_LIMIT_CONNECTIONS,
	CONN_LIMIT_QUEUE_TIME,
	CONN_LIMIT_REQUEST_TIME,
	CONN_LIMIT_KEEPALIVE,
	CONN_LIMIT_AGE,
	CONN_LIMITS,
};

/* Logs the limit and the client of the open socket `fd`, at most once a minute for each limit. `detail` may be NULL.
 * Thread-safe. */
void conn_limit_log(enum conn_limit limit, int fd, const char *detail);

#endif
