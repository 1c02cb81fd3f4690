/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_FAKE_HTTP_H
#define TESTS_LIB_FAKE_HTTP_H

/* An HTTP/1.1 server for the agent's unit tests. It records the request lines and sends one fixed response. */

#include "lib/agent_fixture.h"

static struct {
	int listen_fd, fd; /* fd -1: no client */
	const char *request, *response;
	const char *requests; /* the first line of each, with a newline */
} http;

static inline void fake_http_serve(void)
{
	char bytes[1024];
	ssize_t len;

	if (http.fd < 0) {
		http.fd = accept4(http.listen_fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
		http.request = "";
	}
	if (http.fd < 0 || (len = read(http.fd, bytes, sizeof bytes)) <= 0)
		return;
	http.request = FORMAT("%s%.*s", http.request, (int)len, bytes);
	if (strstr(http.request, "\r\n\r\n") == NULL)
		return;
	http.requests = FORMAT("%s%.*s\n", http.requests, (int)strcspn(http.request, "\r"), http.request);
	CHECK_NUM(write(http.fd, http.response, strlen(http.response)), strlen(http.response));
	close(http.fd);
	http.fd = -1;
}

static inline void fake_http_respond(int status, const char *body)
{
	http.response = FORMAT("HTTP/1.1 %d Status\r\nContent-Length: %zu\r\n\r\n%s", status, strlen(body), body);
	http.requests = "";
}

static inline void fake_http_start(int listen_fd)
{
	if (http.listen_fd > 0)
		close(http.listen_fd);
	http.listen_fd = listen_fd;
	http.fd = -1;
	fake_http_respond(404, "");
	serve_peers = fake_http_serve;
}

/* Returns the path of the socket. */
static inline const char *fake_http_start_unix(const char *name)
{
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	struct sockaddr_un address = { .sun_family = AF_UNIX };

	snprintf(address.sun_path, sizeof address.sun_path, "%s", path_of(name));
	CHECK(bind(fd, (struct sockaddr *)&address, sizeof address) == 0 && listen(fd, 16) == 0);
	fake_http_start(fd);
	return path_of(name);
}

#endif
