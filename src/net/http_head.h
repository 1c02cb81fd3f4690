/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_HTTP_HEAD_H
#define NET_HTTP_HEAD_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

/* The head of an HTTP/1.1 message: its start line and header fields (RFC 9112, sections 2 and 5). The server (http.h)
 * and both clients (fetch.h, http_client.h) use this parser. As in Go, a line may end with LF or CRLF. */

enum { HTTP_RESPONSE_HEAD_MAX = 64 << 10, HTTP_REDIRECTS_MAX = 10 }; /* limits of both clients */

struct http_head {
	char *start_line;
	struct http_field *fields;
	int64_t content_length; /* -1 if absent */
};

/* Returns the length of the head at the start of `text`, including the empty line, or 0 if it is incomplete. */
size_t http_head_length(struct span text);

/* Copies the head into the arena. Fails as http_head_malformed does on a NUL, a field with a CR or without a colon, an
 * invalid Content-Length, or differing values of Content-Length or Transfer-Encoding. */
enum code http_head_parse(struct span text, struct arena *arena, struct http_head *out, struct err *err);

/* Returns the value of the first field with this case-insensitive name, or NULL. */
const char *http_head_field(const struct http_head *head, const char *name);

/* Sets UNAVAILABLE, with a text for clients that quotes the start of `text`. */
#define http_head_malformed(err, text) err_set(err, CODE_UNAVAILABLE, "malformed HTTP response \"%.60s\"", text)

#endif
