/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_ENTRY_FIELDS_H
#define PROTO_ENTRY_FIELDS_H

#include "base/err.h"
#include "proto/field.h"
#include "proto/mask.h"

/* What the API, the store and the agent must know about a field of Entry beyond its descriptor. */
struct entry_field {
	const char *audit_key; /* NULL: the audit record omits the field */
	enum {
		ENTRY_UPDATED = 1 << 0,    /* an update copies it */
		ENTRY_SYNCED = 1 << 1,     /* the agent requests and caches it */
		ENTRY_NORMALIZED = 1 << 2, /* strings are stored sorted and unique; an empty message is not stored */
	} flags;
	/* Validates a client's value, after the checks of api/handlers/entry_check.c. May be NULL. */
	enum code (*check)(const Pb__Entry *entry, struct err *err);
	/* Older members drop an unknown field, so a new field needs a feature bit that no released version announces
	 * (store/store.h). This version then announces the bit, and sets the field only if all members do (V12). */
	uint64_t feature;
};

extern const struct entry_field entry_fields[32]; /* by field number, as in a set of proto/mask.h */

/* The field numbers that other code names. */
enum { ENTRY_ID = 1, ENTRY_SPIFFE_ID, ENTRY_PARENT_ID, ENTRY_SELECTORS, ENTRY_FEDERATES_WITH = 6 };
enum { ENTRY_DNS_NAMES = 10, ENTRY_ATTRIBUTES = 16 };

/* Iterates over the descriptors of the fields, by number. */
#define ENTRY_FIELDS_FOR(field)                                                                                        \
	for (const ProtobufCFieldDescriptor *field = pb__entry__descriptor.fields;                                     \
	     field < pb__entry__descriptor.fields + pb__entry__descriptor.n_fields; field++)

/* The set of the fields that have this flag. */
static inline uint32_t entry_fields_with(unsigned flag)
{
	uint32_t set = 0;

	ENTRY_FIELDS_FOR (field)
		set |= entry_fields[field->id].flags & flag ? 1u << field->id : 0;
	return set;
}

#endif
