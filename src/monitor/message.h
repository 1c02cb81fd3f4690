/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MONITOR_MESSAGE_H
#define MONITOR_MESSAGE_H

#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>

/* A message between the processes of a server is one packet on a SOCK_SEQPACKET socket.
 *
 * The first descriptor of a request to the monitor is its channel, on which the reply arrives. If the request starts a
 * process, the channel then reports each change of that process, and closing the channel kills it. */

enum monitor_request {
	MONITOR_NOTIFY,         /* bits for monitor_notify_lines, and a status text; has no channel */
	MONITOR_KEY_PROCESS,    /* -> whether it is confined; the channel becomes its control socket */
	MONITOR_RUN_PROGRAM,    /* the digest of a configured command, and its pipes -> its process ID */
	MONITOR_CHECK_SETTINGS, /* the number of a handover file, and a file for the output */
	MONITOR_READ_CONFIG,    /* under systemd, the file to compare with the delivered one -> a sealed copy */
	MONITOR_KEEP_CONFIG,    /* makes that copy the configuration of later checks and restarts */
	MONITOR_OPEN_LOG,       /* whether to move the log file aside instead -> an errno, and the open file */
	MONITOR_BACKUP_FILE,    /* see backup/delegate.c */
	MONITOR_CALLER_PROGRAM, /* a client's socket -> the path of the client's program */
	MONITOR_REQUESTS,
};

enum { MESSAGE_FDS = 9, MESSAGE_DATA = 2048 };
enum { MESSAGE_WAIT_STATUS = -1 }; /* a type: `number` is the process's status from waitpid */

struct monitor_message {
	int type; /* in a reply: an enum code, whose text is `data` */
	int number;
	char data[MESSAGE_DATA]; /* always ends with NUL */
	int fds[MESSAGE_FDS];
	size_t n_fds;
};

/* These leave errno after a failure. The receiver gets only the descriptors that fit its limit. */
bool message_send(int socket, const struct monitor_message *message);          /* never waits */
bool message_receive(int socket, int timeout_ms, struct monitor_message *out); /* -1: no timeout; EPIPE: closed */
void message_close(struct monitor_message *message);                           /* its descriptors */

#endif
