/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_GZIP_H
#define BASE_GZIP_H

#include "base/buf.h"

/* Appends `data`, which is smaller than 2 GiB, in gzip format (RFC 1952). base/gunzip.h is the reader. */
void gzip_compress(struct span data, struct buf *out);

#endif
