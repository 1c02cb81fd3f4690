/* SPDX-License-Identifier: Apache-2.0 */
#include "base/io.h"

#include "base/secret.h"

enum { LONGEST_LINE = 16 << 10, COPY_BUFFER = 64 << 10 };

enum code io_read_up_to(struct io_reader in, void *out, size_t len, size_t *got, struct err *err)
{
	size_t n = 1;

	for (*got = 0; *got < len && n > 0; *got += n)
		TRY(in.read(in.ctx, (uint8_t *)out + *got, len - *got, &n, err));
	return CODE_OK;
}

enum code io_copy(struct io_reader in, struct io_writer out, struct err *err)
{
	OWN_SECRET bytes = { 0 };

	buf_reserve(&bytes, COPY_BUFFER);
	for (;;) {
		TRY(in.read(in.ctx, bytes.data, COPY_BUFFER, &bytes.len, err));
		if (bytes.len == 0)
			return CODE_OK;
		TRY(out.write(out.ctx, buf_span(&bytes), err));
	}
}

enum code io_read_full(struct io_reader in, size_t len, struct buf *out, struct err *err)
{
	buf_reserve(out, len);
	for (size_t got = 0; len > 0; len -= got) {
		TRY(in.read(in.ctx, out->data + out->len, len, &got, err));
		if (got == 0)
			return err_set(err, CODE_UNAVAILABLE, "unexpected EOF");
		out->len += got;
	}
	return CODE_OK;
}

enum code io_read_line(struct io_reader in, struct buf *line, struct err *err)
{
	line->len = 0;
	do {
		if (line->len == LONGEST_LINE)
			return err_set(err, CODE_UNAVAILABLE, "response line exceeds %d bytes", LONGEST_LINE);
		TRY(io_read_full(in, 1, line, err));
	} while (line->data[line->len - 1] != '\n');
	line->len -= line->len > 1 && line->data[line->len - 2] == '\r' ? 2 : 1;
	return CODE_OK;
}
