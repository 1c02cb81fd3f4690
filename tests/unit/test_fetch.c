/* SPDX-License-Identifier: Apache-2.0 */
/* fetch() of a task, from a server on a thread that answers with what a path stands for, byte by byte. */
#include "base/clock.h"
#include "base/task.h"
#include "lib/test.h"
#include "net/fetch.h"

#include <netinet/in.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>
#include <zlib.h>

enum { MAX = 100000 };

struct page {
	const char *path;
	const char *head; /* lines of the answer, from the status on; NULL: they are in the body */
	struct buf body;
	bool stays; /* open, until the client goes */
};

struct site {
	int fd, port;
	const struct page *pages;
	pthread_t thread;
	char asked[4096]; /* the last request */
	int hits;
};

static void answer(struct site *site, int fd)
{
	size_t len = 0;
	ssize_t n;

	site->asked[0] = '\0';
	while (strstr(site->asked, "\r\n\r\n") == NULL &&
	       (n = read(fd, site->asked + len, sizeof site->asked - 1 - len)) > 0)
		site->asked[len += (size_t)n] = '\0';
	site->hits++;
	for (const struct page *page = site->pages; page->path != NULL; page++) {
		OWN_BUF out = { 0 };

		if (strncmp(site->asked + 4, page->path, strlen(page->path)) != 0)
			continue;
		if (page->head != NULL)
			buf_printf(&out, "HTTP/1.1 %s\r\nContent-Length: %zu\r\n\r\n", page->head, page->body.len);
		buf_append(&out, page->body.data, page->body.len);
		for (size_t sent = 0; sent < out.len; sent += (size_t)n) /* a pause of the process interrupts a send */
			if ((n = send(fd, out.data + sent, out.len - sent, MSG_NOSIGNAL)) < 0)
				break;
		if (page->stays)
			CHECK_NUM(read(fd, site->asked, sizeof site->asked), 0);
		return;
	}
}

static void *serve(void *arg)
{
	struct site *site = arg;
	int fd;

	while ((fd = accept(site->fd, NULL, NULL)) >= 0) {
		answer(site, fd);
		close(fd);
	}
	return NULL;
}

static void open_site(struct site *site, const struct page *pages)
{
	struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr = { htonl(INADDR_LOOPBACK) } };
	socklen_t len = sizeof at;

	*site = (struct site){ .fd = socket(AF_INET, SOCK_STREAM, 0), .pages = pages };
	CHECK_NUM(bind(site->fd, (struct sockaddr *)&at, len), 0);
	CHECK_NUM(listen(site->fd, 8), 0);
	getsockname(site->fd, (struct sockaddr *)&at, &len);
	site->port = ntohs(at.sin_port);
	pthread_create(&site->thread, NULL, serve, site);
}

static void close_site(struct site *site)
{
	shutdown(site->fd, SHUT_RDWR);
	pthread_join(site->thread, NULL);
	close(site->fd);
}

struct asking {
	struct loop *loop;
	struct fetcher *fetcher;
	const struct fetch_request *request;
	struct fetch_answer answer;
	enum code code;
	struct err err;
};

static void ask_it(void *arg)
{
	struct asking *a = arg;

	a->code = fetch(a->fetcher, a->request, &a->answer, &a->err);
	loop_stop(a->loop);
}

static void ask(struct asking *a, const struct fetch_request *request)
{
	*a = (struct asking){ .loop = loop_new("fetch"), .request = request };
	a->fetcher = fetcher_new(a->loop);
	CHECK(task_spawn(a->loop, "fetch", ask_it, a) != NULL);
	loop_run(a->loop);
	loop_free(a->loop);
	fetcher_free(a->fetcher);
}

static const char *url_of(const struct site *site, const char *path)
{
	static char url[100];

	snprintf(url, sizeof url, "http://localhost:%d%s", site->port, path);
	return url;
}

static struct fetch_request get(const char *url)
{
	return (struct fetch_request){ .url = url, .plain = true, .max = MAX, .timeout_ms = 10000 };
}

#define CHECK_ANSWER(a, want)                                                                                          \
	do {                                                                                                           \
		struct err err = (a).err;                                                                              \
		CHECK_CODE((a).code, CODE_OK);                                                                         \
		CHECK_STR(buf_text(&(a).answer.body), want);                                                           \
		fetch_answer_done(&(a).answer);                                                                        \
	} while (0)

TEST(a_redirect_to_another_host_needs_leave)
{
	static const char *const headers[] = { "Authorization: Bearer secret" };
	const struct page there[] = { { "/bundle", "200 OK", { (uint8_t *)"there", 5, 0 } }, { NULL } };
	char moved[100];
	const struct page here[] = { { "/moved", moved, { 0 } },
				     { "/near", "302 Found\r\nLocation: /moved", { 0 } },
				     { NULL } };
	struct site one, two;
	struct fetch_request request;
	struct asking a;

	open_site(&two, there);
	snprintf(moved, sizeof moved, "301 Moved\r\nLocation: http://127.0.0.1:%d/bundle", two.port);
	open_site(&one, here);
	request = get(url_of(&one, "/near"));
	request.headers = headers;
	request.n_headers = 1;
	ask(&a, &request);
	CHECK_NUM(a.code, CODE_PERMISSION_DENIED);
	CHECK(strstr(a.err.text, "it changes the scheme or leaves the host") != NULL);
	fetch_answer_done(&a.answer);
	request.anywhere = true;
	ask(&a, &request);
	CHECK_ANSWER(a, "there");
	close_site(&one);
	close_site(&two);
	CHECK_NUM(two.hits, 1);
	CHECK(strstr(one.asked, "Bearer secret") != NULL);
	CHECK(strstr(two.asked, "Bearer secret") == NULL);
}

static struct buf packed(size_t len)
{
	z_stream z = { 0 };
	struct buf out = { 0 };
	uint8_t *plain = malloc(len);

	memset(plain, 'x', len);
	buf_reserve(&out, len / 100 + 200);
	CHECK_NUM(deflateInit2(&z, 9, Z_DEFLATED, 16 + MAX_WBITS, 8, Z_DEFAULT_STRATEGY), Z_OK);
	z.next_in = plain;
	z.avail_in = (uInt)len;
	z.next_out = out.data;
	z.avail_out = (uInt)out.cap;
	CHECK_NUM(deflate(&z, Z_FINISH), Z_STREAM_END);
	out.len = z.total_out;
	deflateEnd(&z);
	free(plain);
	return out;
}

TEST(a_packed_body_is_unpacked_within_the_limit)
{
	static const char head[] = "200 OK\r\ncontent-encoding: GZIP";
	struct page pages[] = { { "/good", head, packed(MAX) },
				{ "/two", head, packed(10) },
				{ "/large", head, packed(MAX + 1) },
				{ "/cut", head, packed(5000) },
				{ "/plain", head, { (uint8_t *)"{}", 2, 0 } },
				{ "/other", "200 OK\r\nContent-Encoding: aws-chunked", { (uint8_t *)"{}", 2, 0 } },
				{ NULL } };
	static const struct {
		const char *path;
		enum code code;
		size_t len;
		const char *words;
	} cases[] = {
		{ "/good", CODE_OK, MAX, "" },
		{ "/two", CODE_OK, 20, "" },
		{ "/large", CODE_RESOURCE_EXHAUSTED, 0, "the response is larger than 100000 bytes" },
		{ "/cut", CODE_UNAVAILABLE, 0, "the gzip data is truncated" },
		{ "/plain", CODE_OK, 2, "" },
		{ "/other", CODE_OK, 2, "" },
	};
	struct buf *two = &pages[1].body;
	struct site site;

	buf_append(two, two->data, two->len);
	pages[3].body.len -= 10;
	open_site(&site, pages);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct fetch_request request = get(url_of(&site, cases[i].path));
		struct asking a;
		struct err err;

		ask(&a, &request);
		err = a.err;
		CHECK_CODE(a.code, cases[i].code);
		if (a.code == CODE_OK)
			CHECK_NUM(a.answer.body.len, cases[i].len);
		else
			CHECK(strstr(err.text, cases[i].words) != NULL);
		fetch_answer_done(&a.answer);
	}
	close_site(&site);
	for (size_t i = 0; i < 4; i++)
		buf_done(&pages[i].body);
}

TEST(loopback_is_asked_without_the_proxy)
{
	const struct page pages[] = { { "/", "200 OK", { (uint8_t *)"direct", 6, 0 } }, { NULL } };
	const struct page none[] = { { NULL } };
	struct site site, proxy;
	struct fetch_request request;
	struct fetch_tls elsewhere = { 0 };
	char place[40];
	struct asking a;

	open_site(&site, pages);
	open_site(&proxy, none);
	setenv("HTTP_PROXY", url_of(&proxy, ""), 1);
	request = get(url_of(&site, "/"));
	ask(&a, &request);
	CHECK_ANSWER(a, "direct");
	snprintf(place, sizeof place, "127.0.0.1:%d", site.port);
	elsewhere.dial = place;
	request = get("http://elsewhere.test/");
	request.tls = &elsewhere; /* what counts is where it is, not what it is called */
	ask(&a, &request);
	CHECK_ANSWER(a, "direct");
	request.tls = NULL;
	ask(&a, &request);
	unsetenv("HTTP_PROXY");
	fetch_answer_done(&a.answer);
	close_site(&site);
	close_site(&proxy);
	CHECK_NUM(proxy.hits, 1);
	CHECK(strstr(proxy.asked, "GET http://elsewhere.test/ HTTP/1.1") == proxy.asked);
}

TEST(why_nobody_could_be_reached_is_said_as_go_does)
{
	const struct page none[] = { { NULL } };
	struct site site;
	struct fetch_request request;
	struct asking a;
	char want[100];

	open_site(&site, none);
	close_site(&site);
	request = get(url_of(&site, "/"));
	ask(&a, &request);
	CHECK_NUM(a.code, CODE_UNAVAILABLE);
	snprintf(want, sizeof want, "dial tcp localhost:%d: connect: connection refused", site.port);
	CHECK_STR(a.err.text, want);
	fetch_answer_done(&a.answer);
}

/* --- streams --- */

#define CHUNKED "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
#define RAW(text) { .data = (uint8_t *)(uintptr_t)(text), .len = sizeof(text) - 1 }

struct listening {
	struct loop *loop;
	struct fetcher *fetcher;
	const struct fetch_request *request;
	int64_t wait_ms; /* for a line */
	int status;
	size_t n; /* whole lines */
	struct buf lines; /* with a "|" behind each */
	enum code code;
	struct err err;
};

static void listen_to_it(void *arg)
{
	struct listening *l = arg;
	OWN_STRUCT(fetch_stream) stream = NULL;
	struct span line = { 0 };

	l->code = fetch_open(l->fetcher, l->request, &stream, &l->status, &l->err);
	while (l->code == CODE_OK) {
		l->code = fetch_line(stream, clock_mono_ms() + l->wait_ms, &line, &l->err);
		if (l->code != CODE_OK || line.data == NULL)
			break;
		l->n++;
		if (l->lines.len < 1000) {
			buf_append(&l->lines, line.data, line.len < 100 ? line.len : 100);
			buf_put(&l->lines, '|');
		}
		if (l->n % 100 == 0)
			task_sleep(1); /* more comes than is taken */
	}
	loop_stop(l->loop);
}

static void listen_to(struct listening *l, const struct fetch_request *request, int64_t wait_ms)
{
	*l = (struct listening){ .loop = loop_new("listen"), .request = request, .wait_ms = wait_ms };
	l->fetcher = fetcher_new(l->loop);
	CHECK(task_spawn(l->loop, "listen", listen_to_it, l) != NULL);
	loop_run(l->loop);
	loop_free(l->loop);
	fetcher_free(l->fetcher);
}

TEST(an_answer_that_goes_on_is_read_line_by_line)
{
	static const struct {
		struct page page;
		int status;
		const char *lines;
		enum code code;
		const char *words;
	} cases[] = {
		{ { "/whole", NULL, RAW(CHUNKED "3\r\na\nb\r\n4\r\nc\n\nd\r\n0\r\n\r\n") },
		  200, "a|bc||d|", CODE_OK, "" },
		{ { "/cut", NULL, RAW(CHUNKED "4\r\na\nbc\r\n") }, 200, "a|", CODE_UNAVAILABLE, "transfer closed" },
		{ { "/silent", NULL, RAW(CHUNKED "4\r\na\nbc\r\n"), true },
		  200, "a|", CODE_DEADLINE_EXCEEDED, "timed out waiting for data" },
		{ { "/refused", "410 Gone", RAW("{\"code\": 410}") }, 410, "{\"code\": 410}|", CODE_OK, "" },
		{ { "/moved", "302 Found\r\nLocation: /whole", { 0 } }, 302, "", CODE_OK, "" },
		{ { "/headless", NULL, RAW("HTTP/1.1 200 OK\r\n"), true },
		  0, "", CODE_DEADLINE_EXCEEDED, "the request timed out after 1 s" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const struct page pages[] = { cases[i].page, { NULL } };
		struct fetch_request request;
		struct listening l;
		struct site site;
		struct err err;

		open_site(&site, pages);
		request = get(url_of(&site, cases[i].page.path));
		request.timeout_ms = 1000;
		request.keep = i % 2 == 0; /* and none is open */
		listen_to(&l, &request, cases[i].page.stays ? 300 : 10000);
		close_site(&site);
		err = l.err;
		CHECK_CODE(l.code, cases[i].code);
		CHECK(strstr(err.text, cases[i].words) != NULL);
		CHECK_NUM(l.status, cases[i].status);
		CHECK_STR(buf_text(&l.lines), cases[i].lines);
		buf_done(&l.lines);
	}
}

/* More than the sockets hold: what is not read yet waits at the sender. */
TEST(a_stream_holds_no_more_than_a_line_may_have)
{
	enum { LINES = 4000, LINE = 9000, LONG = 200000 };
	struct page pages[] = { { "/much", "200 OK", { 0 } }, { "/long", "200 OK", { 0 } }, { NULL } };
	char *text = malloc(LONG);
	struct fetch_request request;
	struct listening l;
	struct site site;
	struct err err;

	memset(text, 'x', LONG);
	for (int i = 0; i < LINES; i++) {
		buf_append(&pages[0].body, text, LINE);
		buf_put(&pages[0].body, '\n');
	}
	buf_puts(&pages[1].body, "short\n");
	buf_append(&pages[1].body, text, LONG);
	open_site(&site, pages);
	request = get(url_of(&site, "/much"));
	listen_to(&l, &request, 10000);
	err = l.err;
	CHECK_CODE(l.code, CODE_OK);
	CHECK_NUM(l.n, LINES);
	buf_done(&l.lines);
	request = get(url_of(&site, "/long"));
	listen_to(&l, &request, 10000);
	CHECK_NUM(l.code, CODE_RESOURCE_EXHAUSTED);
	CHECK_STR(l.err.text, "a line of the response is longer than 100000 bytes");
	CHECK_NUM(l.n, 1);
	close_site(&site);
	buf_done(&l.lines);
	buf_done(&pages[0].body);
	buf_done(&pages[1].body);
	free(text);
}

struct crowd {
	struct fetcher *fetcher;
	struct fetch_request request;
	int started, running, timed_out;
};

static void ask_in_crowd(void *arg)
{
	struct crowd *crowd = arg;
	int64_t limit_ms =
		clock_mono_ms() + 20000; /* before libcurl's timer for connecting would hide a lost timeout */
	struct fetch_request request = crowd->request;
	struct fetch_answer answer = { 0 };
	struct err err;

	request.timeout_ms = 200 + crowd->started % 4;
	(void)task_sleep(7L * crowd->started++);
	task_limit(limit_ms);
	crowd->timed_out +=
		fetch(crowd->fetcher, &request, &answer, &err) == CODE_DEADLINE_EXCEEDED && clock_mono_ms() < limit_ms;
	fetch_answer_done(&answer);
	if (--crowd->running == 0)
		loop_stop(loop_self());
}

/* libcurl has a timer of its own after 200 ms. */
TEST(hung_requests_time_out_beside_another_timer)
{
	enum { REQUESTS = 200 };
	const struct page pages[] = { { "/silent", NULL, { 0 }, true }, { NULL } };
	struct loop *loop = loop_new("fetch");
	struct crowd crowd = { fetcher_new(loop), .running = REQUESTS };
	struct site site;
	char url[100];

	open_site(&site, pages);
	snprintf(url, sizeof url, "http://127.0.0.1:%d/silent", site.port);
	crowd.request = get(url);
	CHECK_NUM(listen(site.fd, REQUESTS), 0);
	for (int i = 0; i < REQUESTS; i++)
		CHECK(task_spawn(loop, "fetch", ask_in_crowd, &crowd) != NULL);
	loop_run(loop);
	loop_free(loop);
	fetcher_free(crowd.fetcher);
	close_site(&site);
	CHECK_NUM(crowd.timed_out, REQUESTS);
}
