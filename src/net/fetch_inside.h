/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_FETCH_INSIDE_H
#define NET_FETCH_INSIDE_H

#include "base/list.h"
#include "base/task.h"
#include "base/url.h"
#include "net/fetch.h"
#include "net/roots.h"

#include <curl/curl.h>

/* What fetch.c and fetch_stream.c share. */

#define GIVEN_UP "the request was canceled"

struct fetcher {
	struct link socks;
	struct loop *loop;
	struct roots *roots;
	CURLM *multi; /* NULL: nothing has been fetched yet */
	uv_timer_t timer;
};

struct transfer {
	struct fetcher *fetcher;
	const struct fetch_request *request;
	struct fetch_answer *answer;
	int64_t end_ms;
	const char *proxy; /* NULL: none */
	int fd; /* connected, for libcurl to take; -1: none */
	bool keeps; /* over a connection that is open, and it stays open */
	bool none_open; /* ...but there was none */
	CURL *easy;
	SSL_CTX **contexts; /* those whose verify callback points to this transfer, each with a reference */
	size_t n_contexts;
	struct curl_slist *headers, *dial;
	struct wait wait;
	CURLcode result;
	struct fetch_stream *stream; /* NULL: the answer is wanted whole */
	bool begun, ended; /* the head of a stream's answer is there; nothing comes any more */
	struct err refused; /* by `verify`, or by the chain's check */
	char error[CURL_ERROR_SIZE];
};

/* Loads libcurl, and the system's roots if the request needs them. The task may wait. */
enum code fetcher_ready(struct fetcher *fetcher, const struct fetch_request *request, const struct url *url,
			struct err *err);
enum code fetch_read_url(const char *text, bool plain, struct arena *arena, struct url *out, struct err *err);

/* `place` is where it leads to; what the transfer knows of it lives in the arena, for transfer_run alone. */
struct transfer *transfer_new(struct fetcher *fetcher, const struct fetch_request *request, struct url *place, struct arena *arena,
			      struct fetch_answer *out);
/* Until it has ended; a stream: until the head of its answer is there. */
enum code transfer_run(struct fetcher *fetcher, struct transfer *t, const struct url *place, const char *text, struct err *err);
enum code transfer_failed(struct transfer *t, struct err *err); /* why it has ended */
int transfer_status(const struct transfer *t);
void transfer_wake(struct transfer *t);
void transfer_end(struct fetcher *fetcher, struct transfer *t);

size_t fetch_take_lines(char *data, size_t size, size_t n, void *arg); /* libcurl's CURLOPT_WRITEFUNCTION of a stream */

#endif
