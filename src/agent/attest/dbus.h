/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_DBUS_H
#define AGENT_ATTEST_DBUS_H

#include "agent/attest/talk.h"

/* As much of D-Bus as it takes to call methods that answer with one text. In a task. */

struct dbus { /* begins as { 0 } */
	struct talk *talk;
	uint32_t serial;
};
void dbus_done(struct dbus *bus);
#define OWN_DBUS __attribute__((cleanup(dbus_done))) struct dbus

enum code dbus_open(struct talk_to to, struct dbus *bus, struct err *err); /* the system's, or that of $DBUS_SYSTEM_BUS_ADDRESS */

struct dbus_call {
	const char *destination, *path, *interface, *member;
	const char *signature; /* "u" is `number`, each "s" the next of `texts` */
	uint32_t number;
	const char *texts[2];
};
enum code dbus_call(struct dbus *bus, const struct dbus_call *call, struct buf *answer, struct err *err); /* a string or a path, also in a variant */

#endif
