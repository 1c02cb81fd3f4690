/* SPDX-License-Identifier: Apache-2.0 */
/* An agent with more than 500 entries compares only their versions: ID, revision number and creation second. SPIRE
 * reuses a version in two cases, and its agent then keeps the outdated entry. So the revision number also increases:
 *
 * - when a trust domain is dissociated from the entry;
 * - when the entry is deleted and created again within its creation second. For that second, the deleted entry leaves
 *   a tombstone among the stored request IDs, which expire automatically.
 *
 * A store with fewer entries numbers revisions exactly as SPIRE does. Its agents compare versions only if their entries
 * exceed 4 MiB. */
#include "store/state.h"

#include "base/little_endian.h"

#include <string.h>

enum { PAGED_FROM = 500 };
#define TOMBSTONES "deleted entries" /* in place of a caller, which is empty or a SPIFFE ID */

int64_t creation_s(int64_t stamp_ms)
{
	return (stamp_ms + 500) / 1000;
}

int64_t entry_creation_s(const struct store *store)
{
	return creation_s(store->now_ms);
}

bool entry_versions_matter(const struct store *store)
{
	return store->unique_versions && store->numbers[N_ENTRIES] >= PAGED_FROM;
}

static struct span id_of(const Pb__Entry *entry)
{
	return (struct span){ (const uint8_t *)entry->id, strlen(entry->id) };
}

enum code entry_leave_tombstone(struct store *store, const Pb__Entry *entry, struct err *err)
{
	uint8_t revision[8];

	if (!entry_versions_matter(store) || entry->created_at != entry_creation_s(store))
		return CODE_OK;
	le_put64(revision, (uint64_t)entry->revision_number);
	return request_note_put(store, TOMBSTONES, id_of(entry), (struct span){ revision, sizeof revision },
				entry->created_at * 1000 + 500, err);
}

enum code entry_first_revision(struct store *store, const Pb__Entry *entry, int64_t *out, struct err *err)
{
	struct span revision;

	TRY(request_note_get(store, TOMBSTONES, id_of(entry), &revision, err));
	*out = revision.len == 8 ? (int64_t)le_get64(revision.data) + 1 : 0;
	return CODE_OK;
}
