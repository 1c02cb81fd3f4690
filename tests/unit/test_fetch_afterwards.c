/* SPDX-License-Identifier: Apache-2.0 */
/* Web servers that misbehave after a complete response. libcurl still reads from such a connection: a kept one at its
 * next use, and since 8.9 any other while it closes in the background. Other connections must not suffer, and under
 * ASan nothing may touch the first request. `tests/unit/run -shipped` uses the libcurl of the archives. */
#include "base/task.h"
#include "ca/der.h"
#include "lib/pki.h"
#include "lib/test.h"
#include "net/fetch.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

OWNABLE(SSL_CTX, SSL_CTX_free)

#define RESPONSE "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
#define SETTINGS "\0\0\0\4\0\0\0\0\0"
#define RESPONSE_H2                                                                                                    \
	SETTINGS "\0\0\1\1\4\0\0\0\1\x88"                                                                              \
		 "\0\0\2\0\1\0\0\0\1ok"
#define SEND(ssl, text) SSL_write(ssl, text, sizeof text - 1)

enum { NEXT_REQUESTS = 3 };

struct scene {
	void (*with_response)(SSL *ssl); /* arrives in the same packet; may be NULL */
	void (*later)(SSL *ssl);         /* after the first request has been freed */
	bool is_h2, keep;
	SSL_CTX *context;
	int listener, n_verified;
	sem_t first_is_freed, has_misbehaved;
	struct fetcher *fetcher;
	char url[64];
	int n_answered;
};

/* --- misbehavior --- */

static void stay_silent(SSL *ssl __attribute__((unused)))
{
}

static void reset(SSL *ssl)
{
	connect(SSL_get_fd(ssl), &(struct sockaddr){ .sa_family = AF_UNSPEC }, sizeof(struct sockaddr));
}

static void send_bad_record(SSL *ssl)
{
	send(SSL_get_fd(ssl), "\x17\3\3\0\x20 thirty-two bytes without a tag", 5 + 32, MSG_NOSIGNAL);
}

static void send_half_a_record(SSL *ssl)
{
	send(SSL_get_fd(ssl), "\x17\3\3\x10\0half", 9, MSG_NOSIGNAL);
}

static void respond_again(SSL *ssl)
{
	for (int i = 0; i < 100; i++)
		SEND(ssl, "HTTP/1.1 500 No\r\nContent-Length: 2\r\n\r\nno");
}

/* Data on the closed stream, a promise, a ping and a GOAWAY with an error. */
static void send_stray_frames(SSL *ssl)
{
	SEND(ssl, "\0\0\2\0\0\0\0\0\1no");
	SEND(ssl, "\0\0\5\5\4\0\0\0\1\0\0\0\2\x82");
	SEND(ssl, "\0\0\x08\6\0\0\0\0\0pingping");
	SEND(ssl, "\0\0\x08\7\0\0\0\0\0\0\0\0\1\0\0\0\2");
}

static void ask_for_handshake(SSL *ssl)
{
	if (SSL_version(ssl) == TLS1_2_VERSION) {
		SSL_renegotiate(ssl);
	} else {
		SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_POST_HANDSHAKE, NULL);
		SSL_verify_client_post_handshake(ssl);
		SSL_do_handshake(ssl);
		SSL_key_update(ssl, SSL_KEY_UPDATE_REQUESTED);
		SSL_do_handshake(ssl);
		SSL_new_session_ticket(ssl);
	}
	SSL_do_handshake(ssl);
}

/* Answers the ClientHello, if the client has sent one. */
static void continue_handshake(SSL *ssl)
{
	char byte;

	shutdown(SSL_get_fd(ssl), SHUT_RD); /* so that the call does not block */
	SSL_read(ssl, &byte, 1);
}

/* --- the server --- */

static int choose_protocol(SSL *ssl __attribute__((unused)), const unsigned char **out, unsigned char *len,
			   const unsigned char *offered, unsigned offered_len, void *scene)
{
	*len = 2;
	*out = memmem(offered, offered_len, "h2", 2);
	return ((struct scene *)scene)->is_h2 && *out != NULL ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK;
}

static SSL_CTX *server_context(struct scene *scene, int version)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(X509) cert = pki_cert(&(struct pki_cert){ .subject = "/CN=web", .key = key });
	SSL_CTX *context = SSL_CTX_new(TLS_server_method());

	SSL_CTX_set_max_proto_version(context, version);
	SSL_CTX_set_options(context, SSL_OP_NO_SESSION_RESUMPTION_ON_RENEGOTIATION);
	SSL_CTX_set_alpn_select_cb(context, choose_protocol, scene);
	CHECK(SSL_CTX_use_certificate(context, cert) == 1 && SSL_CTX_use_PrivateKey(context, key) == 1);
	return context;
}

static void set_cork(SSL *ssl, int is_on)
{
	setsockopt(SSL_get_fd(ssl), IPPROTO_TCP, TCP_CORK, &is_on, sizeof is_on);
}

/* Both versions of the request contain the last header's value, because its characters have long Huffman codes. */
static SSL *accept_request(struct scene *scene)
{
	int fd = accept(scene->listener, NULL, NULL), n;
	char request[4096];
	SSL *ssl;

	if (fd < 0) /* the client has finished */
		return NULL;
	ssl = SSL_new(scene->context);
	SSL_set_fd(ssl, fd);
	SSL_accept(ssl);
	while ((n = SSL_read(ssl, request, sizeof request)) > 0 && memmem(request, (size_t)n, "{}{}", 4) == NULL)
		;
	return ssl;
}

static void respond(SSL *ssl)
{
	const unsigned char *protocol;
	unsigned len;

	SSL_get0_alpn_selected(ssl, &protocol, &len);
	if (len > 0)
		SEND(ssl, RESPONSE_H2);
	else
		SEND(ssl, RESPONSE);
}

static void hang_up(SSL *ssl)
{
	close(SSL_get_fd(ssl));
	SSL_free(ssl);
}

static void *serve(void *arg)
{
	struct scene *scene = arg;
	SSL *ssl = accept_request(scene), *next[1 + NEXT_REQUESTS];
	int n = 0;

	set_cork(ssl, true);
	respond(ssl);
	if (scene->with_response != NULL)
		scene->with_response(ssl);
	set_cork(ssl, false);
	sem_wait(&scene->first_is_freed);
	scene->later(ssl);
	if (scene->keep) /* the client would otherwise be right to send its next request here */
		shutdown(SSL_get_fd(ssl), SHUT_WR);
	sem_post(&scene->has_misbehaved);
	while (n <= NEXT_REQUESTS && (next[n] = accept_request(scene)) != NULL)
		respond(next[n++]);
	sem_wait(&scene->first_is_freed);
	hang_up(ssl);
	while (n > 0)
		hang_up(next[--n]);
	return NULL;
}

/* --- the client --- */

static enum code count_verification(void *scene, X509 *leaf __attribute__((unused)),
				    STACK_OF(X509) * chain __attribute__((unused)),
				    struct err *err __attribute__((unused)))
{
	((struct scene *)scene)->n_verified++;
	return CODE_OK;
}

static void get(struct scene *scene, bool keep)
{
	const struct fetch_request request = { .url = scene->url,
					       .headers = (const char *[]){ "Last: {}{}" },
					       .n_headers = 1,
					       .keep = keep,
					       .verify = count_verification,
					       .ctx = scene,
					       .max = 100,
					       .timeout_ms = 120000 };
	OWN_FETCH_ANSWER answer = { 0 };
	struct err err = { 0 };

	if (fetch(scene->fetcher, &request, &answer, &err) != CODE_OK)
		print_error("%s\n", err.text);
	scene->n_answered += answer.status == 200 && span_is(buf_span(&answer.body), "ok", 2);
}

/* Further requests make libcurl work on its old connections. */
static void run_client(void *arg)
{
	struct scene *scene = arg;
	int n_answered, n_verified;

	get(scene, scene->keep);
	sem_post(&scene->first_is_freed);
	sem_wait(&scene->has_misbehaved);
	n_answered = scene->n_answered;
	n_verified = scene->n_verified;
	if (scene->keep) /* libcurl 7.88 reuses the connection, and takes the server's extra bytes for the response */
		get(scene, true);
	scene->n_answered = n_answered;
	scene->n_verified = n_verified;
	for (int i = 0; i < NEXT_REQUESTS; i++)
		get(scene, false);
	shutdown(scene->listener, SHUT_RD);
	sem_post(&scene->first_is_freed);
	loop_stop(loop_self());
}

static void play(struct scene scene, int version)
{
	struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr = { htonl(INADDR_LOOPBACK) } };
	OWN(SSL_CTX) context = server_context(&scene, version);
	struct loop *loop = loop_new("fetch");
	socklen_t len = sizeof at;
	pthread_t thread;

	scene.context = context;
	scene.listener = socket(AF_INET, SOCK_STREAM, 0);
	CHECK(bind(scene.listener, (struct sockaddr *)&at, len) == 0 && listen(scene.listener, 1) == 0);
	getsockname(scene.listener, (struct sockaddr *)&at, &len);
	snprintf(scene.url, sizeof scene.url, "https://127.0.0.1:%d/", ntohs(at.sin_port));
	sem_init(&scene.first_is_freed, 0, 0);
	sem_init(&scene.has_misbehaved, 0, 0);
	scene.fetcher = fetcher_new(loop);
	pthread_create(&thread, NULL, serve, &scene);
	CHECK(task_spawn(loop, "fetch", run_client, &scene) != NULL);
	loop_run(loop);
	loop_free(loop);
	fetcher_free(scene.fetcher);
	pthread_join(thread, NULL);
	close(scene.listener);
	CHECK_NUM(scene.n_answered, 1 + NEXT_REQUESTS);
	CHECK_NUM(scene.n_verified, 1 + NEXT_REQUESTS);
}

/* With both TLS versions, and on a kept connection, on one that closes, and with HTTP/2, which is never kept. */
static void play_all(void (*with_response)(SSL *), void (*later)(SSL *))
{
	signal(SIGPIPE, SIG_IGN);
	for (int version = TLS1_2_VERSION; version <= TLS1_3_VERSION; version++) {
		play((struct scene){ with_response, later }, version);
		play((struct scene){ with_response, later, .keep = true }, version);
		play((struct scene){ with_response, later, .is_h2 = true }, version);
	}
}

TEST(a_server_never_closes)
{
	play_all(NULL, stay_silent);
}

TEST(a_server_resets_the_connection)
{
	play_all(NULL, reset);
}

TEST(a_server_sends_broken_records)
{
	play_all(NULL, send_bad_record);
	play_all(NULL, send_half_a_record);
}

TEST(a_server_sends_more_than_was_requested)
{
	play_all(NULL, respond_again);
	play_all(NULL, send_stray_frames);
}

TEST(a_server_begins_another_handshake)
{
	play_all(ask_for_handshake, continue_handshake);
	play_all(NULL, ask_for_handshake);
}
