/* SPDX-License-Identifier: Apache-2.0 */
#include "base/io.h"

enum { LONGEST_LINE = 16 << 10 };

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
