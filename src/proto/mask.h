/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_MASK_H
#define PROTO_MASK_H

#include "base/buf.h"
#include "types.pb-c.h"

#include <stdbool.h>
#include <stdint.h>

/* Output masks (spire-api.md 4.0), on decoded messages and on encoded ones. A set has bit n for field n; no
 * mask is all fields; the identity (id, trust_domain: field 1) is in every set. */
enum { MASK_ALL = -1 };

/* Of a message of this type. A mask has a flag for each field, by its name, or for all of a oneof. */
uint32_t mask_of(const ProtobufCMessageDescriptor *type, const void *mask);

static inline uint32_t mask_of_entry(const Pb__EntryMask *mask)
{
	return mask_of(&pb__entry__descriptor, mask);
}

static inline uint32_t mask_of_bundle(const Pb__BundleMask *mask)
{
	return mask_of(&pb__bundle__descriptor, mask);
}

static inline uint32_t mask_of_relationship(const Pb__FederationRelationshipMask *mask)
{
	return mask_of(&pb__federation_relationship__descriptor, mask);
}

static inline bool mask_has(uint32_t set, unsigned field)
{
	return set >> field & 1;
}

/* Copies the fields of the set, without what they point to. Both messages must declare the same fields, and the set
 * must have all members of a oneof or none. */
void mask_merge(void *to, const void *from, uint32_t set);
/* Empties the fields that are not in the set. */
void mask_message(void *message, uint32_t set);

/* Appends those top-level fields of an encoded message (of fields below 32) that are in the set: nothing is decoded,
 * what is kept is copied in runs. False, and nothing appended, for bytes that are no message or too ragged for our
 * encoder to have written them. */
bool mask_copy(struct buf *out, struct span message, uint32_t set);
/* The same as an embedded message: field `number` (below 16) of what `out` holds. */
bool mask_embed(struct buf *out, unsigned number, struct span message, uint32_t set);

/* What a client compares of an encoded Entry. False as above. */
struct entry_version {
	struct span id;
	uint64_t revision, created_at;
};
bool mask_entry_version(struct span entry, struct entry_version *out);

#endif
