/* SPDX-License-Identifier: Apache-2.0 */
#include "base/fd_passing.h"

#include <assert.h>
#include <string.h>
#include <sys/socket.h>

union descriptors {
	struct cmsghdr header;
	char bytes[CMSG_SPACE(PASSED_FDS_MAX * sizeof(int))];
};

ssize_t send_with_fds(int socket, struct iovec bytes, const int *fds, size_t n_fds, int flags)
{
	size_t len = n_fds * sizeof(int);
	union descriptors space = { .bytes = { 0 } };
	struct msghdr packet = { .msg_iov = &bytes, .msg_iovlen = 1, .msg_control = &space };

	assert(n_fds <= PASSED_FDS_MAX);
	packet.msg_controllen = len > 0 ? CMSG_SPACE(len) : 0;
	space.header = (struct cmsghdr){ CMSG_LEN(len), SOL_SOCKET, SCM_RIGHTS };
	memcpy(space.bytes + CMSG_LEN(0), fds, len);
	return sendmsg(socket, &packet, flags | MSG_NOSIGNAL);
}

ssize_t receive_with_fds(int socket, struct iovec bytes, int *fds, size_t *n_fds, int flags)
{
	union descriptors space = { .bytes = { 0 } };
	struct msghdr packet = { .msg_iov = &bytes, .msg_iovlen = 1, .msg_control = &space };
	ssize_t n;

	assert(*n_fds <= PASSED_FDS_MAX);
	packet.msg_controllen = CMSG_LEN(*n_fds * sizeof(int)); /* the padding of CMSG_SPACE could hold one more */
	n = recvmsg(socket, &packet, flags | MSG_CMSG_CLOEXEC);
	*n_fds = 0;
	if (n >= 0 && space.header.cmsg_level == SOL_SOCKET && space.header.cmsg_type == SCM_RIGHTS)
		*n_fds = (space.header.cmsg_len - CMSG_LEN(0)) / sizeof(int);
	memcpy(fds, space.bytes + CMSG_LEN(0), *n_fds * sizeof(int));
	return n;
}
