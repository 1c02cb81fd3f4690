/* SPDX-License-Identifier: Apache-2.0 */
/* A stream is a transfer that its task leaves with libcurl when the head of the answer is there. What comes waits in `lines`; when that is
 * as much as a line may have, libcurl reads no more until the task has taken some. */
#include "net/fetch_inside.h"

#include "base/arena.h"

#include <stdlib.h>
#include <string.h>

struct fetch_stream {
	struct fetcher *fetcher;
	struct transfer *transfer;
	struct fetch_answer answer; /* its headers */
	struct buf lines;
	size_t at, searched; /* what the task has taken; where no line ends */
	bool paused;
};

size_t fetch_take_lines(char *data, size_t size, size_t n, void *arg)
{
	struct transfer *t = arg;
	struct fetch_stream *s = t->stream;

	s->paused = s->lines.len - s->at >= t->request->max;
	if (s->paused)
		return CURL_WRITEFUNC_PAUSE;
	buf_append(&s->lines, data, size * n);
	transfer_wake(t);
	return size * n;
}

enum code fetch_open(struct fetcher *f, const struct fetch_request *request, struct fetch_stream **out, int *status, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new(); /* a proxy's name is copied by libcurl */
	OWN_STRUCT(fetch_stream) s = NULL;
	struct url place;

	TRY(fetch_read_url(request->url, request->plain, arena, &place, err));
	TRY(fetcher_ready(f, request, &place, err));
	s = xcalloc(1, sizeof *s);
	s->fetcher = f;
	s->transfer = transfer_new(f, request, &place, arena, &s->answer);
	s->transfer->stream = s;
	TRY(transfer_run(f, s->transfer, &place, request->url, err));
	*status = transfer_status(s->transfer);
	*out = TAKE(s);
	return CODE_OK;
}

/* Drops what the task has taken, not at every line: the rest has to be moved. */
static void make_room(struct fetch_stream *s)
{
	if (s->at > s->lines.len / 2) {
		buf_consume(&s->lines, s->at);
		s->searched -= s->at;
		s->at = 0;
	}
	if (s->paused && s->lines.len - s->at < s->transfer->request->max) {
		s->paused = false;
		curl_easy_pause(s->transfer->easy, CURLPAUSE_CONT); /* more may be in `lines` when it returns */
	}
}

static bool find_line(struct fetch_stream *s, struct span *line)
{
	const uint8_t *begin = s->lines.data + s->at, *end;

	if (s->lines.len == s->searched)
		return false;
	end = memchr(s->lines.data + s->searched, '\n', s->lines.len - s->searched);
	s->searched = end == NULL ? s->lines.len : (size_t)(end - s->lines.data) + 1;
	if (end == NULL)
		return false;
	*line = (struct span){ begin, (size_t)(end - begin) };
	s->at = s->searched;
	return true;
}

enum code fetch_line(struct fetch_stream *s, int64_t deadline_ms, struct span *line, struct err *err)
{
	struct transfer *t = s->transfer;
	enum code rc;

	for (;;) {
		make_room(s);
		if (find_line(s, line))
			return CODE_OK;
		if (s->lines.len - s->at >= t->request->max)
			return err_set(err, CODE_RESOURCE_EXHAUSTED, "a line of the response is longer than %zu bytes",
				       t->request->max);
		if (t->ended && t->result != CURLE_OK)
			return transfer_failed(t, err);
		if (t->ended) {
			*line = (struct span){ s->lines.len == s->at ? NULL : s->lines.data + s->at, s->lines.len - s->at };
			s->at = s->searched = s->lines.len;
			return CODE_OK;
		}
		t->wait = (struct wait){ 0 };
		rc = task_wait(&t->wait, deadline_ms);
		if (rc != CODE_OK)
			return err_set(err, rc, rc == CODE_DEADLINE_EXCEEDED ? "timed out waiting for data" : GIVEN_UP);
	}
}

const struct fetch_answer *fetch_stream_head(const struct fetch_stream *s)
{
	return &s->answer;
}

void fetch_close(struct fetch_stream *s)
{
	if (s == NULL)
		return;
	transfer_end(s->fetcher, s->transfer);
	fetch_answer_done(&s->answer);
	buf_done(&s->lines);
	free(s);
}
