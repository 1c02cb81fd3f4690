/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_HTTP_BODY_H
#define NET_HTTP_BODY_H

#include "base/io.h"
#include "base/own.h"
#include "net/http_head.h"

/* Undoes the Content-Encoding of a response, for both HTTP clients. An object store returns an object as it was stored,
 * whatever the client accepts. A body that is labeled gzip but lacks gzip's magic number passes unchanged, as does a
 * body with a label that is no compression. Other compression formats fail with UNAVAILABLE, by name. */
struct http_body;

/* `*out` reads the decoded body, and fails with RESOURCE_EXHAUSTED after `max` decompressed bytes. `*state` can be NULL
 * afterwards, and must be freed after the last read. */
enum code http_body_open(const struct http_head *head, struct io_reader raw, size_t max, struct http_body **state,
			 struct io_reader *out, struct err *err);
void http_body_free(struct http_body *body); /* accepts NULL */
OWNABLE_STRUCT(http_body, http_body_free)

/* The same for a body in memory, in place. */
enum code http_body_decode(const struct http_head *head, struct buf *body, size_t max, struct err *err);

#endif
