/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FUZZ_PORT_H
#define TESTS_FUZZ_PORT_H

/* A client for a real listener that runs on its own threads. The TCP port becomes the UNIX socket "port" in test_dir(),
 * and TLS passes all bytes unchanged: a handshake would take most of the time, and fuzz_handshake.c covers it. */

#include "base/log.h"
#include "fuzz/input.h"
#include "net/dialing.h"
#include "net/listener.h"
#include "net/tls.h"

#include <errno.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <sys/un.h>

/* Declares the replacement of a function, with the type of the original. See the Makefile. */
#define REPLACE(name) __typeof__(name) __wrap_##name

static inline struct sockaddr_un port_address(const char *name)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };

	snprintf(address.sun_path, sizeof address.sun_path, "%s/%s", test_dir(), name);
	return address;
}

static inline int port_connect(const char *name)
{
	struct sockaddr_un address = port_address(name);
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

	if (connect(fd, (struct sockaddr *)&address, sizeof address) != 0)
		abort();
	return fd;
}

/* Returns false if the listener has closed the connection. libFuzzer's timer interrupts system calls. */
static inline bool port_receive(int fd, struct buf *out)
{
	ssize_t got;

	buf_reserve(out, 4096);
	got = TEMP_FAILURE_RETRY(read(fd, out->data + out->len, 4096));
	out->len += got > 0 ? (size_t)got : 0;
	return got > 0;
}

/* Waits until the listener has read everything and has closed the connection. */
static inline void port_close(int fd, struct buf *out)
{
	shutdown(fd, SHUT_WR);
	while (port_receive(fd, out))
		;
	close(fd);
}

static inline void port_exchange(const char *name, struct span bytes, struct buf *out)
{
	int fd = port_connect(name);

	send(fd, bytes.data, bytes.len, MSG_NOSIGNAL);
	port_close(fd, out);
}

/* Log lines contain input, so they are always formatted. FUZZ_LOG names a file for them. */
static inline void port_open_log(void)
{
	if (log_open(&(struct log_options){ .level = LOG_DEBUG, .file = getenv("FUZZ_LOG") ?: "/dev/null" }, NULL) !=
	    CODE_OK)
		abort();
}

REPLACE(listener_tcp);
enum code __wrap_listener_tcp(struct loop *loop, const char *address, int port, struct listener **out, struct err *err)
{
	struct sockaddr_un instead = port_address("port");

	(void)address, (void)port;
	return listener_unix(loop, instead.sun_path, out, err);
}

#define PORT_OWN_ADDRESS "self.invalid:1"

/* Never connects. A node dials its own address to look for a clone, and no input may make it dial another. */
REPLACE(dialing_start);
struct dialing *__wrap_dialing_start(struct loop *loop, const char *address, int64_t timeout_ms, dialing_fn *done,
				     void *ctx)
{
	(void)loop, (void)timeout_ms, (void)done, (void)ctx;
	assert(strcmp(address, PORT_OWN_ADDRESS) == 0);
	return NULL;
}

/* --- TLS --- */

static atomic_bool port_alpn_agreed = true;
static atomic_size_t port_record_max; /* as `longest` of an input_stream */

struct tls {
	struct input_stream input;
	struct buf *wire;
};

REPLACE(tls_new);
enum code __wrap_tls_new(struct tls_context *context, void *peer, struct buf *wire, struct tls **out, struct err *err)
{
	(void)context, (void)peer, (void)err;
	*out = xmemdup(&(struct tls){ .wire = wire }, sizeof **out);
	return CODE_OK;
}

REPLACE(tls_session_free);
void __wrap_tls_session_free(struct tls *tls)
{
	free(tls);
}

REPLACE(tls_input);
void __wrap_tls_input(struct tls *tls, const void *data, size_t len)
{
	tls->input = input_stream((struct span){ data, len }, port_record_max);
}

REPLACE(tls_handshake);
enum tls_result __wrap_tls_handshake(struct tls *tls, struct err *err)
{
	(void)err;
	return tls->input.rest.len > 0 ? TLS_OK : TLS_WANT;
}

REPLACE(tls_read);
enum tls_result __wrap_tls_read(struct tls *tls, void *out, size_t cap, size_t *n, struct err *err)
{
	input_stream_read(&tls->input, out, cap, n, err);
	return *n > 0 ? TLS_OK : TLS_WANT;
}

REPLACE(tls_write);
enum code __wrap_tls_write(struct tls *tls, const void *data, size_t len, struct err *err)
{
	(void)err;
	buf_append(tls->wire, data, len);
	return CODE_OK;
}

REPLACE(tls_goodbye);
void __wrap_tls_goodbye(struct tls *tls)
{
	(void)tls;
}

REPLACE(tls_alpn_agreed);
bool __wrap_tls_alpn_agreed(const struct tls *tls)
{
	(void)tls;
	return port_alpn_agreed;
}

#endif
