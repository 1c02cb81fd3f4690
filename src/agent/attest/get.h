/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_GET_H
#define AGENT_ATTEST_GET_H

#include "agent/attest/talk.h"

/* One GET of HTTP/1.1 (RFC 9112) on a connection of its own, in a task. The server's net/fetch.h would bring libcurl into every agent. */

struct get_request {
	struct talk_to to;
	const char *tunnel;         /* HOST:PORT, if `to` is a proxy */
	const struct talk_tls *tls; /* NULL: plain */
	const char *host, *target;  /* "/pods" */
	const char *token;          /* may be NULL */
};

struct get { /* begins as { 0 } */
	int status;
	struct buf location;

	struct talk *talk;
	enum { BODY_TO_THE_END, BODY_COUNTED, BODY_CHUNKED } body;
	uint64_t left; /* of the body, or of its chunk */
};
void get_done(struct get *get);
#define OWN_GET __attribute__((cleanup(get_done))) struct get

enum code get_begin(const struct get_request *request, struct get *get, struct err *err); /* up to the body */
enum code get_check(struct get *get, struct err *err);                                    /* UNAVAILABLE with how the body begins, unless it is 200 */
enum code get_some(void *ctx, void *out, size_t room, size_t *got, struct err *err);      /* of a struct get: a json_source */
enum code get_all(struct get *get, struct buf *out, struct err *err);

#endif
