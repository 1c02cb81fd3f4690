/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PLUGIN_HOST_SERVICES_H
#define PLUGIN_HOST_SERVICES_H

#include "base/arena.h"
#include "base/err.h"

#include <protobuf-c/protobuf-c.h>

/* What plugins may ask of the program that has started them. */

struct host_question {
	const void *request;
	void *reply; /* empty at first */
	struct arena *arena;
	struct err *err;
};

struct host_method {
	const char *name;
	const ProtobufCMessageDescriptor *request, *reply;
	enum code (*answer)(struct host_question *q); /* in a task of the host's loop */
};

struct host_service {
	const char *name;
	const struct host_method *methods; /* ended by one without a name */
};

extern const struct host_service host_metrics, host_identity_provider, host_agent_store;

/* Those of this program, beside its plugin_table; ended by NULL. */
extern const struct host_service *const host_services[];

#endif
