/* SPDX-License-Identifier: Apache-2.0 */
/* A packet is the struct up to the last byte of `data` that is not zero. The sender may be a compromised server. */
#include "monitor/message.h"

#include "base/fd_passing.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { HEADER = offsetof(struct monitor_message, data) };

bool message_send(int socket, const struct monitor_message *message)
{
	struct iovec bytes = { (void *)message, HEADER + MESSAGE_DATA - 1 };

	while (bytes.iov_len > HEADER && message->data[bytes.iov_len - HEADER - 1] == '\0')
		bytes.iov_len--;
	return send_with_fds(socket, bytes, message->fds, message->n_fds, MSG_DONTWAIT) >= 0;
}

bool message_receive(int socket, int timeout_ms, struct monitor_message *out)
{
	size_t n_fds = MESSAGE_FDS;
	ssize_t n;

	memset(out, 0, sizeof *out);
	(void)TEMP_FAILURE_RETRY(poll(&(struct pollfd){ socket, POLLIN }, 1, timeout_ms));
	n = receive_with_fds(socket, (struct iovec){ out, HEADER + MESSAGE_DATA - 1 }, out->fds, &n_fds, MSG_DONTWAIT);
	if (n < 0) {
		errno = errno == EAGAIN ? ETIMEDOUT : EPIPE;
		return false;
	}
	out->n_fds = n_fds;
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
