/* SPDX-License-Identifier: Apache-2.0 */
#include "store/object.h"

#include "proto/pb.h"
#include "store/history.h"
#include "store/reader.h"
#include "store/snapshot_token.h"

#include <openssl/sha.h>
#include <stddef.h>
#include <string.h>

static const struct {
	const ProtobufCMessageDescriptor *type;
	size_t offset; /* in ObjectValue */
	enum sql get;  /* by name; the message is the last column */
} kinds[] = {
	[PB__OBJECT_KIND__ENTRY] = { &pb__entry__descriptor, offsetof(Pb__ObjectValue, entry), SQL_ENTRY_BY_ID },
	[PB__OBJECT_KIND__RELATIONSHIP] = { &pb__federation_relationship__descriptor,
					    offsetof(Pb__ObjectValue, relationship), SQL_RELATIONSHIP_GET },
	[PB__OBJECT_KIND__BUNDLE] = { &pb__bundle__descriptor, offsetof(Pb__ObjectValue, bundle), SQL_BUNDLE_GET },
	[PB__OBJECT_KIND__ROLE] = { &pb__role__descriptor, offsetof(Pb__ObjectValue, role), SQL_ROLE_GET },
	[PB__OBJECT_KIND__SETTING] = { &pb__setting__descriptor, offsetof(Pb__ObjectValue, setting) },
};

static bool has_value(Pb__ObjectKind kind)
{
	return (size_t)kind < sizeof kinds / sizeof kinds[0] && kinds[kind].type != NULL;
}

Pb__ObjectValue *object_value(Pb__ObjectKind kind, const void *message, struct arena *arena)
{
	Pb__ObjectValue *value;

	if (message == NULL || !has_value(kind))
		return NULL;
	value = pb_new(&pb__object_value__descriptor, arena);
	memcpy((char *)value + kinds[kind].offset, &message, sizeof message);
	return value;
}

void *object_message(Pb__ObjectKind kind, const Pb__ObjectValue *value)
{
	void *message = NULL;

	if (value != NULL && has_value(kind))
		memcpy(&message, (const char *)value + kinds[kind].offset, sizeof message);
	return message;
}

enum code object_unpack(Pb__ObjectKind kind, struct span bytes, struct arena *arena, Pb__ObjectValue **out,
			struct err *err)
{
	*out = NULL;
	if (bytes.len == 0 || !has_value(kind))
		return CODE_OK;
	*out = object_value(kind, message_unpack(kinds[kind].type, bytes, arena), arena);
	return *out != NULL ? CODE_OK : err_set(err, CODE_DATA_LOSS, "a record of the history is damaged");
}

enum code object_read(struct db *db, Pb__ObjectKind kind, const char *name, struct arena *arena, Pb__ObjectValue **out,
		      struct err *err)
{
	void *message = NULL;

	if (has_value(kind) && kind != PB__OBJECT_KIND__SETTING) /* only the history has single settings */
		TRY(query_message(db, kinds[kind].get, TEXT(name), kinds[kind].type, "the object", arena, &message,
				  err));
	*out = object_value(kind, message, arena);
	return CODE_OK;
}

ProtobufCBinaryData object_digest(const Pb__ObjectValue *value, struct arena *arena)
{
	uint8_t hash[SHA256_DIGEST_LENGTH];
	Pb__FederationRelationship bare;
	Pb__ObjectValue content;
	OWN_BUF bytes = { 0 };

	if (value == NULL)
		return (ProtobufCBinaryData){ 0, NULL };
	content = *value;
	if (value->entry != NULL) {
		content.entry = entry_normalized(value->entry, arena);
		content.entry->revision_number = content.entry->created_at = 0;
		content.entry->n_selectors = selectors_set(value->entry->selectors, value->entry->n_selectors, arena,
							   &content.entry->selectors);
	}
	if (value->relationship != NULL) {
		bare = *value->relationship;
		bare.trust_domain_bundle = NULL;
		content.relationship = &bare;
	}
	if (value->bundle != NULL)
		content.bundle = bundle_untainted(value->bundle, arena);
	pb_encode_exact(&content, &bytes);
	SHA256(bytes.data, bytes.len, hash);
	return (ProtobufCBinaryData){ OBJECT_DIGEST_LEN, arena_memdup(arena, hash, OBJECT_DIGEST_LEN) };
}

bool object_digests_equal(ProtobufCBinaryData a, ProtobufCBinaryData b)
{
	return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

enum code view_recorded_entry(struct view *view, const Pb__ObjectWrite *write, struct arena *arena,
			      Pb__ObjectValue **out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	*out = NULL;
	TRY(table_exists(view->db, TABLE_HISTORY_RECORD, &row, err));
	if (row)
		TRY(query_first(view->db, SQL_HISTORY_RECORD_GET, CELLS(INT(write->record)), &q, &row, err));
	if (!row || column_int(&q, RECORD_KIND) != PB__OBJECT_KIND__ENTRY ||
	    strcmp(column_text(&q, RECORD_NAME), write->name) != 0)
		return CODE_OK;
	return object_unpack(PB__OBJECT_KIND__ENTRY, column_blob(&q, RECORD_OLD), arena, out, err);
}

enum code view_restore_token(struct view *view, Pb__ObjectWrite *write, struct arena *arena, struct err *err)
{
	const Pb__Entry *entry = object_message(PB__OBJECT_KIND__ENTRY, write->value);
	Pb__ObjectValue *recorded;

	if (write->record == 0 || entry == NULL || !snapshot_hides_token(message_pack_arena(entry, arena)))
		return CODE_OK;
	TRY(view_recorded_entry(view, write, arena, &recorded, err));
	if (recorded == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "entry '%s' names a join token, and the history no longer has its record", write->name);
	write->value = recorded;
	return CODE_OK;
}
