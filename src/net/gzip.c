/* SPDX-License-Identifier: Apache-2.0 */
#include "net/gzip.h"

#include <string.h>
#include <zlib.h>

enum { CHUNK = 16 << 10, GZIP_ONLY = 16 + MAX_WBITS };

/* Produces one chunk at a time, so the output never exceeds `max` by more than a chunk. */
static enum code decompress(z_stream *z, struct buf *out, size_t max, struct err *err)
{
	for (int status = Z_OK; status != Z_STREAM_END || z->avail_in > 0;) {
		if (status == Z_STREAM_END && inflateReset(z) != Z_OK)
			return err_set(err, CODE_INTERNAL, "gzip: invalid header");
		buf_reserve(out, CHUNK);
		z->next_out = out->data + out->len;
		z->avail_out = CHUNK;
		status = inflate(z, Z_NO_FLUSH);
		if (status == Z_BUF_ERROR)
			return err_set(err, CODE_UNAVAILABLE, "gzip: unexpected EOF");
		if (status != Z_OK && status != Z_STREAM_END)
			return err_set(err, CODE_UNAVAILABLE, "gzip: %s", z->msg != NULL ? z->msg : zError(status));
		out->len += CHUNK - z->avail_out;
		if (out->len > max)
			return err_set(err, CODE_RESOURCE_EXHAUSTED, "the response is larger than %zu bytes", max);
	}
	return CODE_OK;
}

enum code gzip_decode_body(const struct http_head *head, struct buf *body, size_t max, struct err *err)
{
	const char *coding = http_head_field(head, "Content-Encoding");
	z_stream z = { .next_in = body->data, .avail_in = (uInt)body->len };
	OWN_BUF compressed = { 0 };
	enum code rc;

	if (coding == NULL || strcasecmp(coding, "gzip") != 0 || body->len < 2 ||
	    memcmp(body->data, "\x1f\x8b", 2) != 0)
		return CODE_OK;
	if (inflateInit2(&z, GZIP_ONLY) != Z_OK)
		return err_set(err, CODE_INTERNAL, "gzip: out of memory");
	compressed = *body;
	*body = (struct buf){ 0 };
	rc = decompress(&z, body, max, err);
	inflateEnd(&z);
	return rc;
}
