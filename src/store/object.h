/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_OBJECT_H
#define STORE_OBJECT_H

#include "store/view.h"

/* Entries, federation relationships and bundles as values that can be compared (proto/objects.proto). */

enum { OBJECT_DIGEST_LEN = 16 };

/* The digest of an object's content, in the arena; empty for NULL. It ignores an entry's revision number and creation
 * time, the order of its selectors and trust domains, and a relationship's bundle. Trust domains must be plain names.
 * The Raft log holds digests, so the function never changes. */
ProtobufCBinaryData object_digest(const Pb__ObjectValue *value, struct arena *arena);
bool object_digests_equal(ProtobufCBinaryData a, ProtobufCBinaryData b);

/* Wraps a message of that kind without copying it. NULL for NULL. */
Pb__ObjectValue *object_value(Pb__ObjectKind kind, const void *message, struct arena *arena);
/* The message in `value`; NULL if `value` is NULL or has none of that kind. */
void *object_message(Pb__ObjectKind kind, const Pb__ObjectValue *value);
/* Decodes a stored message. *out is NULL if `bytes` is empty. DATA_LOSS: it is damaged. */
enum code object_unpack(Pb__ObjectKind kind, struct span bytes, struct arena *arena, Pb__ObjectValue **out,
			struct err *err);

/* The current value of an entry, a relationship or a bundle. *out is NULL if there is none. */
struct db;
enum code object_read(struct db *db, Pb__ObjectKind kind, const char *name, struct arena *arena, Pb__ObjectValue **out,
		      struct err *err);

/* Whether the entry has a selector or a DNS name twice, which SPIRE's indexes refuse. */
bool entry_has_duplicates(const Pb__Entry *entry, struct arena *arena);

/* The entry as it was before the write's record. *out is NULL if the history has no such value of that entry. */
enum code view_recorded_entry(struct view *view, const Pb__ObjectWrite *write, struct arena *arena,
			      Pb__ObjectValue **out, struct err *err);
/* If the write restores an entry in which the history has hidden a join token, its value becomes the recorded one. */
enum code view_restore_token(struct view *view, Pb__ObjectWrite *write, struct arena *arena, struct err *err);

/* What the command would do now. Fills `problems` without texts, `unchanged` and `written`. */
enum code view_compare(struct view *view, const Pb__CompareAndSet *command, struct arena *arena,
		       Pb__CompareAndSetResult *out, struct err *err);

static inline bool entry_has_expired(const Pb__Entry *entry, int64_t now_s)
{
	return entry->expires_at != 0 && entry->expires_at <= now_s;
}

#endif
