/* SPDX-License-Identifier: Apache-2.0 */
/* The two HTTP clients, net/fetch.h and net/http_client.h, must give the same result for the same response. */
#include "base/clock.h"
#include "base/task.h"
#include "lib/test.h"
#include "net/fetch.h"
#include "net/http_client.h"

#include <netinet/in.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>
#include <zlib.h>

#define OK "HTTP/1.1 200 OK\r\n"
#define CHUNKED OK "Transfer-Encoding: chunked\r\n\r\n"
#define REDIRECT(location) "HTTP/1.1 302 Found\r\nLocation: " location "\r\n\r\n"
enum { MAX = 100000 };

/* Serves `response` for /a/b/first, a chain of N redirects for /hops/N, and the path itself for any other path. */
struct server {
	int fd;
	struct span response;
	pthread_t thread;
};

struct run {
	struct loop *loop;
	struct fetcher *fetcher;
	struct task_conn_options options;
	const char *url;
	struct fetch_answer answer; /* of fetch */
	struct buf body;            /* of http_client_download */
	enum code fetch_code, download_code;
	struct err fetch_err, download_err;
};

static void respond(const struct server *server, int fd)
{
	char request[1024] = "", path[200] = "";
	OWN_BUF out = { 0 };
	long hops;

	for (size_t len = 0; strstr(request, "\r\n\r\n") == NULL && read(fd, request + len, 1) == 1;)
		len++;
	sscanf(request, "GET %199s", path);
	if (strcmp(path, "/a/b/first") == 0)
		buf_append(&out, server->response.data, server->response.len);
	else if (strncmp(path, "/hops/", 6) == 0 && (hops = strtol(path + 6, NULL, 10)) > 0)
		buf_printf(&out, REDIRECT("%ld"), hops - 1);
	else
		buf_printf(&out, OK "\r\n%s", path);
	send(fd, out.data, out.len, MSG_NOSIGNAL);
}

static void *serve(void *arg)
{
	struct server *server = arg;

	for (int fd; (fd = accept(server->fd, NULL, NULL)) >= 0; close(fd))
		respond(server, fd);
	return NULL;
}

static void server_start(struct server *server, struct sockaddr *address, socklen_t len, struct span response)
{
	*server = (struct server){ socket(address->sa_family, SOCK_STREAM, 0), response };
	CHECK_NUM(bind(server->fd, address, len), 0);
	CHECK_NUM(listen(server->fd, 8), 0);
	getsockname(server->fd, address, &len);
	pthread_create(&server->thread, NULL, serve, server);
}

static void server_stop(struct server *server)
{
	shutdown(server->fd, SHUT_RDWR);
	pthread_join(server->thread, NULL);
	close(server->fd);
}

static void run_both(void *arg)
{
	struct run *run = arg;
	const struct fetch_request request = { .url = run->url, .plain = true, .max = MAX, .timeout_ms = 60000 };
	OWN_STRUCT(arena) arena = arena_new();
	struct url url;

	run->fetch_code = fetch(run->fetcher, &request, &run->answer, &run->fetch_err);
	run->options.deadline_ms = clock_mono_ms() + request.timeout_ms;
	url_parse(run->url, arena, &url, NULL);
	run->download_code = http_client_download(&run->options, url, &run->body, &run->download_err);
	loop_stop(run->loop);
}

static void check_result(const char *client, enum code code, const struct err *err, struct buf *body, const char *want)
{
	if ((code == CODE_OK) != (want != NULL))
		fail_msg("%s: %s", client, code == CODE_OK ? "no error" : err->text);
	if (want != NULL)
		CHECK_STR(buf_text(body), want);
}

/* `want` is the body, or NULL if both clients must fail. The agent's client uses plain HTTP only on a Unix socket. */
static void check_bytes(struct span response, const char *want)
{
	struct sockaddr_in tcp = { .sin_family = AF_INET, .sin_addr = { htonl(INADDR_LOOPBACK) } };
	struct sockaddr_un local = { .sun_family = AF_UNIX };
	static struct run run;
	struct server servers[2];
	char url[64];

	snprintf(local.sun_path, sizeof local.sun_path, "%s/http.sock", test_dir());
	unlink(local.sun_path);
	server_start(&servers[0], (struct sockaddr *)&tcp, sizeof tcp, response);
	server_start(&servers[1], (struct sockaddr *)&local, sizeof local, response);
	snprintf(url, sizeof url, "http://127.0.0.1:%d/a/b/first", ntohs(tcp.sin_port));
	run = (struct run){ .loop = loop_new("clients"), .url = url };
	run.fetcher = fetcher_new(run.loop);
	run.options = (struct task_conn_options){ conn_pool_new(run.loop), local.sun_path, .max = MAX };
	CHECK(task_spawn(run.loop, "clients", run_both, &run) != NULL);
	loop_run(run.loop);
	loop_free(run.loop);
	fetcher_free(run.fetcher);
	conn_pool_free(run.options.pool);
	server_stop(&servers[0]);
	server_stop(&servers[1]);
	check_result("fetch", run.fetch_code, &run.fetch_err, &run.answer.body, want);
	check_result("http_client_download", run.download_code, &run.download_err, &run.body, want);
	fetch_answer_done(&run.answer);
	buf_done(&run.body);
}

static void check(const char *response, const char *want)
{
	check_bytes((struct span){ (const uint8_t *)response, strlen(response) }, want);
}

TEST(each_framing_gives_the_body)
{
	check(OK "\r\nuntil the end", "until the end");
	check(OK "content-length:  4 \r\nContent-Length: 4\r\n\r\nbody and more", "body");
	check(CHUNKED "2;name=value\r\nbo\r\n02\r\ndy\r\n0\r\nTrailer: x\r\n\r\n", "body");
	check(OK "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nbody\r\n0\r\n\r\n", "body");
	check("HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\n" OK "Content-Length: 4\r\n\r\nbody", "body");
	check("HTTP/1.0 200 OK\nX-Folded: a\n b\nContent-Length: 4\n\nbody", "body");
}

TEST(ambiguous_or_truncated_framing_is_an_error)
{
	check(OK "Content-Length: 2\r\nContent-Length: 4\r\n\r\nbody", NULL);
	check(OK "Content-Length: 4;x\r\n\r\nbody", NULL);
	check(OK "Content-Length: 5\r\n\r\nbody", NULL);
	check(OK "No colon\r\n\r\nbody", NULL);
	check(CHUNKED "2\r\nbo2\r\ndy\r\n0\r\n\r\n", NULL);
	check(CHUNKED "4\r\nbody\r\n", NULL);
	check(CHUNKED "\r\n4\r\nbody\r\n0\r\n\r\n", NULL);
}

static void check_head_size(size_t size, const char *want)
{
	OWN_BUF response = { 0 };

	buf_puts(&response, OK);
	while (response.len + 2000 < size)
		buf_printf(&response, "X: %01000d\r\n", 0);
	buf_printf(&response, "X: %0*d\r\n\r\nbody", (int)(size - response.len - strlen("X: \r\n\r\n")), 0);
	check_bytes(buf_span(&response), want);
}

TEST(the_head_has_a_limit)
{
	check_head_size(HTTP_RESPONSE_HEAD_MAX, "body");
	check_head_size(HTTP_RESPONSE_HEAD_MAX + 1, NULL);
}

/* Sends `len` times the letter x, compressed, without the last `cut` bytes. */
static void check_gzip(size_t len, size_t cut, bool is_valid)
{
	static char plain[MAX + 2];
	z_stream z = { .next_in = memset(plain, 'x', len), .avail_in = (uInt)len, .avail_out = 1000 };
	OWN_BUF response = { 0 };

	plain[len] = '\0';
	buf_puts(&response, OK "Content-Encoding: gzip\r\n\r\n");
	buf_reserve(&response, z.avail_out);
	z.next_out = response.data + response.len;
	CHECK_NUM(deflateInit2(&z, 9, Z_DEFLATED, 16 + MAX_WBITS, 8, Z_DEFAULT_STRATEGY), Z_OK);
	CHECK_NUM(deflate(&z, Z_FINISH), Z_STREAM_END);
	response.len += z.total_out - cut;
	deflateEnd(&z);
	check_bytes(buf_span(&response), is_valid ? plain : NULL);
}

TEST(gzip_is_decompressed_within_the_limit)
{
	check_gzip(MAX, 0, true);
	check_gzip(MAX + 1, 0, false);
	check_gzip(5000, 10, false);
	check(OK "Content-Encoding: gzip\r\n\r\nmislabeled", "mislabeled");
}

TEST(redirects_are_resolved_and_limited)
{
	check(REDIRECT("next?q=1"), "/a/b/next?q=1");
	check(REDIRECT("./next"), "/a/b/next");
	check(REDIRECT("../next"), "/a/next");
	check(REDIRECT("../../../next"), "/next");
	check(REDIRECT("/x/./y/../z/.."), "/x/");
	check(REDIRECT("c/../../next"), "/a/next");
	check(REDIRECT("..next/.a"), "/a/b/..next/.a");
	check(REDIRECT("/one\r\nLocation: /one"), "/one"); /* newer versions of libcurl refuse two that differ */
	check(REDIRECT("/hops/9"), "/hops/0");
	check(REDIRECT("/hops/10"), NULL);
	check(REDIRECT("https://127.0.0.1/"), NULL);
}
