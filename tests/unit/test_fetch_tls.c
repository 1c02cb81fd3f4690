/* SPDX-License-Identifier: Apache-2.0 */
/* What a web server can make a TLS connection of fetch() do after the first handshake. */
#include "base/task.h"
#include "lib/pki.h"
#include "lib/test.h"
#include "net/fetch.h"

#include <netinet/in.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

OWNABLE(SSL, SSL_free)
OWNABLE(SSL_CTX, SSL_CTX_free)

struct exchange {
	SSL_CTX *server;
	int listener;
	bool renegotiates; /* between the request and the response */
	struct fetcher *fetcher;
	struct fetch_request request;
	enum code code;
	int verifications;
};

static SSL_CTX *server_context(void)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(X509) cert = pki_cert(&(struct pki_cert){ .subject = "/CN=web", .key = key });
	SSL_CTX *context = SSL_CTX_new(TLS_server_method());

	SSL_CTX_set_max_proto_version(context, TLS1_2_VERSION); /* TLS 1.3 has no renegotiation */
	SSL_CTX_set_options(context, SSL_OP_NO_SESSION_RESUMPTION_ON_RENEGOTIATION);
	CHECK(SSL_CTX_use_certificate(context, cert) == 1 && SSL_CTX_use_PrivateKey(context, key) == 1);
	return context;
}

static void *serve_once(void *arg)
{
	static const char response[] = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
	const struct exchange *x = arg;
	OWN(SSL) ssl = SSL_new(x->server);
	int fd = accept(x->listener, NULL, NULL);
	char request[4096];

	SSL_set_fd(ssl, fd);
	if (SSL_accept(ssl) == 1 && SSL_read(ssl, request, sizeof request) > 0) {
		if (x->renegotiates && SSL_renegotiate(ssl) == 1 && SSL_do_handshake(ssl) == 1) {
			SSL_clear_mode(ssl, SSL_MODE_AUTO_RETRY);
			SSL_read(ssl, request, sizeof request); /* returns after the handshake, or its refusal */
		}
		SSL_write(ssl, response, sizeof response - 1);
	}
	close(fd);
	return NULL;
}

static enum code count_verification(void *arg, X509 *leaf __attribute__((unused)),
				    STACK_OF(X509) * chain __attribute__((unused)),
				    struct err *err __attribute__((unused)))
{
	((struct exchange *)arg)->verifications++;
	return CODE_OK;
}

static void fetch_once(void *arg)
{
	struct exchange *x = arg;
	OWN_FETCH_ANSWER answer = { 0 };

	x->code = fetch(x->fetcher, &x->request, &answer, &(struct err){ 0 });
	loop_stop(loop_self());
}

static void run_exchange(struct exchange *x)
{
	struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr = { htonl(INADDR_LOOPBACK) } };
	struct loop *loop = loop_new("fetch");
	socklen_t len = sizeof at;
	pthread_t thread;
	char url[64];

	signal(SIGPIPE, SIG_IGN);
	x->listener = socket(AF_INET, SOCK_STREAM, 0);
	CHECK(bind(x->listener, (struct sockaddr *)&at, len) == 0 && listen(x->listener, 1) == 0);
	getsockname(x->listener, (struct sockaddr *)&at, &len);
	snprintf(url, sizeof url, "https://127.0.0.1:%d/", ntohs(at.sin_port));
	x->request.url = url;
	x->request.verify = count_verification;
	x->request.ctx = x;
	x->request.timeout_ms = 120000;
	x->fetcher = fetcher_new(loop);
	pthread_create(&thread, NULL, serve_once, x);
	CHECK(task_spawn(loop, "fetch", fetch_once, x) != NULL);
	loop_run(loop);
	loop_free(loop);
	fetcher_free(x->fetcher);
	pthread_join(thread, NULL);
	close(x->listener);
}

TEST(a_server_cannot_renegotiate)
{
	OWN(SSL_CTX) server = server_context();

	for (int keep = 0; keep <= 1; keep++) {
		struct exchange x = { .server = server, .renegotiates = true, .request.keep = keep };

		run_exchange(&x);
		CHECK_NUM(x.verifications, 1);
		CHECK_NUM(x.code, CODE_UNAVAILABLE);
	}
}

static SSL_CTX *held;

/* OpenSSL calls this for each new SSL_CTX. */
static void hold_context(void *context, void *data __attribute__((unused)), CRYPTO_EX_DATA *all __attribute__((unused)),
			 int index __attribute__((unused)), long number __attribute__((unused)),
			 void *arg __attribute__((unused)))
{
	SSL_CTX_free(held);
	SSL_CTX_up_ref(context);
	held = context;
}

/* Returns the client's result of the certificate check. */
static long handshake_in_memory(SSL_CTX *client_context, SSL_CTX *server_context)
{
	OWN(SSL) client = SSL_new(client_context);
	OWN(SSL) server = SSL_new(server_context);
	BIO *near, *far;

	CHECK_NUM(BIO_new_bio_pair(&near, 0, &far, 0), 1);
	SSL_set_bio(client, near, near);
	SSL_set_bio(server, far, far);
	SSL_connect(client);
	SSL_accept(server);
	SSL_connect(client);
	return SSL_get_verify_result(client);
}

/* Since 8.9, libcurl keeps a connection after its transfer. The test does the same with any version. */
TEST(a_handshake_after_the_transfer_does_not_reach_the_request)
{
	OWN(SSL_CTX) server = server_context();
	int index = SSL_CTX_get_ex_new_index(0, NULL, hold_context, NULL, NULL);
	struct exchange x = { .server = server };

	run_exchange(&x);
	CRYPTO_free_ex_index(CRYPTO_EX_INDEX_SSL_CTX, index);
	CHECK_NUM(x.code, CODE_OK);
	CHECK_NUM(handshake_in_memory(held, server), X509_V_ERR_CERT_REJECTED);
	CHECK_NUM(x.verifications, 1);
	SSL_CTX_free(TAKE(held));
}
