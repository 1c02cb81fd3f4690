/* SPDX-License-Identifier: Apache-2.0 */
#include "base/gzip.h"

#include "base/arena.h"

#include <assert.h>

#define ZLIB_CONST
#include <zlib.h>

enum { GZIP_WINDOW = MAX_WBITS + 16, MEMORY_LEVEL = 8 };

void gzip_compress(struct span data, struct buf *out)
{
	z_stream stream = { .next_in = data.data, .avail_in = (uInt)data.len };
	int rc;

	assert(data.len <= INT32_MAX);
	if (deflateInit2(&stream, Z_DEFAULT_COMPRESSION, Z_DEFLATED, GZIP_WINDOW, MEMORY_LEVEL, Z_DEFAULT_STRATEGY) !=
	    Z_OK)
		out_of_memory(0);
	stream.avail_out = (uInt)deflateBound(&stream, data.len);
	buf_reserve(out, stream.avail_out);
	stream.next_out = out->data + out->len;
	rc = deflate(&stream, Z_FINISH);
	assert(rc == Z_STREAM_END); /* the output has room for deflateBound bytes */
	out->len += stream.total_out;
	deflateEnd(&stream);
}
