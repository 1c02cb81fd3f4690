/* SPDX-License-Identifier: Apache-2.0 */
#include "keys/connection.h"

#include "base/clock.h"
#include "base/file_access.h"
#include "base/log.h"
#include "base/task.h"
#include "monitor/message.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>

enum { PAUSE_MAX_MS = 50, LOG_PAIRS_MAX = 16 };

void key_call_done(struct key_call *call)
{
	buf_done(&call->reply);
}

enum code key_connect(int control, int *fd, struct err *err)
{
	static const struct timeval block = { .tv_usec = KEY_BLOCK_MS * 1000L };
	int ends[2] = { -1, -1 };

	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0 ||
	    setsockopt(ends[0], SOL_SOCKET, SO_RCVTIMEO, &block, sizeof block) != 0 ||
	    !message_send(control, &(struct monitor_message){ .fds = { ends[1] }, .n_fds = 1 })) {
		err_errno_text(err, CODE_UNAVAILABLE, errno, "cannot connect to the key process", NULL);
		key_disconnect(&ends[0]);
	}
	key_disconnect(&ends[1]);
	*fd = ends[0];
	return *fd >= 0 ? CODE_OK : CODE_UNAVAILABLE;
}

void key_disconnect(int *fd)
{
	if (*fd >= 0)
		close(*fd);
	*fd = -1;
}

enum code key_call_pause(const struct key_call *call, unsigned round, struct err *err)
{
	int64_t deadline_ms = call->deadline_ms ?: INT64_MAX, pause_ms = MIN(round + 1, PAUSE_MAX_MS);

	if (task_self() != NULL) {
		int64_t limit_ms = task_limit(INT64_MAX);

		task_limit(limit_ms);
		deadline_ms = MIN(deadline_ms, limit_ms);
	}
	if (clock_mono_ms() >= deadline_ms)
		return err_set(err, CODE_UNAVAILABLE, "the key process does not respond");
	if (task_self() == NULL)
		usleep((useconds_t)pause_ms * 1000);
	else if (task_sleep(pause_ms) != CODE_OK)
		return err_set(err, CODE_CANCELLED, "context canceled");
	return CODE_OK;
}

static void write_log(const char *line, const char *end)
{
	struct log_pair pairs[LOG_PAIRS_MAX + 1] = { 0 };
	const char *at = strchr(line, '\0') + 1;

	for (size_t n = 0; at < end && strchr(at, '\0') < end && n < LOG_PAIRS_MAX; n++) {
		pairs[n] = (struct log_pair)KV(at, strchr(at, '\0') + 1);
		at = strchr(pairs[n].text, '\0') + 1;
	}
	/* Both processes read the upstream CA's certificates, and would warn of the same mode. */
	if (pairs[1].key != NULL && strcmp(pairs[1].key, "mode") == 0 &&
	    !file_access_is_first_warning(pairs[0].text, (mode_t)strtoul(pairs[1].text, NULL, 8)))
		return;
	log_write((enum log_level)line[0], line + 1, pairs);
}

/* Appends the next packet's content to the reply. */
static enum code receive_packet(int fd, struct key_call *call, uint8_t *kind, struct err *err)
{
	uint8_t packet[1 + KEY_PACKET_MAX];

	for (unsigned round = 0;; round++) {
		ssize_t len = recv(fd, packet, sizeof packet, round > 0 ? MSG_DONTWAIT : 0);

		if (len > 0) {
			*kind = packet[0];
			buf_append(&call->reply, packet + 1, (size_t)len - 1);
			return CODE_OK;
		}
		if (len == 0 || (errno != EAGAIN && errno != EINTR))
			return err_set(err, CODE_UNAVAILABLE, "the key process has exited");
		TRY(key_call_pause(call, round, err));
	}
}

static enum code exchange(int fd, struct key_call *call, struct err *err)
{
	struct iovec parts[] = { { &call->request, sizeof call->request },
				 { (void *)call->data.data, call->data.len } };
	uint8_t kind = KEY_PACKET_PART;

	if (call->data.len > KEY_DATA_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "a request to the key process exceeds %d bytes",
			       KEY_DATA_MAX);
	if (sendmsg(fd, &(struct msghdr){ .msg_iov = parts, .msg_iovlen = 2 }, MSG_DONTWAIT | MSG_NOSIGNAL) < 0)
		return err_set(err, CODE_UNAVAILABLE, "the key process has exited");
	while (kind == KEY_PACKET_PART || kind == KEY_PACKET_LOG) {
		TRY(receive_packet(fd, call, &kind, err));
		if (kind == KEY_PACKET_LOG) { /* these come before the first part */
			write_log(buf_text(&call->reply), buf_text(&call->reply) + call->reply.len);
			call->reply.len = 0;
		}
	}
	call->was_answered = true;
	if (kind == KEY_PACKET_ERROR)
		return err_set(err, (enum code)call->reply.data[0], "%s", buf_text(&call->reply) + 1);
	return CODE_OK;
}

enum code key_exchange(int *fd, struct key_call *call, struct err *err)
{
	enum code rc;

	call->was_answered = false;
	call->reply.len = 0;
	rc = exchange(*fd, call, err);
	if (!call->was_answered)
		key_disconnect(fd);
	return rc;
}

struct span key_next_field(struct span *rest)
{
	struct span field;
	uint32_t len;

	if (rest->len < sizeof len) {
		rest->len = 0;
		return *rest;
	}
	memcpy(&len, rest->data, sizeof len);
	field = (struct span){ rest->data + sizeof len, MIN(len, rest->len - sizeof len) };
	*rest = (struct span){ field.data + field.len, rest->len - sizeof len - field.len };
	return field;
}
