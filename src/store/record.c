/* SPDX-License-Identifier: Apache-2.0 */
#include "store/record.h"

#include "proto/pb.h"
#include "store/codec.h"
#include "store/reader.h"
#include "store/state.h"

#include <string.h>

enum code record_read(struct db *db, const char *name, const ProtobufCMessageDescriptor *type, struct arena *arena,
		      void *out, struct err *err)
{
	struct span bytes = { 0 };
	Pb__Journal *journal;
	void *record;

	TRY(query_message(db, SQL_JOURNAL_GET, TEXT(name), &pb__journal__descriptor, "the record", arena, &journal,
			  err));
	if (journal != NULL && journal->n_jwt == 1)
		bytes = pb_span(journal->jwt[0]->public_key);
	record = bytes.len == 0 ? pb_new(type, arena) : message_unpack(type, bytes, arena);
	memcpy(out, &record, sizeof record);
	return record != NULL ? CODE_OK : err_set(err, CODE_DATA_LOSS, "the record '%s' is damaged", name);
}

enum code view_record(struct view *view, const char *name, const ProtobufCMessageDescriptor *type, struct arena *arena,
		      void *out, struct err *err)
{
	return record_read(view->db, name, type, arena, out, err);
}

const char *record_of_ca_handover(const uint8_t pin[32], struct arena *arena)
{
	return arena_printf(arena, "ca-handover-%s", arena_hex(arena, pin, 32));
}

enum code view_ca_handover(struct view *view, const uint8_t pin[32], struct arena *arena, Pb__CaHandover **out,
			   struct err *err)
{
	TRY(view_record(view, record_of_ca_handover(pin, arena), &pb__ca_handover__descriptor, arena, out, err));
	return (*out)->content.len > 0 ? CODE_OK : err_set(err, CODE_NOT_FOUND, "this root has signed no CA handover");
}

Pb__JournalSet *record_write(const char *name, const void *message, int64_t expires_at, struct arena *arena)
{
	Pb__Journal__JWTAuthority *entry = pb_new(&pb__journal__jwtauthority__descriptor, arena);
	Pb__JournalSet *set = pb_new(&pb__journal_set__descriptor, arena);

	entry->authority_id = name;
	entry->public_key = pb_bytes(message_pack_arena(message, arena));
	entry->not_after = expires_at;
	entry->status = PB__JOURNAL__STATUS__OLD;
	set->node = name;
	set->journal = pb_new(&pb__journal__descriptor, arena);
	set->journal->jwt = arena_memdup(arena, &entry, sizeof entry);
	set->journal->n_jwt = 1;
	return set;
}
