/* SPDX-License-Identifier: Apache-2.0 */
/* The Raft log holds these digests, and the state holds the texts of refusals. So neither may change. */
#include "store/expect.h"

#include "proto/pb.h"
#include "store/login.h"
#include "store/object.h"
#include "store/reader.h"
#include "store/role_inside.h"
#include "store/state.h"

#include <inttypes.h>
#include <openssl/sha.h>
#include <string.h>

/* --- digests --- */

static ProtobufCBinaryData digest_of_text(const char *text, struct arena *arena)
{
	uint8_t *hash = arena_alloc(arena, SHA256_DIGEST_LENGTH);

	return (ProtobufCBinaryData){ OBJECT_DIGEST_LEN, SHA256((const uint8_t *)text, strlen(text), hash) };
}

static Pb__Expectation *expectation_new(Pb__ObjectKind kind, const char *name, ProtobufCBinaryData digest,
					struct arena *arena)
{
	Pb__Expectation *expectation = pb_new(&pb__expectation__descriptor, arena);

	expectation->kind = kind;
	expectation->name = name;
	expectation->digest = digest;
	return expectation;
}

Pb__Expectation *expect_object(Pb__ObjectKind kind, const char *name, const void *message, struct arena *arena)
{
	return expectation_new(kind, name, object_digest(object_value(kind, message, arena), arena), arena);
}

Pb__Expectation *expect_agent(const char *id, const char *serial, struct arena *arena)
{
	return expectation_new(PB__OBJECT_KIND__AGENT, id, digest_of_text(serial, arena), arena);
}

Pb__Expectation *expect_all(Pb__ObjectKind kind, struct arena *arena)
{
	ProtobufCBinaryData digest = { OBJECT_DIGEST_LEN, arena_zalloc(arena, OBJECT_DIGEST_LEN) };

	return expectation_new(kind, "", digest, arena);
}

/* An entry counts with its version instead of its content, because a snapshot hides the join tokens in entries. */
void expect_also(Pb__Expectation *all, const void *message, const char *own_td, struct arena *scratch)
{
	const Pb__ObjectValue *value = object_value(all->kind, message, scratch);
	const Pb__Entry *entry = value->entry;
	ProtobufCBinaryData digest;

	if ((entry != NULL && is_registrar_entry(entry->id)) ||
	    (value->bundle != NULL && strcmp(value->bundle->trust_domain, own_td) == 0))
		return;
	if (entry != NULL)
		digest = digest_of_text(arena_printf(scratch, "%" PRId64 " %" PRId64 " %s", entry->created_at,
						     entry->revision_number, entry->id),
					scratch);
	else
		digest = object_digest(value, scratch);
	for (size_t i = 0; i < OBJECT_DIGEST_LEN; i++)
		all->digest.data[i] ^= digest.data[i];
}

/* --- the current state --- */

static enum code read_all(struct db *db, Pb__ObjectKind kind, const char *own_td, struct arena *arena,
			  Pb__Expectation **out, struct err *err)
{
	static const enum sql lists[] = { [PB__OBJECT_KIND__ENTRY] = SQL_ENTRY_ALL,
					  [PB__OBJECT_KIND__RELATIONSHIP] = SQL_RELATIONSHIP_ALL,
					  [PB__OBJECT_KIND__BUNDLE] = SQL_BUNDLE_ALL };
	enum { MESSAGE_COLUMN = 2 };
	OWN_QUERY q = { 0 };
	bool row;

	*out = expect_all(kind, arena);
	TRY(query_first(db, lists[kind], CELLS(INT(0)), &q, &row, err));
	while (row) {
		OWN_STRUCT(arena) scratch = arena_new();
		Pb__ObjectValue *value;

		TRY(object_unpack(kind, column_blob(&q, MESSAGE_COLUMN), scratch, &value, err));
		if (value != NULL)
			expect_also(*out, object_message(kind, value), own_td, scratch);
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

enum code view_expect_all(struct view *view, Pb__ObjectKind kind, const char *own_td, struct arena *arena,
			  Pb__Expectation **out, struct err *err)
{
	return read_all(view->db, kind, own_td, arena, out, err);
}

/* *out stays NULL without a record. */
static enum code read_agent(struct db *db, const char *id, struct arena *arena, Pb__Expectation **out, struct err *err)
{
	OWN_QUERY q = { 0 };
	struct agent_record agent;
	bool row;

	TRY(query_first(db, SQL_AGENT_GET, CELLS(TEXT(id)), &q, &row, err));
	if (row) {
		agent_read(&q, arena, &agent);
		*out = expect_agent(id, agent.serial, arena);
	}
	return CODE_OK;
}

/* What the proposer would expect if it read the state now. *out is NULL if no expectation of this kind can hold. */
static enum code read_again(struct db *db, const Pb__Expectation *expected, const char *own_td, struct arena *arena,
			    Pb__Expectation **out, struct err *err)
{
	Pb__ObjectValue *value;

	*out = NULL;
	if (expected->kind == PB__OBJECT_KIND__AGENT)
		return read_agent(db, expected->name, arena, out, err);
	if ((unsigned)expected->kind >= RESTORED_KINDS)
		return CODE_OK;
	if (expected->name[0] == '\0')
		return read_all(db, expected->kind, own_td, arena, out, err);
	TRY(object_read(db, expected->kind, expected->name, arena, &value, err));
	*out = expect_object(expected->kind, expected->name, object_message(expected->kind, value), arena);
	return CODE_OK;
}

static const char *describe_conflict(const Pb__Expectation *expected, struct arena *arena)
{
	const char *noun = expected->kind == PB__OBJECT_KIND__ENTRY          ? "registration entry"
			   : expected->kind == PB__OBJECT_KIND__RELATIONSHIP ? "federation relationship"
			   : expected->kind == PB__OBJECT_KIND__BUNDLE       ? "bundle"
									     : "agent";

	if (expected->name[0] == '\0')
		return arena_printf(arena, "a %s was created, changed or deleted meanwhile: nothing was changed", noun);
	return arena_printf(arena, "the %s '%s' has changed since it was read: nothing was changed", noun,
			    expected->name);
}

/* *conflict is NULL if all expectations hold. */
static enum code find_conflict(struct db *db, const Pb__Command *command, const char *own_td, struct arena *arena,
			       const char **conflict, struct err *err)
{
	*conflict = NULL;
	for (size_t i = 0; i < command->n_expects && *conflict == NULL; i++) {
		Pb__Expectation *now;

		TRY(read_again(db, command->expects[i], own_td, arena, &now, err));
		if (now == NULL || !object_digests_equal(now->digest, command->expects[i]->digest))
			*conflict = describe_conflict(command->expects[i], arena);
	}
	return CODE_OK;
}

enum code apply_check_expectations(struct apply *a, bool *holds, struct err *err)
{
	const char *conflict;

	TRY(find_conflict(a->store->db, a->command, a->store->trust_domain, a->arena, &conflict, err));
	*holds = conflict == NULL;
	return *holds ? CODE_OK : outcome_refuse(a, CODE_ABORTED, "%s", conflict);
}

/* --- the caller's right --- */

void command_set_right(Pb__Command *command, const Pb__CallerRight *right)
{
	if (right == NULL)
		return;
	command->caller = right->caller;
	command->right = right->right;
}

/* *refusal is NULL if the caller still has the right. A role's right depends on the command, and is refused here. */
static enum code find_lost_right(struct db *db, const char *caller, Pb__Command__Right right, struct arena *arena,
				 const char **refusal, struct err *err)
{
	bool admin, downstream;
	Pb__Login *login;

	*refusal = NULL;
	if (right == PB__COMMAND__RIGHT__NONE)
		return CODE_OK;
	if (right == PB__COMMAND__RIGHT__VALID_LOGIN) {
		TRY(login_read(db, login_id_of_caller(caller) ?: "", arena, &login, err));
		if (login == NULL || login->revoked_at != 0 || login->role[0] != '\0')
			*refusal = arena_printf(arena, "the login of '%s' was revoked", caller);
		return CODE_OK;
	}
	TRY(rights_by_entry(db, caller, &admin, &downstream, err));
	if ((right == PB__COMMAND__RIGHT__ADMIN_ENTRY && admin) ||
	    (right == PB__COMMAND__RIGHT__DOWNSTREAM_ENTRY && downstream))
		return CODE_OK;
	/* The leader refuses a signer's command by naming the signer and the reason as the caller (raft/signer.c). */
	if (strncmp(caller, "spiffe://", strlen("spiffe://")) != 0)
		*refusal = arena_printf(arena, "the change came from %s", caller);
	else
		*refusal = arena_printf(
			arena, "the registration entry that authorized '%s' no longer grants this permission", caller);
	return CODE_OK;
}

enum code view_check_right(struct view *view, const Pb__CallerRight *right, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *refusal = NULL;

	if (right != NULL)
		TRY(find_lost_right(view->db, right->caller, right->right, arena, &refusal, err));
	return refusal == NULL ? CODE_OK : err_set(err, CODE_PERMISSION_DENIED, "%s", refusal);
}

/* A write that races with a revocation is either before it in the log, or refused. */
enum code apply_check_right(struct apply *a, bool *holds, struct err *err)
{
	const char *refusal;

	*holds = true;
	if (a->command->right == PB__COMMAND__RIGHT__ROLE)
		return roles_check_command(a, holds, err);
	TRY(find_lost_right(a->store->db, a->command->caller, a->command->right, a->arena, &refusal, err));
	*holds = refusal == NULL;
	return *holds ? CODE_OK : outcome_refuse(a, CODE_PERMISSION_DENIED, "%s", refusal);
}
