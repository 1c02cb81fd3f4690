/* SPDX-License-Identifier: Apache-2.0 */
/* One row for each field of Entry in types.proto. ENTRY_UPDATED and ENTRY_NORMALIZED of a released field never change,
 * because all members must store the same bytes. tests/unit/test_entry_feature.c replaces the table, so this file
 * exports nothing else. */
#include "proto/entry_fields.h"

#include <string.h>

static enum code check_hint(const Pb__Entry *entry, struct err *err)
{
	enum { HINT_MAX = 1024 };

	if (strlen(entry->hint) > HINT_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "hint is too long, max length is %d characters", HINT_MAX);
	return CODE_OK;
}

const struct entry_field entry_fields[32] = {
	[1] = { "entry_id" },
	[2] = { "spiffe_id", ENTRY_UPDATED | ENTRY_SYNCED },
	[3] = { "parent_id", ENTRY_UPDATED },
	[4] = { "selectors", ENTRY_UPDATED | ENTRY_SYNCED },
	[5] = { "x509_svid_ttl", ENTRY_UPDATED | ENTRY_SYNCED },
	[6] = { "federates_with", ENTRY_UPDATED | ENTRY_SYNCED | ENTRY_NORMALIZED },
	[7] = { "admin", ENTRY_UPDATED | ENTRY_SYNCED },
	[8] = { "downstream", ENTRY_UPDATED | ENTRY_SYNCED },
	[9] = { "expires_at", ENTRY_UPDATED | ENTRY_SYNCED },
	[10] = { "dns_name", ENTRY_UPDATED | ENTRY_SYNCED },
	[11] = { "revision_number", ENTRY_SYNCED },
	[12] = { "store_svid", ENTRY_UPDATED | ENTRY_SYNCED },
	[13] = { "jwt_svid_ttl", ENTRY_UPDATED | ENTRY_SYNCED },
	[14] = { "hint", ENTRY_UPDATED | ENTRY_SYNCED, check_hint },
	[15] = { "created_at", ENTRY_SYNCED },
	[ENTRY_ATTRIBUTES] = { NULL, ENTRY_UPDATED | ENTRY_SYNCED | ENTRY_NORMALIZED },
};
