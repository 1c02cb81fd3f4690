/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_RELATIONSHIP_CHECK_H
#define API_HANDLERS_RELATIONSHIP_CHECK_H

#include "api/call/call.h"

/* Checks a client's federation relationship in SPIRE's order and with its texts. *out is a copy as the state stores
 * it. */
enum code relationship_from_proto(struct call *call, const Pb__FederationRelationship *from,
				  Pb__FederationRelationship **out, struct err *err);

/* The fields of the audit record: those of the set (proto/mask.h), as the client sent them. */
const struct log_pair *audit_relationship(struct call *call, const Pb__FederationRelationship *from, uint32_t set);

#endif
