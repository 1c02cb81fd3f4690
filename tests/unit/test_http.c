/* SPDX-License-Identifier: Apache-2.0 */
#include "base/arena.h"
#include "base/url.h"
#include "lib/test.h"
#include "net/http.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

static struct err err;

static struct http_deferred *waiting;

/* /wait is answered when /release is requested. */
static void release(struct http_answer *answer)
{
	struct http_answer late = { .status = 503, .content_type = "text/plain" };

	buf_puts(&answer->body, waiting != NULL ? "found " : "none ");
	if (waiting == NULL)
		return;
	buf_puts(&late.body, "late");
	http_finish(TAKE(waiting), &late);
}

static void describe(const struct http_request *request, struct http_answer *answer)
{
	answer->headers = "X-One: 1\r\nX-Two: 2\r\n";
	buf_printf(&answer->body, "[%s|%s|%s] ", request->host, request->query,
		   http_head_field(request->head, "x-field"));
}

static void answer_page(void *ctx, const struct http_request *request, struct http_answer *answer)
{
	if (strcmp(request->path, "/wait") == 0)
		waiting = http_defer(request);
	if (strcmp(request->path, "/release") == 0)
		release(answer);
	if (strcmp(request->path, "/describe") == 0)
		describe(request, answer);
	answer->content_type = "text/plain";
	if (strcmp(request->path, "/missing") == 0)
		answer->status = 404;
	buf_printf(&answer->body, "%s %s %s", (const char *)ctx, request->method, request->path);
}

struct fixture {
	struct loop *loop;
	struct http_server *server;
	int port;
	struct message close;
};

static void start(struct fixture *f)
{
	struct listener *listener;

	f->loop = loop_new("http");
	CHECK_CODE(listener_tcp(f->loop, "127.0.0.1", 0, &listener, &err), CODE_OK);
	f->port = listener_port(listener);
	f->server = http_serve(f->loop, listener, &(struct http_options){ .handler = answer_page, .ctx = "hello" });
	loop_start(f->loop);
}

static void close_server(struct message *message)
{
	http_close(((struct fixture *)((char *)message - offsetof(struct fixture, close)))->server);
}

static void stop(struct fixture *f)
{
	f->close.deliver = close_server;
	loop_post(f->loop, &f->close);
	loop_stop(f->loop);
	loop_join(f->loop);
	loop_free(f->loop);
}

static int dial(int port)
{
	struct sockaddr_in at = { .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr = { htonl(INADDR_LOOPBACK) } };
	int fd = socket(AF_INET, SOCK_STREAM, 0);

	CHECK_NUM(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
	return fd;
}

/* Reads until `want` has come or the peer has closed; answers what came. */
static const char *read_until(int fd, const char *want)
{
	static char got[65536];
	size_t len = 0;

	for (;;) {
		struct pollfd p = { fd, POLLIN, 0 };
		ssize_t n;

		got[len] = '\0';
		if (want != NULL && strstr(got, want) != NULL)
			return got;
		CHECK_NUM(poll(&p, 1, 10000), 1);
		n = read(fd, got + len, sizeof got - 1 - len);
		if (n <= 0)
			return got;
		len += (size_t)n;
	}
}

static void put(int fd, const char *text)
{
	CHECK_NUM(send(fd, text, strlen(text), MSG_NOSIGNAL), strlen(text));
}

TEST(requests_on_one_connection_are_answered_in_turn)
{
	struct fixture f;
	const char *got;
	int fd;

	start(&f);
	fd = dial(f.port);
	put(fd, "GET /a?x=1 HTTP/1.1\r\nHost: x\r\n\r\nGET /missing HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
	got = read_until(fd, NULL);
	CHECK(strncmp(got, "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nDate: ", 46) == 0);
	CHECK(strstr(got, "Content-Length: 12\r\n\r\nhello GET /aHTTP/1.1 404 Not Found\r\n") != NULL);
	CHECK(strstr(got, "Connection: close\r\n\r\nhello GET /missing") != NULL);
	close(fd);
	stop(&f);
}

TEST(a_handler_sees_the_host_the_query_and_the_fields)
{
	struct fixture f;
	const char *got;
	int fd;

	start(&f);
	fd = dial(f.port);
	put(fd, "GET /describe?a=1&b=? HTTP/1.1\r\nHost: one:1\r\nX-Field: v\r\n\r\n"
		"GET http://two:2/describe HTTP/1.1\r\nHost: one\r\nX-Field: w\r\nConnection: close\r\n\r\n");
	got = read_until(fd, NULL);
	CHECK(strstr(got, "\r\nX-One: 1\r\nX-Two: 2\r\n\r\n[one:1|a=1&b=?|v] ") != NULL);
	CHECK(strstr(got, "[two:2||w] ") != NULL);
	close(fd);
	stop(&f);
}

static void release_waiting(int port)
{
	int fd = dial(port);

	do
		put(fd, "GET /release HTTP/1.1\r\n\r\n");
	while (strstr(read_until(fd, "GET /release"), "found") == NULL);
	close(fd);
}

TEST(a_deferred_answer_keeps_its_place_and_delays_no_other_connection)
{
	struct fixture f;
	const char *got;
	int fd;

	start(&f);
	fd = dial(f.port);
	put(fd, "GET /wait HTTP/1.1\r\n\r\nGET /next HTTP/1.1\r\n\r\n");
	release_waiting(f.port);
	got = read_until(fd, "hello GET /next");
	CHECK(strncmp(got, "HTTP/1.1 503 Service Unavailable\r\n", 34) == 0);
	CHECK(strstr(got, "\r\n\r\nlateHTTP/1.1 200 OK\r\n") != NULL);
	put(fd, "GET /wait HTTP/1.0\r\n\r\n");
	release_waiting(f.port);
	CHECK(strstr(read_until(fd, NULL), "Connection: close\r\n\r\nlate") != NULL);
	close(fd);
	stop(&f);
}

TEST(a_deferred_answer_may_outlive_its_connection)
{
	struct fixture f;
	int fd;

	start(&f);
	fd = dial(f.port);
	put(fd, "GET /first HTTP/1.1\r\n\r\nGET /wait HTTP/1.1\r\n\r\n");
	read_until(fd, "hello GET /first");
	shutdown(fd, SHUT_WR);
	read_until(fd, NULL);
	close(fd);
	stop(&f);
	if (waiting != NULL) /* unless the server paused after the first request */
		http_finish(TAKE(waiting), &(struct http_answer){ .status = 200 });
}

TEST(query_values_are_decoded)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *query = "qq=no&q=a+b%2Bc%26&&q&q=&bad=%4&nul=a%00b";

	CHECK_STR(url_query_value(query, "q", 0, arena), "a b+c&");
	CHECK_STR(url_query_value(query, "q", 1, arena), "");
	CHECK(url_query_value(query, "q", 2, arena) == NULL);
	CHECK(url_query_value(query, "bad", 0, arena) == NULL);
	CHECK(url_query_value(query, "nul", 0, arena) == NULL);
	CHECK(url_query_value("", "q", 0, arena) == NULL);
}

TEST(a_request_may_come_byte_by_byte)
{
	const char *text = "HEAD /b HTTP/1.0\r\n\r\n";
	struct fixture f;
	int fd;

	start(&f);
	fd = dial(f.port);
	for (const char *c = text; *c != '\0'; c++)
		CHECK_NUM(send(fd, c, 1, MSG_NOSIGNAL), 1);
	CHECK(strstr(read_until(fd, NULL), "Content-Length: 13\r\nConnection: close\r\n\r\n") != NULL);
	close(fd);
	stop(&f);
}

TEST(what_is_no_request_is_refused_and_hung_up_on)
{
	static const char *const bad[] = { "\r\n\r\n", "GET\r\n\r\n", "GET /\r\n\r\n", "GET x HTTP/1.1\r\n\r\n", "GET / HTTP/2.0\r\n\r\n",
					   " / HTTP/1.1\r\n\r\n" };
	struct fixture f;
	OWN_BUF huge = { 0 };
	int fd;

	start(&f);
	for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
		fd = dial(f.port);
		put(fd, bad[i]);
		CHECK(strncmp(read_until(fd, NULL), "HTTP/1.1 400 ", 13) == 0);
		close(fd);
	}
	fd = dial(f.port);
	buf_puts(&huge, "GET / HTTP/1.1\r\nX: ");
	while (huge.len < 17000)
		buf_put(&huge, 'x');
	put(fd, buf_text(&huge));
	CHECK(strncmp(read_until(fd, NULL), "HTTP/1.1 431 ", 13) == 0);
	close(fd);
	fd = dial(f.port); /* and it goes on */
	put(fd, "GET / HTTP/1.1\r\n\r\n");
	CHECK(strstr(read_until(fd, "hello GET /"), "200 OK") != NULL);
	close(fd);
	stop(&f);
}

TEST(a_target_may_have_the_absolute_form)
{
	static const struct {
		const char *target, *want;
	} cases[] = {
		{ "http://127.0.0.1:8080/ready", "hello GET /ready" },
		{ "HTTPS://Example.ORG/a/b?c=/d", "hello GET /a/b" },
		{ "http://[::1]:80/live", "hello GET /live" },
		{ "http://host", "hello GET /" },
		{ "http://host?next=/a", "hello GET /" },
		{ "/http://host/a", "hello GET /http://host/a" },
		{ "http:///ready", "400 Bad Request\n" },
		{ "http://", "400 Bad Request\n" },
		{ "ftp://host/ready", "400 Bad Request\n" },
		{ "host:80", "400 Bad Request\n" },
	};
	struct fixture f;

	start(&f);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		OWN_BUF request = { 0 };
		int fd = dial(f.port);

		buf_printf(&request, "GET %s HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n", cases[i].target);
		put(fd, buf_text(&request));
		CHECK_STR(strstr(read_until(fd, NULL), "\r\n\r\n") + 4, cases[i].want);
		close(fd);
	}
	stop(&f);
}

TEST(a_body_is_not_read)
{
	struct fixture f;
	int fd;

	start(&f);
	fd = dial(f.port);
	put(fd, "POST / HTTP/1.1\r\nContent-Length: 5\r\n\r\nhello");
	CHECK(strstr(read_until(fd, NULL), "Connection: close\r\n\r\nhello POST /") != NULL);
	close(fd);
	stop(&f);
}

/* A proxy in front of the server could take the second request for the body of the first. */
TEST(a_body_is_never_served_as_a_request)
{
	static const struct {
		const char *fields, *status;
	} cases[] = {
		{ "Content-Length: 0\r\nContent-Length: 25", "400" },
		{ "Content-Length: +25", "400" },
		{ "X: y\rContent-Length: 25", "400" },
		{ "Content-Length 25", "400" },
		{ "Content-Length : 25", "200" },
		{ "X: y\nContent-Length: 25", "200" },
		{ "Content-Length:\r\n 25", "200" },
		{ "Transfer-Encoding : chunked", "200" },
	};
	struct fixture f;

	start(&f);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		OWN_BUF request = { 0 };
		int fd = dial(f.port);
		const char *got;

		buf_printf(&request, "POST / HTTP/1.1\r\n%s\r\n\r\nGET /smuggle HTTP/1.0\r\n\r\n", cases[i].fields);
		put(fd, buf_text(&request));
		got = read_until(fd, NULL);
		CHECK_BYTES(got + strlen("HTTP/1.1 "), cases[i].status, 3);
		CHECK(strstr(got, "/smuggle") == NULL);
		close(fd);
	}
	stop(&f);
}

TEST(lines_may_end_with_a_bare_line_feed)
{
	struct fixture f;
	int fd;

	start(&f);
	fd = dial(f.port);
	put(fd, "GET /a HTTP/1.1\nHost: x\n\nGET /b HTTP/1.0\n\n");
	CHECK(strstr(read_until(fd, NULL), "hello GET /aHTTP/1.1 200 OK") != NULL);
	close(fd);
	stop(&f);
}

TEST(a_port_in_use_is_named)
{
	struct fixture f;
	struct http_server *second;
	char want[96];

	start(&f);
	CHECK_CODE(http_listen(f.loop, "127.0.0.1", f.port, &(struct http_options){ 0 }, &second, &err),
		   CODE_UNAVAILABLE);
	snprintf(want, sizeof want, "listen tcp 127.0.0.1:%d: bind: address already in use", f.port);
	CHECK_STR(err.text, want);
	stop(&f);
}

TEST(open_connections_end_with_the_server)
{
	struct fixture f;
	int idle, half;

	start(&f);
	idle = dial(f.port);
	half = dial(f.port);
	put(half, "GET / HTT");
	stop(&f);
	CHECK_STR(read_until(idle, NULL), "");
	CHECK_STR(read_until(half, NULL), "");
	close(idle);
	close(half);
}

TEST(one_connection_too_many_takes_the_place_of_the_quietest)
{
	const size_t many = conn_share_max(SHARE_HEALTH);
	struct fixture f;
	int fds[256 + 1];

	start(&f);
	for (size_t i = 0; i < many; i++) {
		fds[i] = dial(f.port);
		put(fds[i], "GET / HTTP/1.1\r\n\r\n");
		read_until(fds[i], "hello GET /");
	}
	put(fds[0], "GET /again HTTP/1.1\r\n\r\n"); /* the second is the quietest now */
	read_until(fds[0], "hello GET /again");
	fds[many] = dial(f.port);
	put(fds[many], "GET / HTTP/1.1\r\n\r\n");
	CHECK(strstr(read_until(fds[many], "hello GET /"), "200 OK") != NULL);
	CHECK_STR(read_until(fds[1], NULL), "");
	put(fds[0], "GET /third HTTP/1.1\r\n\r\n");
	CHECK(strstr(read_until(fds[0], "hello GET /third"), "200 OK") != NULL);
	for (size_t i = 0; i <= many; i++)
		close(fds[i]);
	stop(&f);
}

TEST(many_requests_in_one_piece_are_answered_in_order)
{
	struct fixture f;
	OWN_BUF sent = { 0 };
	const char *got, *at;
	int fd;

	start(&f);
	fd = dial(f.port);
	for (int i = 0; i < 100; i++)
		buf_printf(&sent, "GET /%03d HTTP/1.1\r\n\r\n", i);
	put(fd, buf_text(&sent));
	got = at = read_until(fd, "hello GET /099");
	for (int i = 0; i < 100; i++) {
		char want[32];

		snprintf(want, sizeof want, "hello GET /%03d", i);
		at = strstr(at, want);
		CHECK(at != NULL);
	}
	CHECK(got != at);
	close(fd);
	stop(&f);
}
