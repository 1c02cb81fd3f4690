/* SPDX-License-Identifier: Apache-2.0 */
/* By the D-Bus Specification, "Message Protocol" and "Authentication Protocol". That an answer is of whom we have called is the system bus's care. */
#include "agent/attest/dbus.h"

#include <endian.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define BUS "org.freedesktop.DBus"
#define BY_PATH "unix:path="
enum { METHOD_CALL = 1, METHOD_RETURN, METHOD_ERROR };
enum { FIELD_PATH = 1, FIELD_INTERFACE, FIELD_MEMBER, FIELD_ERROR_NAME, FIELD_REPLY_SERIAL, FIELD_DESTINATION, FIELD_SENDER, FIELD_SIGNATURE };
enum { NO_AUTO_START = 2, PROTOCOL = 1, FIXED_HEAD = 16, PART_MAX = 64 << 10 };

static size_t aligned(size_t at, size_t to)
{
	return (at + to - 1) / to * to;
}

/* --- writing --- */

static void pad(struct buf *out, size_t to)
{
	while (out->len % to != 0)
		buf_put(out, 0);
}

static void put_number(struct buf *out, size_t number)
{
	pad(out, 4);
	buf_append(out, &(uint32_t){ htole32((uint32_t)number) }, 4);
}

static void put_text(struct buf *out, char type, const char *text)
{
	if (type == 'g')
		buf_put(out, (uint8_t)strlen(text));
	else
		put_number(out, strlen(text));
	buf_append(out, text, strlen(text) + 1);
}

static void put_field(struct buf *out, uint8_t field, const char *type, const char *text)
{
	pad(out, 8);
	buf_put(out, field);
	put_text(out, 'g', type);
	put_text(out, type[0], text);
}

static void send_call(struct dbus *bus, const struct dbus_call *call)
{
	OWN_BUF head = { 0 }, fields = { 0 }, body = { 0 };
	const char *const *text = call->texts;

	for (const char *type = call->signature; *type != '\0'; type++)
		if (*type == 'u')
			put_number(&body, call->number);
		else
			put_text(&body, *type, *text++);
	put_field(&fields, FIELD_PATH, "o", call->path);
	put_field(&fields, FIELD_INTERFACE, "s", call->interface);
	put_field(&fields, FIELD_MEMBER, "s", call->member);
	put_field(&fields, FIELD_DESTINATION, "s", call->destination);
	put_field(&fields, FIELD_SIGNATURE, "g", call->signature);
	buf_append(&head, (const uint8_t[]){ 'l', METHOD_CALL, NO_AUTO_START, PROTOCOL }, 4);
	put_number(&head, body.len);
	put_number(&head, ++bus->serial);
	put_number(&head, fields.len);
	pad(&fields, 8);
	task_conn_send(bus->conn, buf_span(&head));
	task_conn_send(bus->conn, buf_span(&fields));
	task_conn_send(bus->conn, buf_span(&body));
}

/* --- reading: beyond the end there are zeros, and the message is bad --- */

struct reader {
	struct buf *bytes;
	size_t at;
	bool is_bad;
	uint32_t answers;      /* the serial number of a call; 0: none */
	const char *signature; /* of the body */
};

static uint8_t take_byte(struct reader *r)
{
	r->is_bad |= r->at >= r->bytes->len;
	return r->is_bad ? 0 : r->bytes->data[r->at++];
}

static uint32_t take_number(struct reader *r)
{
	uint32_t number = 0;

	r->at = aligned(r->at, 4);
	for (int i = 0; i < 4; i++)
		number |= (uint32_t)take_byte(r) << 8 * (r->bytes->data[0] == 'l' ? i : 3 - i);
	return number;
}

static const char *take_text(struct reader *r, char type)
{
	size_t len = type == 'g' ? take_byte(r) : take_number(r), from = r->at;

	r->at += len;
	if (len > PART_MAX || take_byte(r) != '\0' || (type != 's' && type != 'o' && type != 'g'))
		r->is_bad = true;
	return r->is_bad ? "" : (const char *)r->bytes->data + from;
}

static void take_field(struct reader *r)
{
	uint8_t field = take_byte(r);
	char type = take_text(r, 'g')[0];

	if (field == FIELD_REPLY_SERIAL)
		r->answers = take_number(r);
	else if (field == FIELD_SIGNATURE)
		r->signature = take_text(r, type);
	else if (type == 'u')
		take_number(r);
	else
		take_text(r, type);
	r->at = aligned(r->at, 8);
}

/* The reader is left before the body. */
static enum code receive(struct io_reader in, struct buf *bytes, struct reader *r, struct err *err)
{
	size_t body, fields;

	*r = (struct reader){ .bytes = bytes, .at = 4, .signature = "" };
	bytes->len = 0;
	TRY(io_read_full(in, FIXED_HEAD, bytes, err));
	body = take_number(r);
	take_number(r); /* its own serial number */
	fields = take_number(r);
	if (body > PART_MAX || fields > PART_MAX)
		return err_set(err, CODE_INTERNAL, "D-Bus message exceeds %d bytes", PART_MAX);
	TRY(io_read_full(in, aligned(fields, 8) + body, bytes, err));
	/* Anybody may send us a signal, with any fields. */
	while ((bytes->data[1] == METHOD_RETURN || bytes->data[1] == METHOD_ERROR) && r->at < FIXED_HEAD + fields && !r->is_bad)
		take_field(r);
	return CODE_OK;
}

enum code dbus_read_reply(struct io_reader in, uint32_t serial, struct buf *answer, struct err *err)
{
	OWN_BUF bytes = { 0 };
	struct reader r;
	const char *text;

	do
		TRY(receive(in, &bytes, &r, err));
	while (r.answers != serial && !r.is_bad);
	if (r.signature[0] == 'v')
		r.signature = take_text(&r, 'g');
	text = take_text(&r, r.signature[0]);
	if (r.is_bad || bytes.data[1] == METHOD_ERROR)
		return err_set(err, CODE_INTERNAL, "%s",
			       r.is_bad ? "the D-Bus reply is malformed or is not a string" : text);
	buf_puts(answer, text);
	return CODE_OK;
}

/* --- the connection --- */

enum code dbus_call(struct dbus *bus, const struct dbus_call *call, struct buf *answer, struct err *err)
{
	send_call(bus, call);
	if (dbus_read_reply(task_conn_reader(bus->conn), bus->serial, answer, err) != CODE_OK)
		return err_wrap(err, err->code, "%s", call->member);
	return CODE_OK;
}

static enum code authenticate(struct task_conn *conn, struct err *err)
{
	OWN_BUF line = { 0 };
	char user[16];

	snprintf(user, sizeof user, "%u", (unsigned)geteuid());
	buf_put(&line, '\0');
	buf_puts(&line, "AUTH EXTERNAL ");
	buf_hex(&line, user, strlen(user));
	buf_puts(&line, "\r\n");
	task_conn_send(conn, buf_span(&line));
	TRY(io_read_line(task_conn_reader(conn), &line, err));
	if (strncmp(buf_text(&line), "OK ", 3) != 0)
		return err_set(err, CODE_INTERNAL, "D-Bus authentication failed for user %s: %.60s", user,
			       buf_text(&line));
	task_conn_send(conn, (struct span){ (const uint8_t *)"BEGIN\r\n", 7 });
	return CODE_OK;
}

enum code dbus_open(struct task_conn_options options, struct dbus *bus, struct err *err)
{
	const char *address = getenv("DBUS_SYSTEM_BUS_ADDRESS");
	OWN_BUF path = { 0 }, name = { 0 };

	if (address == NULL || address[0] == '\0')
		address = BY_PATH "/var/run/dbus/system_bus_socket";
	if (strncmp(address, BY_PATH, strlen(BY_PATH)) != 0)
		return err_set(err, CODE_INTERNAL, "DBUS_SYSTEM_BUS_ADDRESS must start with " BY_PATH);
	address += strlen(BY_PATH);
	buf_append(&path, address, strcspn(address, ",;"));
	options.unix_path = buf_text(&path);
	TRY(task_conn_open(&options, &bus->conn, err));
	TRY(authenticate(bus->conn, err));
	return dbus_call(bus, &(struct dbus_call){ BUS, "/org/freedesktop/DBus", BUS, "Hello", "" }, &name, err);
}

void dbus_done(struct dbus *bus)
{
	task_conn_close(bus->conn);
}
