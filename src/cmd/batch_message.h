/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_BATCH_MESSAGE_H
#define CMD_BATCH_MESSAGE_H

#include "proto/field.h"
#include "proto/pb.h"
#include "types.pb-c.h"

/* Each of SPIRE's batch requests has its items in field 1, and each response has results that begin with a status. */

static inline void *batch_request(const ProtobufCMessageDescriptor *type, const void **items, size_t n,
				  struct arena *arena)
{
	void *request = pb_new(type, arena);

	*(const void ***)field_value(request, &type->fields[0]) = items;
	*field_count(request, &type->fields[0]) = n;
	return request;
}

static inline const Pb__Status *batch_status(const ProtobufCMessage *reply, size_t i) /* NULL: there is none */
{
	size_t n;
	ProtobufCMessage **results = field_items(reply, &reply->descriptor->fields[0], &n);

	return i < n ? *(Pb__Status **)field_value(results[i], &results[i]->descriptor->fields[0]) : NULL;
}

#endif
