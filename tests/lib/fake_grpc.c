/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/fake_grpc.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/offload.h"
#include "base/task.h"
#include "lib/pki.h"
#include "net/conn.h"

#include <arpa/inet.h>
#include <nghttp2/nghttp2.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define FIELD(name, value) { (uint8_t *)(name), (uint8_t *)(value), strlen(name), strlen(value), 0 }

/* --- certificates --- */

struct authority {
	EVP_PKEY *key;
	X509 *cert;
};

static const struct authority *authority(bool foreign)
{
	static struct authority all[2];
	struct authority *ca = &all[foreign];

	if (ca->key == NULL) {
		ca->key = pki_key("P-256");
		ca->cert = pki_ca(foreign ? "/CN=foreign" : "/CN=test", ca->key, NULL, NULL);
	}
	return ca;
}

const Pb__Bundle *fake_bundle(void)
{
	static Pb__X509Certificate root = PB__X509_CERTIFICATE__INIT, *roots = &root;
	static Pb__Bundle bundle = PB__BUNDLE__INIT;
	static struct buf der;

	if (der.len == 0)
		pki_der(&der, authority(false)->cert);
	root.asn1 = (ProtobufCBinaryData){ der.len, der.data };
	bundle.trust_domain = "example.org";
	bundle.x509_authorities = &roots;
	bundle.n_x509_authorities = 1;
	return &bundle;
}

struct identity *fake_svid(const struct fake_svid *svid)
{
	const struct authority *ca = authority(svid->foreign);
	OWN(EVP_PKEY) key = pki_key("P-256");
	const struct pki_cert wanted = { .subject = "/CN=leaf",
					 .key = key,
					 .issuer = ca->cert,
					 .issuer_key = ca->key,
					 .san = svid->san != NULL ? svid->san : "URI:" FAKE_SERVER_ID,
					 .serial = svid->serial,
					 .constraints = svid->constraints,
					 .key_usage = svid->key_usage,
					 .not_before = svid->not_before,
					 .not_after = svid->not_after };
	OWN(X509) cert = pki_cert(&wanted);
	struct identity *identity;
	OWN_BUF der = { 0 };

	pki_der(&der, cert);
	if (identity_new(key, &(struct span){ der.data, der.len }, 1, &identity, NULL) != CODE_OK)
		abort();
	return identity;
}

/* --- one connection --- */

struct server {
	struct fake_grpc public;
	struct loop *loop;
	struct conn_pool *pool;
	struct identity *identity;
	struct tls_context *tls;
	uv_poll_t poll;
	int fd;
};

struct peer {
	struct fake_grpc *server;
	struct conn *conn;
	nghttp2_session *session;
	struct buf request; /* the last one; it fits into one frame */
	int32_t held;       /* the stream of FAKE_HOLDS */
};

static ssize_t echo(nghttp2_session *session, int32_t id, uint8_t *out, size_t size, uint32_t *flags,
		    nghttp2_data_source *source, void *arg)
{
	struct peer *peer = arg;
	const nghttp2_nv trailers[] = { FIELD("grpc-status", "0"), FIELD("x-server", peer->server->address) };

	(void)size, (void)source;
	if (peer->request.len > 0)
		memcpy(out, peer->request.data, peer->request.len);
	*flags = NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
	nghttp2_submit_trailer(session, id, trailers, 2);
	return (ssize_t)peer->request.len;
}

static void respond(struct peer *peer, int32_t id)
{
	const nghttp2_nv fields[] = { FIELD(":status", "200"), FIELD("grpc-status", "14"),
				      FIELD("grpc-message", "busy") };
	enum fake_mode mode = peer->server->mode;
	const nghttp2_data_provider body = { .read_callback = echo };

	if (mode == FAKE_HOLDS || mode == FAKE_RELEASES)
		peer->server->mode = FAKE_ANSWERS;
	peer->server->calls++;
	if (mode == FAKE_HOLDS)
		peer->held = id;
	if (mode == FAKE_RELEASES)
		nghttp2_submit_response(peer->session, peer->held, fields, 1, &body);
	if (mode == FAKE_ANSWERS || mode == FAKE_RELEASES)
		nghttp2_submit_response(peer->session, id, fields, 1, &body);
	if (mode == FAKE_UNAVAILABLE)
		nghttp2_submit_response(peer->session, id, fields, 3, NULL);
	if (mode == FAKE_GOES_AWAY) {
		peer->server->mode = FAKE_ANSWERS;
		nghttp2_submit_goaway(peer->session, 0, id > 1 ? id - 2 : 0, NGHTTP2_NO_ERROR, NULL, 0);
	}
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
	struct peer *peer = arg;

	(void)session;
	peer->server->resets += frame->hd.type == NGHTTP2_RST_STREAM;
	peer->server->pings += frame->hd.type == NGHTTP2_PING;
	if (frame->hd.type <= NGHTTP2_HEADERS && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
		respond(peer, frame->hd.stream_id);
	return 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_len,
		     const uint8_t *value, size_t value_len, uint8_t flags, void *arg)
{
	(void)session, (void)frame, (void)name_len, (void)value, (void)value_len, (void)flags;
	((struct peer *)arg)->server->deadlines += strcmp((const char *)name, "grpc-timeout") == 0;
	return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data, size_t len, void *arg)
{
	struct peer *peer = arg;

	(void)session, (void)flags, (void)id;
	peer->request.len = 0;
	buf_append(&peer->request, data, len);
	return 0;
}

static void on_opened(void *ctx)
{
	conn_want_write(((struct peer *)ctx)->conn);
}

static void on_bytes(void *ctx, const uint8_t *data, size_t len)
{
	struct peer *peer = ctx;

	if (peer->server->mode != FAKE_DEAD)
		nghttp2_session_mem_recv(peer->session, data, len);
	conn_want_write(peer->conn);
}

static void on_writable(void *ctx)
{
	struct peer *peer = ctx;
	const uint8_t *data;
	ssize_t n;

	while (peer->server->mode != FAKE_DEAD && (n = nghttp2_session_mem_send(peer->session, &data)) > 0)
		conn_write(peer->conn, data, (size_t)n);
}

static void on_closed(void *ctx, const struct err *why)
{
	struct peer *peer = ctx;

	(void)why;
	nghttp2_session_del(peer->session);
	buf_done(&peer->request);
	free(peer);
}

static void on_connection(uv_poll_t *poll, int status, int ready)
{
	static const struct conn_events events = { on_opened, on_bytes, on_writable, NULL, on_closed };
	struct server *server = poll->data;
	struct peer *peer = xcalloc(1, sizeof *peer);
	const struct conn_options options = { .fd = accept4(server->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC),
					      .tls = server->tls,
					      .handshake_ms = 60000,
					      .events = &events,
					      .ctx = peer,
					      .peer = &server->public };
	nghttp2_session_callbacks *callbacks;

	(void)status, (void)ready;
	peer->server = &server->public;
	peer->server->connections++;
	nghttp2_session_callbacks_new(&callbacks);
	nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
	nghttp2_session_server_new(&peer->session, callbacks, peer);
	nghttp2_session_callbacks_del(callbacks);
	nghttp2_submit_settings(peer->session, 0, NULL, 0);
	if (conn_open(server->pool, &options, &peer->conn, NULL) != CODE_OK) {
		perror("a fake gRPC server cannot accept a connection");
		abort();
	}
}

/* --- the server --- */

static struct identity *get_identity(void *ctx)
{
	return identity_ref(((struct server *)ctx)->identity);
}

static enum code note_client(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	(void)chain, (void)err;
	((struct fake_grpc *)peer)->client_serial = (int)ASN1_INTEGER_get(X509_get0_serialNumber(leaf));
	return CODE_OK;
}

struct fake_grpc *fake_grpc_start(const char *ip, struct identity *identity)
{
	struct server *server = xcalloc(1, sizeof *server);
	const struct tls_options tls = { .identity = get_identity, .ctx = server, .verify = note_client };
	struct sockaddr_in at = { .sin_family = AF_INET };
	socklen_t len = sizeof at;

	server->identity = identity != NULL ? identity : fake_svid(&(struct fake_svid){ 0 });
	server->fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (inet_pton(AF_INET, ip, &at.sin_addr) != 1 || bind(server->fd, (struct sockaddr *)&at, len) != 0 ||
	    listen(server->fd, 16) != 0 || getsockname(server->fd, (struct sockaddr *)&at, &len) != 0 ||
	    tls_context_new(&tls, &server->tls, NULL) != CODE_OK) {
		perror("cannot start a fake gRPC server");
		abort();
	}
	server->public.port = ntohs(at.sin_port);
	snprintf(server->public.address, sizeof server->public.address, "%s:%d", ip, server->public.port);
	server->loop = loop_new("fake");
	server->pool = conn_pool_new(server->loop);
	uv_poll_init(loop_uv(server->loop), &server->poll, server->fd);
	server->poll.data = server;
	uv_poll_start(&server->poll, UV_READABLE, on_connection);
	loop_start(server->loop);
	return &server->public;
}

static void stop(void *arg)
{
	struct server *server = arg;

	loop_stop(server->loop);
	loop_join(server->loop);
	conn_pool_abort(server->pool);
	loop_free(server->loop);
	conn_pool_free(server->pool);
	close(server->fd);
	tls_context_free(server->tls);
	identity_unref(server->identity);
	free(server);
}

void fake_grpc_stop(struct fake_grpc *server)
{
	offload_wait(stop, server); /* a task cannot free a loop */
}

/* --- tasks --- */

void run_in_task(void (*run)(void *arg), void *arg)
{
	struct loop *loop = loop_new_private("test");

	if (!loop_run_task(loop, run, arg))
		abort();
	loop_free(loop);
}

bool await_count(atomic_int *counter, int n)
{
	for (int64_t end_ms = clock_mono_ms() + 30000; *counter < n && clock_mono_ms() < end_ms;)
		task_sleep(2);
	return *counter >= n;
}
