/* SPDX-License-Identifier: Apache-2.0 */
/* A packet is the struct up to the last byte of `data` that is not zero. The sender may be a compromised server. */
#include "monitor/message.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { HEADER = offsetof(struct monitor_message, data) };

union descriptors {
	struct cmsghdr header;
	char bytes[CMSG_SPACE(MESSAGE_FDS * sizeof(int))];
};

bool message_send(int socket, const struct monitor_message *message)
{
	struct iovec bytes = { (void *)message, HEADER + MESSAGE_DATA - 1 };
	size_t fds_len = message->n_fds * sizeof(int);
	union descriptors space = { .bytes = { 0 } };
	const struct msghdr packet = { .msg_iov = &bytes,
				       .msg_iovlen = 1,
				       .msg_control = &space,
				       .msg_controllen = fds_len > 0 ? CMSG_SPACE(fds_len) : 0 };

	while (bytes.iov_len > HEADER && message->data[bytes.iov_len - HEADER - 1] == '\0')
		bytes.iov_len--;
	space.header = (struct cmsghdr){ CMSG_LEN(fds_len), SOL_SOCKET, SCM_RIGHTS };
	memcpy(space.bytes + CMSG_LEN(0), message->fds, fds_len);
	return sendmsg(socket, &packet, MSG_NOSIGNAL | MSG_DONTWAIT) >= 0;
}

bool message_receive(int socket, int timeout_ms, struct monitor_message *out)
{
	union descriptors space = { .bytes = { 0 } };
	struct msghdr packet = { .msg_iov = &(struct iovec){ out, HEADER + MESSAGE_DATA - 1 },
				 .msg_iovlen = 1,
				 .msg_control = &space,
				 .msg_controllen = CMSG_LEN(sizeof out->fds) };
	ssize_t n;

	memset(out, 0, sizeof *out);
	(void)TEMP_FAILURE_RETRY(poll(&(struct pollfd){ socket, POLLIN }, 1, timeout_ms));
	n = recvmsg(socket, &packet, MSG_CMSG_CLOEXEC | MSG_DONTWAIT);
	if (n < 0) {
		errno = errno == EAGAIN ? ETIMEDOUT : EPIPE;
		return false;
	}
	if (space.header.cmsg_level == SOL_SOCKET && space.header.cmsg_type == SCM_RIGHTS) {
		out->n_fds = (space.header.cmsg_len - CMSG_LEN(0)) / sizeof(int);
		memcpy(out->fds, space.bytes + CMSG_LEN(0), out->n_fds * sizeof(int));
	}
	if (n >= HEADER)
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
