/* SPDX-License-Identifier: Apache-2.0 */
/* A message is a header, which carries the descriptors, and then texts that each end with NUL. The sender may be a
 * compromised server. */
#include "monitor/message.h"

#include "base/buf.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { TEXTS_MAX = 4 << 20 };

struct header {
	int type, numbers[2];
	uint32_t len;
};

union descriptors {
	struct cmsghdr header;
	char bytes[CMSG_SPACE(MESSAGE_FDS * sizeof(int))];
};

bool message_send(int channel, const struct monitor_message *message)
{
	struct header header = { message->type, { message->numbers[0], message->numbers[1] } };
	size_t fds_len = message->n_fds * sizeof(int);
	union descriptors space = { .bytes = { 0 } };
	OWN_BUF bytes = { 0 };

	buf_append(&bytes, &header, sizeof header);
	for (size_t i = 0; i < message->texts.n; i++)
		buf_append(&bytes, message->texts.items[i], strlen(message->texts.items[i]) + 1);
	header.len = (uint32_t)(bytes.len - sizeof header);
	memcpy(bytes.data, &header, sizeof header);
	space.header = (struct cmsghdr){ CMSG_LEN(fds_len), SOL_SOCKET, SCM_RIGHTS };
	memcpy(space.bytes + CMSG_LEN(0), message->fds, fds_len);
	for (size_t done = 0; done < bytes.len;) {
		const struct msghdr part = { .msg_iov = &(struct iovec){ bytes.data + done, bytes.len - done },
					     .msg_iovlen = 1,
					     .msg_control = &space,
					     .msg_controllen = done == 0 && fds_len > 0 ? CMSG_SPACE(fds_len) : 0 };
		ssize_t n = TEMP_FAILURE_RETRY(sendmsg(channel, &part, MSG_NOSIGNAL));

		if (n < 0)
			return false;
		done += (size_t)n;
	}
	return true;
}

static bool receive_texts(int channel, size_t len, struct arena *arena, struct strings *out)
{
	char *bytes = arena_zalloc(arena, len + 1);

	for (size_t done = 0; done < len;) {
		ssize_t n = TEMP_FAILURE_RETRY(recv(channel, bytes + done, len - done, 0));

		if (n <= 0)
			return false;
		done += (size_t)n;
	}
	for (size_t i = 0; i < len; i++)
		out->n += bytes[i] == '\0';
	out->items = arena_zalloc(arena, (out->n + 1) * sizeof *out->items);
	for (size_t i = 0; i < out->n; i++, bytes += strlen(bytes) + 1)
		out->items[i] = bytes;
	return true;
}

bool message_receive(int channel, struct arena *arena, struct monitor_message *out)
{
	struct header header = { 0 };
	union descriptors space = { .bytes = { 0 } };
	struct msghdr part = { .msg_iov = &(struct iovec){ &header, sizeof header },
			       .msg_iovlen = 1,
			       .msg_control = &space,
			       .msg_controllen = CMSG_LEN(sizeof out->fds) };
	ssize_t n = TEMP_FAILURE_RETRY(recvmsg(channel, &part, MSG_CMSG_CLOEXEC));

	*out = (struct monitor_message){ header.type, { header.numbers[0], header.numbers[1] } };
	if (n < 0)
		return false;
	if (space.header.cmsg_level == SOL_SOCKET && space.header.cmsg_type == SCM_RIGHTS) {
		out->n_fds = (space.header.cmsg_len - CMSG_LEN(0)) / sizeof(int);
		memcpy(out->fds, space.bytes + CMSG_LEN(0), out->n_fds * sizeof(int));
	}
	if (n == sizeof header && header.len <= TEXTS_MAX && receive_texts(channel, header.len, arena, &out->texts))
		return true;
	message_close(out);
	errno = EPIPE;
	return false;
}

void message_close(struct monitor_message *message)
{
	while (message->n_fds > 0)
		close(message->fds[--message->n_fds]);
}

int message_connect(int control)
{
	int ends[2];

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
		return -1;
	if (!message_send(control, &(struct monitor_message){ .fds = { ends[1] }, .n_fds = 1 })) {
		close(ends[0]);
		ends[0] = -1;
	}
	close(ends[1]);
	return ends[0];
}

int message_accept(int control)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct monitor_message message;

	while (message_receive(control, arena, &message)) {
		if (message.n_fds == 1)
			return message.fds[0];
		message_close(&message);
	}
	return -1;
}
