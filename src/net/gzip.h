/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_GZIP_H
#define NET_GZIP_H

#include "net/http_head.h"

/* Decompresses the body of a response in place if its Content-Encoding is gzip (RFC 1952, one or more members).
 * RESOURCE_EXHAUSTED if the result would exceed `max` bytes. The clients send no Accept-Encoding, but object stores
 * return an object as it was stored. A body without gzip's magic number is left as it is: some servers mislabel it. */
enum code gzip_decode_body(const struct http_head *head, struct buf *body, size_t max, struct err *err);

#endif
