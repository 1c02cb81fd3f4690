/* SPDX-License-Identifier: Apache-2.0 */
#include "net/http_body.h"

#include "base/gunzip.h"
#include "base/io_source.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { READ_SIZE = 16 << 10 };

struct http_body {
	struct gunzip *gunzip;
	size_t max, len;
};

static enum code read_decoded(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct http_body *body = ctx;
	struct err why = { 0 };
	enum code rc = gunzip_read(body->gunzip, out, room, got, &why);

	if (rc != CODE_OK) /* the next response can be whole */
		return err_set(err, rc == CODE_INVALID_ARGUMENT ? CODE_UNAVAILABLE : rc, "%s", why.text);
	body->len += *got;
	if (body->len > body->max)
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "the response is larger than %zu bytes", body->max);
	return CODE_OK;
}

enum code http_body_open(const struct http_head *head, struct io_reader raw, size_t max, struct http_body **state,
			 struct io_reader *out, struct err *err)
{
	static const char *const unsupported[] = { "br", "compress", "deflate", "zstd" };
	const char *coding = http_head_field(head, "Content-Encoding");

	*state = NULL;
	*out = raw;
	for (size_t i = 0; coding != NULL && i < sizeof unsupported / sizeof *unsupported; i++)
		if (strcasecmp(coding, unsupported[i]) == 0)
			return err_set(err, CODE_UNAVAILABLE,
				       "the response has Content-Encoding: %s; serve it uncompressed or with gzip",
				       unsupported[i]);
	if (coding == NULL || strcasestr(coding, "gzip") == NULL) /* also x-gzip, and S3's "aws-chunked,gzip" */
		return CODE_OK;
	*state = xcalloc(1, sizeof **state);
	**state = (struct http_body){ .gunzip = gunzip_new(raw, "the response"), .max = max };
	*out = (struct io_reader){ read_decoded, *state };
	return CODE_OK;
}

void http_body_free(struct http_body *body)
{
	if (body != NULL)
		gunzip_free(body->gunzip);
	free(body);
}

enum code http_body_decode(const struct http_head *head, struct buf *body, size_t max, struct err *err)
{
	struct span bytes = buf_span(body);
	OWN_STRUCT(http_body) state = NULL;
	OWN_BUF compressed = { 0 };
	struct io_reader in;

	if (body->len == 0)
		return CODE_OK;
	TRY(http_body_open(head, io_from_span(&bytes), max, &state, &in, err));
	if (state == NULL)
		return CODE_OK;
	compressed = *body;
	*body = (struct buf){ 0 };
	for (size_t got = 1; got > 0; body->len += got) {
		buf_reserve(body, READ_SIZE);
		TRY(in.read(in.ctx, body->data + body->len, READ_SIZE, &got, err));
	}
	return CODE_OK;
}
