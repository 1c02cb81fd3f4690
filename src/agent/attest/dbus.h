/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_DBUS_H
#define AGENT_ATTEST_DBUS_H

#include "net/task_conn.h"

/* As much of D-Bus as it takes to call methods that answer with one text. In a task. */

struct dbus { /* begins as { 0 } */
	struct task_conn *conn;
	uint32_t serial;
};
void dbus_done(struct dbus *bus);
#define OWN_DBUS __attribute__((cleanup(dbus_done))) struct dbus

/* Connects to the system bus, or to $DBUS_SYSTEM_BUS_ADDRESS. */
enum code dbus_open(struct task_conn_options options, struct dbus *bus, struct err *err);

struct dbus_call {
	const char *destination, *path, *interface, *member;
	const char *signature; /* "u" is `number`, each "s" the next of `texts` */
	uint32_t number;
	const char *texts[2];
};
enum code dbus_call(struct dbus *bus, const struct dbus_call *call, struct buf *answer, struct err *err); /* a string or a path, also in a variant */

/* The second half of dbus_call: skips messages up to the reply to call `serial`, and appends its text to `answer`. */
enum code dbus_read_reply(struct io_reader in, uint32_t serial, struct buf *answer, struct err *err);

#endif
