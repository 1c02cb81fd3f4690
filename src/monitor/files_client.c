/* SPDX-License-Identifier: Apache-2.0 */
/* The server's side of the file process. A few channels stay open, because clients may hold all other descriptors. */
#include "monitor/inside.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { CHANNELS = 3 };

static int control;
static atomic_int idle[CHANNELS]; /* 0: in use */

void files_connect(int fd)
{
	control = fd;
	for (size_t i = 0; i < CHANNELS; i++)
		idle[i] = message_connect(control);
}

/* Returns 0 or an errno. */
static int call_files(const struct monitor_message *request, struct arena *arena, struct monitor_message *reply)
{
	int channel = 0, why;
	size_t slot = 0;

	while (slot < CHANNELS && (channel = atomic_exchange(&idle[slot], 0)) <= 0)
		slot++;
	if (slot == CHANNELS && (channel = message_connect(control)) < 0)
		return errno;
	if (message_send(channel, request) && message_receive(channel, arena, reply) &&
	    message_receive(channel, arena, &(struct monitor_message){ 0 }))
		why = reply->type;
	else
		why = errno;
	if (slot < CHANNELS)
		idle[slot] = channel;
	else
		close(channel);
	return why;
}

int monitor_retry(int result, const struct file_call *call)
{
	struct monitor_message request = { call->type, { call->flags, call->mode }, .fds = { call->directory } };
	struct monitor_message reply = { 0 };
	struct arena *arena;
	char *own;
	int why;

	if (result >= 0 || control == 0 || (errno != EACCES && errno != EXDEV))
		return result;
	arena = arena_new();
	own = strstr(call->path, "/proc/self/") == call->path ? realpath(call->path, NULL) : NULL;
	request.texts = MESSAGE_TEXTS(own ?: call->path, call->to);
	request.n_fds = call->directory != AT_FDCWD;
	why = call_files(&request, arena, &reply);
	free(own);
	arena_free(arena);
	errno = why == 0 && call->type == FILES_OPEN && reply.n_fds == 0 ? EMFILE : why;
	return errno != 0 ? -1 : reply.fds[0];
}

char *monitor_program_of(pid_t pid)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct monitor_message reply = { 0 };
	const char *path = NULL;

	if (control == 0)
		path = files_program_of(pid, arena);
	else if (call_files(&(struct monitor_message){ FILES_PROGRAM, { pid } }, arena, &reply) == 0 &&
		 reply.texts.n > 0)
		path = reply.texts.items[0];
	return path != NULL ? xstrdup(path) : NULL;
}
