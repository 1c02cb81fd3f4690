/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_H2_INSIDE_H
#define GRPC_H2_INSIDE_H

#include "base/list.h"
#include "grpc/h2.h"
#include "net/conn.h"
#include "net/slab.h"

#include <nghttp2/nghttp2.h>

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* What only h2*.c share. On the connection's thread. */

/* A session's place in the slab: h2_memory.c. */
struct h2_slot {
	uint8_t *bytes; /* H2_SLAB of them; NULL: it has none */
	bool has_session, has_frame;
};

struct h2 {
	struct conn *conn;
	nghttp2_session *session; /* NULL before the TLS handshake is done: who never ends it costs little */
	struct slab *slab;
	struct h2_slot slot;
	uint32_t streams_max;
	size_t headers_max;
	const struct h2_events *events;
	void *ctx;
	struct link streams;
	size_t backlog;
	double tokens;
	int64_t tokens_ms;
	uint32_t free_resets; /* see charge_reset */
	int64_t max_age_ms; /* of the options */
	/* clock_mono_ms; INT64_MAX: does not apply */
	int64_t leave_ms; /* for calls in flight once its age is over */
	int64_t settings_by_ms, age_ms, heard_ms, ping_ms, drain_ms, finish_ms, wake_ms, ack_ms, probe_ms;
	bool reading, pinged; /* in conn_data; by what that reads */
	bool sent_since_ping, drains, dead;
	bool is_closed_by_client;
	bool is_too_old; /* its age has set finish_ms */
};

struct h2_stream {
	struct link link;
	struct h2 *h2;
	int32_t id;
	void *user;          /* NULL before `begin` */
	struct arena *arena; /* before `begin` */
	struct header *headers, **headers_end;
	unsigned seen; /* of them: h2_header_fits */
	size_t headers_size;
	struct h2_chunk *first, **last; /* of the answer: h2_send.c */
	size_t queued;
	struct header *trailers; /* one block */
	bool client_ended, responded, finished, deferred;
	bool has_sent_headers; /* the response has left the queue */
};

/* --- h2.c --- */

void h2_hold(struct h2 *h2, ptrdiff_t bytes); /* more memory, or less, is taken by its streams */

/* --- h2_send.c: answers --- */

void h2_set_send_callbacks(nghttp2_session_callbacks *callbacks);
void h2_free_answer(struct h2_stream *stream); /* what of it waits here */

/* --- h2_memory.c, h2_request.c --- */

nghttp2_mem h2_memory(struct h2_slot *slot); /* of one session, which the slot outlives; NULL: all from malloc */

/* A request's headers one by one: may this one stand there? `seen` begins as 0 and is theirs. After the last one: is what a
 * request needs among them? No: the stream is reset with PROTOCOL_ERROR. */
bool h2_header_fits(unsigned *seen, const uint8_t *name, size_t name_len, const uint8_t *value, size_t value_len);
bool h2_headers_are_whole(unsigned seen);

#endif
