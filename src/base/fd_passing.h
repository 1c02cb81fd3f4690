/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_FD_PASSING_H
#define BASE_FD_PASSING_H

#include <sys/uio.h>

/* Bytes with file descriptors on a UNIX socket. The flags and results are those of sendmsg and recvmsg. */
enum { PASSED_FDS_MAX = 9 };

ssize_t send_with_fds(int socket, struct iovec bytes, const int *fds, size_t n_fds, int flags);
/* *n_fds: the capacity of `fds`, and afterwards the number received. The kernel closes descriptors that do not fit. */
ssize_t receive_with_fds(int socket, struct iovec bytes, int *fds, size_t *n_fds, int flags);

#endif
