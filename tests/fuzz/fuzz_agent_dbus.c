/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's reader of D-Bus replies. The input is what the bus sends after the call with serial number 2.
 *
 * The result does not depend on how the bytes arrive. Any process may send the agent a signal, so a signal with any
 * content must not change the result. Any string comes back unchanged from a reply in either byte order. */
#include "agent/attest/dbus.h"
#include "fuzz/input.h"

#include <endian.h>

enum { SERIAL = 2, METHOD_RETURN = 2, SIGNAL = 4, PART_MAX = 64 << 10 };

static void put_number(struct buf *out, char order, size_t number)
{
	buf_append(out, &(uint32_t){ order == 'l' ? htole32((uint32_t)number) : htobe32((uint32_t)number) }, 4);
}

static void put_message(struct buf *out, char order, uint8_t type, struct span fields, struct span body)
{
	buf_append(out, (const uint8_t[]){ (uint8_t)order, type, 0, 1 }, 4);
	put_number(out, order, body.len);
	put_number(out, order, 99);
	put_number(out, order, fields.len);
	buf_append(out, fields.data, fields.len);
	buf_append(out, "\0\0\0\0\0\0\0", -fields.len % 8);
	buf_append(out, body.data, body.len);
}

/* Appends the reply's text or the error to `out`. */
static enum code read_reply(struct span bytes, size_t longest, struct buf *out)
{
	struct input_stream stream = input_stream(bytes, longest);
	struct err err = { 0 };
	enum code rc = dbus_read_reply((struct io_reader){ input_stream_read, &stream }, SERIAL, out, &err);

	if (rc == CODE_OK)
		assert(out->len <= PART_MAX && memmem(bytes.data, bytes.len, buf_text(out), out->len + 1) != NULL);
	else
		assert(out->len == 0);
	buf_puts(out, err.text);
	return rc;
}

static void check_reply(struct span bytes, size_t longest, enum code want_code, struct span want)
{
	OWN_BUF got = { 0 };

	assert(read_reply(bytes, longest, &got) == want_code && input_equal(buf_span(&got), want));
}

static void check_round_trip(struct span text, char order)
{
	OWN_BUF fields = { 0 }, body = { 0 }, reply = { 0 };

	buf_append(&fields, "\5\1u", 4);
	put_number(&fields, order, SERIAL);
	buf_append(&fields, "\10\1g\0\1v", 7);
	buf_append(&body, "\1s\0", 4);
	put_number(&body, order, text.len);
	buf_append(&body, text.data, text.len);
	buf_put(&body, '\0');
	put_message(&reply, order, METHOD_RETURN, buf_span(&fields), buf_span(&body));
	check_reply(buf_span(&reply), 50, CODE_OK, text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct span bytes = { data, size };
	const size_t skip = size < 16 ? size : 16;
	OWN_BUF result = { 0 }, after_signal = { 0 };
	enum code rc;

	if (size > PART_MAX / 2)
		return 0;
	rc = read_reply(bytes, 0, &result);
	check_reply(bytes, 1 + size % 16, rc, buf_span(&result));
	/* The signal has the header fields of the input's first message, which may include the reply serial. */
	put_message(&after_signal, 'l', SIGNAL, (struct span){ data + skip, size - skip }, bytes);
	buf_append(&after_signal, data, size);
	check_reply(buf_span(&after_signal), 0, rc, buf_span(&result));
	check_round_trip((struct span){ data, strnlen((const char *)data, size) }, size % 2 == 0 ? 'l' : 'B');
	return 0;
}
