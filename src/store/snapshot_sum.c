/* SPDX-License-Identifier: Apache-2.0 */
/* The digest of a snapshot's content: see snapshot_sum.h. */
#include "store/snapshot_sum.h"

#include "store/state.h"

struct span snapshot_content(enum snapshot_kind kind, struct span blob, struct arena *arena)
{
	Pb__Entry *entry;

	if (kind != SNAPSHOT_ENTRY)
		return blob;
	entry = message_unpack(&pb__entry__descriptor, blob, arena);
	if (entry == NULL)
		return (struct span){ 0 };
	entry->revision_number = 0;
	return message_pack_arena(entry, arena);
}

enum code snapshot_sum(struct hasher *hasher, uint64_t sum[4], enum snapshot_kind kind, struct span blob,
		       const char *where, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const uint8_t tag = (uint8_t)kind;
	uint8_t hash[32];

	blob = snapshot_content(kind, blob, arena);
	if (blob.data == NULL)
		return err_set(err, CODE_DATA_LOSS, "an entry in '%s' is damaged", where);
	hasher_begin(hasher);
	hasher_add(hasher, &tag, sizeof tag);
	hasher_add(hasher, blob.data, blob.len);
	hasher_end(hasher, hash);
	digest_move(sum, hash, true);
	return CODE_OK;
}
