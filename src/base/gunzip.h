/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_GUNZIP_H
#define BASE_GUNZIP_H

#include "base/io.h"
#include "base/own.h"

#include <stdbool.h>

/* A stream that decompresses its source if that is in gzip format (RFC 1952, one or more members), and otherwise
 * passes it on unchanged. The caller limits how much it reads. */
struct gunzip;

/* Whether data that begins with `head` is in gzip format. */
bool gunzip_applies(struct span head);

/* `name` appears in errors, and must outlive the stream. */
struct gunzip *gunzip_new(struct io_reader source, const char *name);
void gunzip_free(struct gunzip *stream);
OWNABLE_STRUCT(gunzip, gunzip_free)

/* The `read` of a struct io_reader. INVALID_ARGUMENT if the compressed data is damaged or truncated. */
enum code gunzip_read(void *stream, void *out, size_t room, size_t *got, struct err *err);

#endif
