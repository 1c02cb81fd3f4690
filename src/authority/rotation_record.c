/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/rotation_record.h"

#include "proto/pb.h"
#include "store/codec.h"

#include <string.h>

#define JOURNAL_NAME "ca-rotation"

enum code rotation_record_read(struct view *view, struct arena *arena, Pb__RotationRecord **out, struct err *err)
{
	struct span bytes = { 0 };
	struct err failure = { 0 };
	Pb__RotationRecord *record;
	Pb__Journal *journal;
	enum code rc = view_journal(view, JOURNAL_NAME, arena, &journal, &failure);

	if (rc != CODE_OK && rc != CODE_NOT_FOUND)
		return err_set(err, rc, "%s", failure.text);
	if (rc == CODE_OK && journal->n_jwt == 1)
		bytes = pb_span(journal->jwt[0]->public_key);
	record = bytes.len == 0 ? pb_new(&pb__rotation_record__descriptor, arena)
				: message_unpack(&pb__rotation_record__descriptor, bytes, arena);
	if (record == NULL)
		return err_set(err, CODE_DATA_LOSS, "the record of the last CA rotation is damaged");
	*out = record;
	return CODE_OK;
}

bool rotation_record_has(const Pb__RotationRecord *record, const char *id)
{
	for (size_t i = 0; i < record->n_ids; i++)
		if (strcmp(record->ids[i], id) == 0)
			return true;
	return false;
}

Pb__JournalSet *rotation_record_write(const Pb__RotationRecord *record, int64_t expires_at, struct arena *arena)
{
	Pb__Journal__JWTAuthority *entry = pb_new(&pb__journal__jwtauthority__descriptor, arena);
	Pb__JournalSet *set = pb_new(&pb__journal_set__descriptor, arena);

	entry->authority_id = JOURNAL_NAME;
	entry->public_key = pb_bytes(message_pack_arena(record, arena));
	entry->not_after = expires_at;
	entry->status = PB__JOURNAL__STATUS__OLD;
	set->node = JOURNAL_NAME;
	set->journal = pb_new(&pb__journal__descriptor, arena);
	set->journal->jwt = arena_memdup(arena, &entry, sizeof entry);
	set->journal->n_jwt = 1;
	return set;
}
