/* SPDX-License-Identifier: Apache-2.0 */
/* The callbacks of the connection only fill a buffer and wake the task. */
#include "net/task_conn.h"

#include "base/clock.h"
#include "base/condition.h"
#include "base/turns.h"
#include "net/dialing.h"
#include "net/roots.h"

#include <openssl/x509v3.h>

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

enum { CONCURRENT_MAX = 16 };

struct task_conn {
	struct task_conn_options options;
	int fd;            /* `conn` owns a duplicate, because a TLS connection may replace the plain one */
	struct conn *conn; /* NULL after it has ended; `error` then has the reason */
	struct task_conn_tls tls;
	struct tls_context *context;
	bool is_secure;
	struct buf in, out;
	size_t consumed, received; /* bytes of `in`; bytes in total */
	struct condition changed;
	struct err error;
};

static void on_opened(void *ctx)
{
	struct task_conn *c = ctx;

	c->is_secure = true;
	condition_wake(&c->changed);
}

static void on_data(void *ctx, const uint8_t *data, size_t len)
{
	struct task_conn *c = ctx;

	c->received += len;
	if (c->received <= c->options.max) {
		buf_append(&c->in, data, len);
	} else {
		err_set(&c->error, CODE_UNAVAILABLE, "response exceeds %zu bytes", c->options.max);
		conn_close(TAKE(c->conn), false);
	}
	condition_wake(&c->changed);
}

static void on_writable(void *ctx)
{
	struct task_conn *c = ctx;

	conn_write(c->conn, c->out.data, c->out.len);
	c->out.len = 0;
}

static void on_closed(void *ctx, const struct err *why)
{
	struct task_conn *c = ctx;

	c->conn = NULL;
	c->error = *why;
	condition_wake(&c->changed);
}

static enum code wait_for_event(struct task_conn *c, struct err *err)
{
	int64_t deadline_ms = c->options.deadline_ms;
	enum code rc =
		clock_mono_ms() < deadline_ms ? condition_wait(&c->changed, deadline_ms) : CODE_DEADLINE_EXCEEDED;

	if (rc == CODE_OK)
		return rc;
	return err_set(err, rc, rc == CODE_CANCELLED ? "context canceled" : "timed out waiting for a response");
}

static enum code closed_error(const struct task_conn *c, struct err *err)
{
	return err_set(err, CODE_UNAVAILABLE, "%s", c->error.code == CODE_OK ? "unexpected EOF" : c->error.text);
}

/* --- connecting --- */

static int64_t time_left_ms(const struct task_conn *c)
{
	int64_t left_ms = c->options.deadline_ms - clock_mono_ms();

	return left_ms > 0 ? left_ms : 1;
}

static enum code dial(struct task_conn *c, struct err *err)
{
	const char *path = c->options.unix_path;
	int number;

	if (path == NULL)
		return dialing_connect(c->options.address, time_left_ms(c), &c->fd, err);
	number = dialing_connect_unix(path, time_left_ms(c), &c->fd);
	return number == 0 ? CODE_OK : err_errno(err, CODE_UNAVAILABLE, number, "dial unix", path);
}

static enum code attach(struct task_conn *c, const char *server_name, struct err *err)
{
	static const struct conn_events events = { on_opened, on_data, on_writable, .closed = on_closed };
	struct conn_options options = { .events = &events, .ctx = c, .peer = c, .any_protocol = true };

	options.tls = c->context;
	options.server_name = server_name;
	options.handshake_ms = time_left_ms(c);
	options.fd = fcntl(c->fd, F_DUPFD_CLOEXEC, 0);
	if (options.fd < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "dup", NULL);
	return conn_open(c->options.pool, &options, &c->conn, err);
}

struct turns *task_conn_semaphore(struct arena *arena)
{
	struct turns *semaphore = arena_zalloc(arena, sizeof *semaphore);

	turns_init(semaphore, CONCURRENT_MAX);
	return semaphore;
}

enum code task_conn_open(const struct task_conn_options *options, struct task_conn **out, struct err *err)
{
	OWN_STRUCT(task_conn) c = NULL;

	if (options->semaphore != NULL && turns_take(options->semaphore, options->deadline_ms) != CODE_OK)
		return err_set(err, CODE_DEADLINE_EXCEEDED, "timed out waiting for earlier requests to finish");
	c = xcalloc(1, sizeof *c);
	c->options = *options;
	c->fd = -1;
	condition_init(&c->changed);
	TRY(dial(c, err));
	TRY(attach(c, NULL, err));
	*out = TAKE(c);
	return CODE_OK;
}

void task_conn_close(struct task_conn *c)
{
	if (c == NULL)
		return;
	if (c->options.semaphore != NULL)
		turns_give_after_request(c->options.semaphore);
	if (c->conn != NULL)
		conn_close(c->conn, false);
	if (c->fd >= 0)
		close(c->fd);
	tls_context_free(c->context); /* a session that lingers after its alert does not use the context again */
	buf_done(&c->in);
	buf_done(&c->out);
	free(c);
}

/* --- TLS --- */

static enum code verify(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	const struct task_conn_tls *tls = &((struct task_conn *)peer)->tls;

	TRY(roots_verify(tls->roots, leaf, chain, err));
	return tls->name == NULL ? CODE_OK : roots_verify_host(leaf, tls->name, err);
}

static struct identity *client_identity(void *ctx)
{
	return ctx == NULL ? NULL : identity_ref(ctx);
}

enum code task_conn_start_tls(struct task_conn *c, const struct task_conn_tls *tls, struct err *err)
{
	struct tls_options options = { .client = true, .alpn = TLS_ALPN_HTTP11, .identity = client_identity };

	if (c->conn == NULL)
		return closed_error(c, err);
	conn_close(TAKE(c->conn), false);
	c->in.len = c->consumed = 0;
	c->tls = *tls;
	options.ctx = tls->identity;
	options.verify = tls->roots != NULL ? verify : NULL;
	TRY(tls_context_new(&options, &c->context, err));
	TRY(attach(c, tls->name != NULL ? tls->name : "", err));
	while (c->conn != NULL && !c->is_secure)
		TRY(wait_for_event(c, err));
	return c->is_secure ? CODE_OK : closed_error(c, err);
}

/* --- data --- */

void task_conn_send(struct task_conn *c, struct span bytes)
{
	buf_append(&c->out, bytes.data, bytes.len);
	if (c->conn != NULL)
		conn_want_write(c->conn);
}

static enum code read_some(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct task_conn *c = ctx;

	if (c->consumed == c->in.len)
		c->in.len = c->consumed = 0;
	while (c->in.len == 0 && c->conn != NULL)
		TRY(wait_for_event(c, err));
	*got = c->in.len - c->consumed < room ? c->in.len - c->consumed : room;
	if (*got == 0)
		return c->error.code == CODE_OK ? CODE_OK : closed_error(c, err);
	memcpy(out, c->in.data + c->consumed, *got);
	c->consumed += *got;
	return CODE_OK;
}

struct io_reader task_conn_reader(struct task_conn *c)
{
	return (struct io_reader){ read_some, c };
}
