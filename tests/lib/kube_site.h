/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_KUBE_SITE_H
#define TESTS_LIB_KUBE_SITE_H

/* An API server of Kubernetes that says what a test has it say, over plain HTTP on loopback. A thread for each connection. */

#include "lib/test.h"

#include <netinet/in.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

enum { KUBE_PLACES = 8, KUBE_CONNECTIONS = 64 };

#define KUBE_SILENCE "-"

struct kube_site {
	struct {
		const char
			*path; /* what the request begins with, method and all: "GET /api/v1/nodes/"; before it opens */
		const char *_Atomic answer; /* "200 {...}"; "" hangs up; KUBE_SILENCE never answers */
		const char *contains;       /* text that the request must also contain, or NULL */
	} places[KUBE_PLACES]; /* the last match wins */
	int fd, port;
	atomic_bool closes; /* after each answer, without a word */
	atomic_bool resets; /* the second request on a connection gets a TCP reset */
	atomic_int connections, requests;
	pthread_mutex_t lock;
	char asked[8192]; /* the last TokenReview, under the lock */
	pthread_t accepting, threads[KUBE_CONNECTIONS];
	int fds[KUBE_CONNECTIONS];
};

struct kube_connection {
	struct kube_site *site;
	int fd;
};

/* A whole request; false: the client has gone. */
static inline bool kube_site_read(int fd, char *text, size_t room)
{
	size_t len = 0, want = SIZE_MAX;

	text[0] = '\0';
	while (len < want) {
		const char *end, *length;
		ssize_t n = read(fd, text + len, room - 1 - len);

		if (n <= 0)
			return false;
		text[len += (size_t)n] = '\0';
		end = strstr(text, "\r\n\r\n");
		length = strstr(text, "Content-Length: ");
		if (end != NULL)
			want = (size_t)(end + 4 - text) + (length == NULL ? 0 : strtoul(length + 16, NULL, 10));
	}
	return true;
}

static inline void *kube_site_serve(void *arg)
{
	struct kube_connection connection = *(struct kube_connection *)arg;
	struct kube_site *site = connection.site;
	char text[8192], head[128];
	bool goes_on = true, reused = false;

	free(arg);
	while (goes_on && kube_site_read(connection.fd, text, sizeof text)) {
		const char *answer = "404 {}";

		if (reused && site->resets) { /* dissolving the connection sends the reset and keeps the descriptor */
			(void)!connect(connection.fd, &(struct sockaddr){ AF_UNSPEC }, sizeof(struct sockaddr));
			break;
		}
		reused = true;
		site->requests++;
		pthread_mutex_lock(&site->lock);
		if (strncmp(text, "POST", 4) == 0)
			memcpy(site->asked, text, sizeof text);
		pthread_mutex_unlock(&site->lock);
		for (int i = 0; i < KUBE_PLACES; i++)
			if (site->places[i].path != NULL &&
			    strncmp(text, site->places[i].path, strlen(site->places[i].path)) == 0 &&
			    (site->places[i].contains == NULL || strstr(text, site->places[i].contains) != NULL))
				answer = site->places[i].answer;
		if (strcmp(answer, KUBE_SILENCE) == 0)
			continue;
		goes_on = !site->closes && answer[0] != '\0';
		if (answer[0] == '\0')
			break;
		snprintf(head, sizeof head, "HTTP/1.1 %.3s X\r\nContent-Length: %zu\r\n\r\n", answer,
			 strlen(answer + 4));
		send(connection.fd, head, strlen(head), MSG_NOSIGNAL);
		send(connection.fd, answer + 4, strlen(answer + 4), MSG_NOSIGNAL);
	}
	shutdown(connection.fd, SHUT_RDWR);
	return NULL;
}

static inline void *kube_site_accept(void *arg)
{
	struct kube_site *site = arg;
	int fd;

	while (site->connections < KUBE_CONNECTIONS && (fd = accept(site->fd, NULL, NULL)) >= 0) {
		struct kube_connection *connection = malloc(sizeof *connection);
		int n = site->connections++;

		*connection = (struct kube_connection){ site, fd };
		site->fds[n] = fd;
		pthread_create(&site->threads[n], NULL, kube_site_serve, connection);
	}
	return NULL;
}

static inline void kube_site_open(struct kube_site *site)
{
	struct sockaddr_in at = { .sin_family = AF_INET,
				  .sin_addr = { htonl(INADDR_LOOPBACK) },
				  .sin_port = htons((uint16_t)site->port) };
	socklen_t len = sizeof at;
	int on = 1;

	site->fd = socket(AF_INET, SOCK_STREAM, 0);
	setsockopt(site->fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
	CHECK_NUM(bind(site->fd, (struct sockaddr *)&at, len), 0);
	CHECK_NUM(listen(site->fd, KUBE_CONNECTIONS), 0);
	getsockname(site->fd, (struct sockaddr *)&at, &len);
	site->port = ntohs(at.sin_port);
	site->connections = 0;
	pthread_create(&site->accepting, NULL, kube_site_accept, site);
}

static inline const char *kube_site_asked(struct kube_site *site)
{
	pthread_mutex_lock(&site->lock); /* whoever answered is done with it */
	pthread_mutex_unlock(&site->lock);
	return site->asked;
}

/* The port stays its own: it can be opened again. */
static inline void kube_site_close(struct kube_site *site)
{
	shutdown(site->fd, SHUT_RDWR);
	pthread_join(site->accepting, NULL);
	close(site->fd);
	for (int i = 0; i < site->connections; i++) {
		shutdown(site->fds[i], SHUT_RDWR);
		pthread_join(site->threads[i], NULL);
		close(site->fds[i]);
	}
}

#endif
