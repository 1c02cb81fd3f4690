/* SPDX-License-Identifier: Apache-2.0 */
/* The key process: its memory, and a thread for each connection. */
#include "keys/service.h"

#include "base/log_queue.h"
#include "base/loop.h"
#include "base/memory.h"
#include "monitor/message.h"

#include <inttypes.h>
#include <malloc.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/sysinfo.h>
#include <unistd.h>

enum { HEAP_SPARE = 1 << 20, STACK_LOCKED = 48 << 10 };

static const struct config *configuration;
static _Thread_local int connection = -1;

/* --- keys stay out of swap --- */

/* mlockall would count all libraries against RLIMIT_MEMLOCK, and would make allocations fail above that limit. So this
 * process has one heap that never shrinks, and locks only that heap and the used part of each stack. */
static void use_one_heap(void)
{
	mallopt(M_ARENA_MAX, 1);
	mallopt(M_MMAP_MAX, 0);
	mallopt(M_TOP_PAD, HEAP_SPARE);
	mallopt(M_TRIM_THRESHOLD, -1);
}

static void lock_below(const char *end, size_t len)
{
	static atomic_bool has_warned;
	struct sysinfo machine;

	if (mlock2(end - len, len, MLOCK_ONFAULT) == 0 || (sysinfo(&machine) == 0 && machine.totalswap == 0))
		return;
	if (!atomic_exchange(&has_warned, true))
		log_warn("Cannot lock the memory of the key process, so private keys may be written to swap",
			 KV("remedy", "raise the limit for locked memory to 8 MiB with LimitMEMLOCK= or ulimit -l"));
}

static void lock_heap(void)
{
#if __GLIBC_PREREQ(2, 33)
	size_t len = mallinfo2().arena;
#else
	size_t len = (size_t)mallinfo().arena;
#endif
	lock_below(sbrk(0), len);
}

/* --- replies --- */

static void send_packet(enum key_packet kind, const void *data, size_t len)
{
	uint8_t first = kind;
	struct iovec parts[] = { { &first, 1 }, { (void *)data, len } };
	const struct msghdr message = { .msg_iov = parts, .msg_iovlen = 2 };

	/* After a failure, the next read finds the connection closed. */
	(void)TEMP_FAILURE_RETRY(sendmsg(connection, &message, MSG_NOSIGNAL));
}

/* The server writes the line, because it owns the log's file, rotation and audit chain. */
static void forward_log(enum log_level level, const char *msg, const struct log_pair *pairs)
{
	OWN_BUF line = { 0 };

	buf_printf(&line, "%c%s%c", level, msg, '\0');
	for (; pairs->kind != LOG_KIND_END; pairs++)
		if (pairs->text != NULL)
			buf_printf(&line, "%s%c%s%c", pairs->key, '\0', pairs->text, '\0');
		else if (pairs->kind == LOG_KIND_NUMBER)
			buf_printf(&line, "%s%c%" PRId64 "%c", pairs->key, '\0', pairs->number, '\0');
	send_packet(KEY_PACKET_LOG, line.data, line.len);
}

static enum code perform(struct key_session *session, const struct key_request *request, struct span data,
			 struct buf *reply, struct err *err)
{
	static pthread_mutex_t files = PTHREAD_MUTEX_INITIALIZER;
	enum code rc = CODE_CANCELLED;

	if (!key_request_is_exclusive(request))
		return key_request_handle(session, request, data, reply, err);
	pthread_mutex_lock(&files);
	lock_heap();
	/* An abandoned request must not overtake its retry, because it would replace the key that the retry stored. */
	if (poll(&(struct pollfd){ connection, POLLRDHUP }, 1, 0) <= 0)
		rc = key_request_handle(session, request, data, reply, err);
	lock_heap();
	pthread_mutex_unlock(&files);
	return rc;
}

static void answer(struct key_session *session, const struct key_request *request, struct span data)
{
	OWN_BUF reply = { 0 };
	struct err err = { 0 };
	size_t sent = 0;
	enum code rc = perform(session, request, data, &reply, &err);

	if (rc != CODE_OK) {
		reply.len = 0;
		buf_printf(&reply, "%c%s", rc, err.text);
	}
	for (; reply.len - sent > KEY_PACKET_MAX; sent += KEY_PACKET_MAX)
		send_packet(KEY_PACKET_PART, reply.data + sent, KEY_PACKET_MAX);
	send_packet(rc == CODE_OK ? KEY_PACKET_LAST : KEY_PACKET_ERROR, buf_text(&reply) + sent, reply.len - sent);
}

static void *serve_connection(void *fd)
{
	struct key_session session = { configuration };
	struct {
		struct key_request request;
		uint8_t data[KEY_DATA_MAX];
	} *packet = xmalloc(sizeof *packet);

	connection = *(int *)fd;
	free(fd);
	lock_below(__builtin_frame_address(0), STACK_LOCKED);
	for (;;) {
		ssize_t len = TEMP_FAILURE_RETRY(recv(connection, packet, sizeof *packet, MSG_TRUNC));

		if (len < (ssize_t)sizeof packet->request || len > (ssize_t)sizeof *packet)
			break;
		answer(&session, &packet->request, (struct span){ packet->data, (size_t)len - sizeof packet->request });
	}
	key_session_done(&session);
	free(packet);
	close(connection);
	return NULL;
}

void key_service_main(const struct config *config, int control)
{
	struct monitor_message message;

	configuration = config;
	memory_protect_secrets(false);
	use_one_heap();
	log_divert(forward_log);
	while (message_receive(control, -1, &message)) {
		pthread_t thread;

		if (message.n_fds != 1)
			message_close(&message);
		else if (thread_start(&thread, serve_connection, xmemdup(message.fds, sizeof *message.fds), true))
			pthread_detach(thread);
	}
	_exit(0);
}
