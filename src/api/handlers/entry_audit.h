/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_ENTRY_AUDIT_H
#define API_HANDLERS_ENTRY_AUDIT_H

#include "api/handlers/batch.h"

/* Writes the item's audit record with the entry's fields that are in the set, as the client sent them. */
void audit_entry(struct call *call, const struct batch_item *item, const Pb__Entry *entry, uint32_t set);
/* Adds a list filter, which may be NULL, to the call's audit record. */
void audit_filter(struct call *call, const Pb__ListEntriesRequest__Filter *in);

#endif
