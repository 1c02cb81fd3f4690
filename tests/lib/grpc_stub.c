/* SPDX-License-Identifier: Apache-2.0 */
/* Every response has headers, then its messages, then trailers. A response must fit into the socket's buffer. */
#include "lib/grpc_stub.h"

#include "base/list.h"
#include "grpc/frame.h"
#include "proto/pb.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <openssl/err.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

enum { CONNECTIONS_MAX = 8, PREFIX_LEN = 5 };

struct connection {
	struct grpc_stub *server; /* NULL: this slot is free */
	int fd;
	SSL *ssl;
	nghttp2_session *session;
	struct link streams;
};

struct stream {
	struct grpc_stub_call call; /* first */
	struct link link;
	struct connection *connection;
	int32_t id;
	struct buf path, headers, in, out;
	bool responded, finished;
	struct err status;
};

struct grpc_stub {
	int listen_fd;
	SSL_CTX *tls;
	grpc_stub_handler *handler;
	struct connection connections[CONNECTIONS_MAX];
};

/* --- responses --- */

static nghttp2_nv field(const char *name, const char *value)
{
	return (nghttp2_nv){ (uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value) };
}

static ssize_t read_response(nghttp2_session *session, int32_t id, uint8_t *out, size_t max, uint32_t *flags,
			     nghttp2_data_source *source, void *ctx __attribute__((unused)))
{
	struct stream *stream = source->ptr;
	size_t len = stream->out.len < max ? stream->out.len : max, n = 0;
	OWN_STRUCT(arena) arena = arena_new();
	nghttp2_nv trailers[3];

	if (len > 0) {
		memcpy(out, stream->out.data, len);
		buf_consume(&stream->out, len);
		return (ssize_t)len;
	}
	if (!stream->finished)
		return NGHTTP2_ERR_DEFERRED;
	for (const struct header *at = frame_status(stream->status.code, &stream->status, NULL, arena); at != NULL;
	     at = at->next)
		trailers[n++] = field(at->name, at->value);
	*flags = NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
	nghttp2_submit_trailer(session, id, trailers, n);
	return 0;
}

static void respond(struct stream *stream)
{
	const nghttp2_nv headers[] = { field(":status", "200"), field("content-type", "application/grpc") };
	const nghttp2_data_provider body = { .source.ptr = stream, .read_callback = read_response };

	if (stream->responded)
		nghttp2_session_resume_data(stream->connection->session, stream->id);
	else
		nghttp2_submit_response(stream->connection->session, stream->id, headers, 2, &body);
	stream->responded = true;
}

void grpc_stub_send_bytes(struct grpc_stub_call *call, struct span message)
{
	struct stream *stream = (struct stream *)call;
	uint32_t len = htonl((uint32_t)message.len);

	buf_put(&stream->out, 0);
	buf_append(&stream->out, &len, sizeof len);
	buf_append(&stream->out, message.data, message.len);
	respond(stream);
}

void grpc_stub_send(struct grpc_stub_call *call, const void *message)
{
	OWN_BUF bytes = { 0 };

	pb_encode(message, &bytes);
	grpc_stub_send_bytes(call, buf_span(&bytes));
}

void grpc_stub_finish(struct grpc_stub_call *call, const struct err *status)
{
	struct stream *stream = (struct stream *)call;

	if (status != NULL)
		stream->status = *status;
	stream->finished = true;
	respond(stream);
}

/* --- requests --- */

static int on_begin(nghttp2_session *session, const nghttp2_frame *frame, void *ctx)
{
	struct stream *stream = xcalloc(1, sizeof *stream);

	stream->connection = ctx;
	stream->id = frame->hd.stream_id;
	list_push(&stream->connection->streams, &stream->link);
	return nghttp2_session_set_stream_user_data(session, stream->id, stream);
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
		     size_t name_len __attribute__((unused)), const uint8_t *value, size_t value_len,
		     uint8_t flags __attribute__((unused)), void *ctx __attribute__((unused)))
{
	struct stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);

	if (strcmp((const char *)name, ":path") == 0)
		buf_append(&stream->path, value, value_len);
	buf_printf(&stream->headers, "%s: %s\n", name, value);
	return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags __attribute__((unused)), int32_t id, const uint8_t *data,
		   size_t len, void *ctx __attribute__((unused)))
{
	struct stream *stream = nghttp2_session_get_stream_user_data(session, id);

	if (stream != NULL)
		buf_append(&stream->in, data, len);
	return 0;
}

static void handle_messages(struct stream *stream)
{
	SSL *ssl = stream->connection->ssl;

	stream->call.path = buf_text(&stream->path);
	stream->call.method = strrchr(stream->call.path, '/') + 1;
	stream->call.headers = buf_text(&stream->headers);
	stream->call.client_cert = ssl != NULL ? SSL_get0_peer_certificate(ssl) : NULL;
	while (!stream->finished && stream->in.len >= PREFIX_LEN) {
		uint32_t len;

		memcpy(&len, stream->in.data + 1, sizeof len);
		len = ntohl(len);
		if (stream->in.len - PREFIX_LEN < len)
			return;
		stream->connection->server->handler(&stream->call, (struct span){ stream->in.data + PREFIX_LEN, len });
		buf_consume(&stream->in, PREFIX_LEN + len);
	}
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *ctx __attribute__((unused)))
{
	struct stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);

	if (stream == NULL || (frame->hd.type != NGHTTP2_DATA && frame->hd.type != NGHTTP2_HEADERS))
		return 0;
	handle_messages(stream);
	if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) && !stream->finished && !stream->call.stays_open)
		grpc_stub_finish(&stream->call, NULL);
	return 0;
}

static void stream_free(struct stream *stream)
{
	list_remove(&stream->link);
	buf_done(&stream->path);
	buf_done(&stream->headers);
	buf_done(&stream->in);
	buf_done(&stream->out);
	free(stream);
}

static int on_close(nghttp2_session *session, int32_t id, uint32_t error __attribute__((unused)),
		    void *ctx __attribute__((unused)))
{
	struct stream *stream = nghttp2_session_get_stream_user_data(session, id);

	if (stream != NULL)
		stream_free(stream);
	return 0;
}

/* --- connections --- */

static void connection_open(struct grpc_stub *server, int fd)
{
	struct connection *connection = server->connections;
	nghttp2_session_callbacks *callbacks;

	while (connection->server != NULL) {
		connection++;
		assert(connection < server->connections + CONNECTIONS_MAX);
	}
	*connection = (struct connection){ server, fd };
	list_init(&connection->streams);
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
	if (server->tls != NULL) {
		connection->ssl = SSL_new(server->tls);
		SSL_set_fd(connection->ssl, fd);
		SSL_set_accept_state(connection->ssl);
	}
	nghttp2_session_callbacks_new(&callbacks);
	nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin);
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
	nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
	nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
	nghttp2_session_server_new(&connection->session, callbacks, connection);
	nghttp2_session_callbacks_del(callbacks);
	nghttp2_submit_settings(connection->session, NGHTTP2_FLAG_NONE, NULL, 0);
}

static void connection_close(struct connection *connection)
{
	nghttp2_session_del(connection->session);
	LIST_FOR_SAFE (item, &connection->streams)
		stream_free(LIST_ITEM(item, struct stream, link));
	SSL_free(connection->ssl);
	ERR_clear_error();
	close(connection->fd);
	connection->server = NULL;
}

/* Returns false if the connection is closed. */
static bool connection_serve(struct connection *connection)
{
	SSL *ssl = connection->ssl;
	const uint8_t *out;
	uint8_t in[4096];
	ssize_t len;

	while ((len = ssl != NULL ? SSL_read(ssl, in, sizeof in) : read(connection->fd, in, sizeof in)) > 0)
		if (nghttp2_session_mem_recv(connection->session, in, (size_t)len) < 0)
			return false;
	if (ssl != NULL ? SSL_get_error(ssl, (int)len) != SSL_ERROR_WANT_READ : len == 0 || errno != EAGAIN)
		return false;
	if (ssl != NULL && !SSL_is_init_finished(ssl))
		return true;
	while ((len = nghttp2_session_mem_send(connection->session, &out)) > 0)
		if ((ssl != NULL ? SSL_write(ssl, out, (int)len) : write(connection->fd, out, (size_t)len)) != len)
			return false;
	return true;
}

/* --- the server --- */

static int select_h2(SSL *ssl __attribute__((unused)), const uint8_t **out, uint8_t *out_len,
		     const uint8_t *in __attribute__((unused)), unsigned in_len __attribute__((unused)),
		     void *ctx __attribute__((unused)))
{
	*out = (const uint8_t *)"h2";
	*out_len = 2;
	return SSL_TLSEXT_ERR_OK;
}

static int accept_any_client(int verified __attribute__((unused)), X509_STORE_CTX *ctx __attribute__((unused)))
{
	return 1;
}

struct grpc_stub *grpc_stub_new(int listen_fd, SSL_CTX *tls, grpc_stub_handler *handler)
{
	if (tls != NULL) {
		SSL_CTX_set_alpn_select_cb(tls, select_h2, NULL);
		SSL_CTX_set_verify(tls, SSL_VERIFY_PEER, accept_any_client);
		SSL_CTX_set_num_tickets(tls, 0);
	}
	return xmemdup(&(struct grpc_stub){ listen_fd, tls, handler }, sizeof(struct grpc_stub));
}

void grpc_stub_poll(struct grpc_stub *server, int timeout_ms)
{
	struct pollfd fds[CONNECTIONS_MAX + 1];
	int fd;

	for (size_t i = 0; i < CONNECTIONS_MAX; i++)
		fds[i] = (struct pollfd){ server->connections[i].server != NULL ? server->connections[i].fd : -1,
					  POLLIN };
	fds[CONNECTIONS_MAX] = (struct pollfd){ server->listen_fd, POLLIN };
	poll(fds, CONNECTIONS_MAX + 1, timeout_ms);
	if (fds[CONNECTIONS_MAX].revents != 0 &&
	    (fd = accept4(server->listen_fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0)
		connection_open(server, fd);
	for (size_t i = 0; i < CONNECTIONS_MAX; i++)
		if (server->connections[i].server != NULL && !connection_serve(&server->connections[i]))
			connection_close(&server->connections[i]);
}

void grpc_stub_disconnect(struct grpc_stub *server)
{
	for (size_t i = 0; i < CONNECTIONS_MAX; i++)
		if (server->connections[i].server != NULL)
			connection_close(&server->connections[i]);
}

void grpc_stub_free(struct grpc_stub *server)
{
	grpc_stub_disconnect(server);
	close(server->listen_fd);
	free(server);
}
