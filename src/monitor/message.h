/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MONITOR_MESSAGE_H
#define MONITOR_MESSAGE_H

#include "config/config.h"

/* Requests of the server to the monitor and to the file process, and their replies. Each of the two processes has a
 * control socket, on which it receives only channels. A channel is a stream socket that carries one call at a time. */

enum { MESSAGE_FDS = 8 };

enum monitor_request {
	MONITOR_CONFIGURE,      /* the shared settings -> the gap, the file process, and any new ruleset */
	MONITOR_KEY_PROCESS,    /* -> its socket */
	MONITOR_RELOAD,         /* the shared settings, and the file if root has passed it */
	MONITOR_RUN_PROGRAM,    /* its description and its pipes -> a process ID, as for the next two */
	MONITOR_CHECK_SETTINGS, /* see cmd/run/handover.c */
	MONITOR_RESOLVE,        /* a host, a port, and a pipe for the addresses */
	FILES_OPEN,             /* this and the next two: struct file_call */
	FILES_REMOVE,
	FILES_RENAME,
	FILES_PROGRAM,
};

struct monitor_message {
	int type; /* in a reply: 0, or an error */
	int numbers[2];
	struct strings texts; /* after message_receive, NULL follows the last text */
	int fds[MESSAGE_FDS];
	size_t n_fds;
};
#define MESSAGE_TEXTS(...)                                                                                             \
	((struct strings){ (const char *[]){ __VA_ARGS__ }, sizeof((const char *[]){ __VA_ARGS__ }) / sizeof(char *) })

/* All of these block, and leave errno after a failure. The receiver gets only the descriptors that fit its limit. */
bool message_send(int channel, const struct monitor_message *message);
bool message_receive(int channel, struct arena *arena, struct monitor_message *out);
void message_close(struct monitor_message *message); /* its descriptors */
int message_connect(int control);                    /* returns a new channel, or -1 */
int message_accept(int control);                     /* returns -1 when the server has closed `control` */

#endif
