/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.CompareAndSet. Each write passes the same checks as in SPIRE's batch calls. The comparison itself is in the
 * store (store/compare.h), so that it is part of the write. */
#include "api/auth/auth_role.h"
#include "api/auth/signer_rights.h"
#include "api/handlers/batch.h"
#include "api/handlers/bundle_audit.h"
#include "api/handlers/entry_audit.h"
#include "api/handlers/entry_check.h"
#include "api/handlers/naming_check.h"
#include "api/handlers/relationship_check.h"
#include "api/handlers/role_warning.h"
#include "api/handlers/svc.h"
#include "base/limits.h"
#include "bundle/bundle_conv.h"
#include "proto/mask.h"
#include "server/server.h"
#include "store/codec.h"
#include "store/object.h"
#include "store/role.h"
#include "store/snapshot_token.h"
#include "store/store.h"

#include <string.h>

enum { SET_NAME_MAX = 255, WRITES_MAX = 1 << 16, CHARGE_STEP = 64 << 10 };
enum { WRITE_PERMISSIONS = PERMIT_ENTRIES_WRITE | PERMIT_FEDERATION_WRITE };

/* --- checking the writes --- */

static enum code convert_entry(struct call *call, Pb__ObjectWrite *write, struct err *err)
{
	const char *fault;
	Pb__Entry *entry;

	TRY(entry_from_proto(call, write->value->entry, (uint32_t)MASK_ALL, &entry, err));
	if (strcmp(entry->id, write->name) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the entry has the ID '%s'", entry->id);
	fault = entry_check_create(entry);
	if (fault != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s",
			       strrchr(fault, ':') + 2); /* without SPIRE's prefixes */
	if (entry_has_duplicates(entry, call->arena))
		return err_set(err, CODE_INVALID_ARGUMENT, "a selector or a DNS name is listed twice");
	write->value = object_value(write->kind, entry, call->arena);
	return policy_entry(call, entry, (uint32_t)MASK_ALL, err);
}

static enum code convert_relationship(struct call *call, Pb__ObjectWrite *write, struct err *err)
{
	Pb__FederationRelationship *relationship;

	TRY(relationship_from_proto(call, write->value->relationship, &relationship, err));
	if (strcmp(relationship->trust_domain, write->name) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the relationship is with '%s'", relationship->trust_domain);
	if (relationship->trust_domain_bundle != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "the bundle needs a write of its own");
	write->value = object_value(write->kind, relationship, call->arena);
	return write->expected.len == 0 ? policy_federation(call, write->name, err) : CODE_OK;
}

static enum code convert_bundle(struct call *call, Pb__ObjectWrite *write, struct err *err)
{
	Pb__Bundle *bundle;

	TRY(bundle_from_proto(call->arena, write->value->bundle, &bundle, err));
	if (strcmp(bundle->trust_domain, write->name) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the bundle belongs to '%s'", bundle->trust_domain);
	write->value = object_value(write->kind, bundle, call->arena);
	return CODE_OK;
}

/* Gives the write a value as the state stores it. */
static enum code convert(struct call *call, Pb__ObjectWrite *write, struct err *err)
{
	bool is_entry = write->kind == PB__OBJECT_KIND__ENTRY;

	if (!is_entry && write->kind != PB__OBJECT_KIND__RELATIONSHIP && write->kind != PB__OBJECT_KIND__BUNDLE)
		return err_set(err, CODE_INVALID_ARGUMENT, "only entries, relationships and bundles can be written");
	if (write->name[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "the name is missing");
	if (!is_entry && strcmp(write->name, call->server->td) == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "this is the server's own trust domain");
	if (write->expected.len != 0 && write->expected.len != OBJECT_DIGEST_LEN)
		return err_set(err, CODE_INVALID_ARGUMENT, "a digest must have %d bytes", OBJECT_DIGEST_LEN);
	if (write->value == NULL)
		return CODE_OK;
	if (object_message(write->kind, write->value) == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "the value is not of the write's kind");
	if (is_entry)
		return convert_entry(call, write, err);
	return write->kind == PB__OBJECT_KIND__BUNDLE ? convert_bundle(call, write, err)
						      : convert_relationship(call, write, err);
}

static Pb__WriteProblem *problem_new(struct call *call, size_t index, Pb__WriteProblem__Cause cause, const char *text)
{
	Pb__WriteProblem *problem = pb_new(&pb__write_problem__descriptor, call->arena);

	problem->index = (uint32_t)index;
	problem->cause = cause;
	problem->text = arena_strdup(call->arena, text);
	return problem;
}

/* The history shows a digest in place of an unused join token. */
static enum code restore_tokens(struct call *call, Pb__ObjectWrite **writes, size_t n)
{
	OWN_STRUCT(view) view = NULL;
	size_t bytes = 0;

	TRY(call_view(call, &view));
	for (size_t i = 0; i < n; i++) {
		const Pb__ObjectValue *sent = writes[i]->value;

		TRY(view_restore_token(view, writes[i], call->arena, call->err));
		if (writes[i]->value != sent) /* the record can be much larger than the value that was sent */
			bytes += protobuf_c_message_get_packed_size(&writes[i]->value->base);
		if (bytes > LIMIT_COMMAND)
			return err_set(call->err, CODE_RESOURCE_EXHAUSTED,
				       "the entries to restore have more than %d bytes; send the writes in parts",
				       LIMIT_COMMAND);
	}
	return CODE_OK;
}

/* A caller with a role sees a placeholder for an unused join token, so the digest that it expects is of that form. */
static enum code translate_digest(struct call *call, struct view *view, Pb__ObjectWrite *write, struct arena *scratch)
{
	Pb__Entry *stored, *shown;
	enum code rc;

	if (write->kind != PB__OBJECT_KIND__ENTRY || write->expected.len == 0)
		return CODE_OK;
	rc = view_entry(view, write->name, scratch, &stored, call->err);
	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : rc;
	TRY(view_entry_for_roles(view, call->caller->roles, stored, scratch, &shown, call->err));
	if (shown != stored &&
	    object_digests_equal(write->expected, object_digest(object_value(write->kind, shown, scratch), scratch)))
		write->expected = object_digest(object_value(write->kind, stored, scratch), call->arena);
	return CODE_OK;
}

/* An undo keeps an entry's creation time, and continues its revision numbers. A caller with a role must not choose
 * them: agents prefer the older of two entries with one hint, and too high a number would block a later undo. */
static enum code verify_undo(struct call *call, struct view *view, Pb__ObjectWrite *write, struct arena *scratch)
{
	Pb__Entry *entry = write->value != NULL ? write->value->entry : NULL, *shown;
	Pb__ObjectValue *recorded;

	if (write->record == 0 || entry == NULL)
		return CODE_OK;
	TRY(view_recorded_entry(view, write, scratch, &recorded, call->err));
	TRY(view_entry_for_roles(view, call->caller->roles, recorded != NULL ? recorded->entry : NULL, scratch, &shown,
				 call->err));
	if (shown == NULL) {
		write->record = 0;
		return CODE_OK;
	}
	entry->created_at = shown->created_at;
	entry->revision_number = shown->revision_number;
	return CODE_OK;
}

/* The applier decides again. This check comes before any comparison, which would reveal objects out of scope. */
static enum code check_roles(struct call *call, struct role_cache *cache, Pb__ObjectWrite *write, size_t index,
			     Pb__WriteProblem **problem)
{
	OWN_STRUCT(arena) scratch = arena_new();
	OWN_STRUCT(view) view = NULL;
	struct roles roles = *call->caller->roles;
	struct role_decision decision;

	roles.cache = cache;
	TRY(call_view(call, &view));
	TRY(view_roles_decide_write(view, &roles, write, scratch, &decision, call->err));
	if (decision.role == NULL) {
		*problem = problem_new(call, index, PB__WRITE_PROBLEM__CAUSE__DENIED, decision.refusal);
		return CODE_OK;
	}
	TRY(verify_undo(call, view, write, scratch));
	return translate_digest(call, view, write, scratch);
}

/* A file that a role has exported has placeholders. In place of its token, one would cut the entry off its agent. */
static enum code check_placeholder(struct call *call, const Pb__ObjectWrite *write, size_t index,
				   Pb__WriteProblem **problem)
{
	const Pb__Entry *entry = object_message(PB__OBJECT_KIND__ENTRY, write->value);
	OWN_STRUCT(arena) scratch = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Entry *stored;
	enum code rc;

	if (entry == NULL || write->record != 0 || !snapshot_hides_token(message_pack_arena(entry, scratch)))
		return CODE_OK;
	TRY(call_view(call, &view));
	rc = view_entry(view, write->name, scratch, &stored, call->err);
	if (rc == CODE_OK && !snapshot_hides_token(message_pack_arena(stored, scratch)))
		*problem = problem_new(call, index, PB__WRITE_PROBLEM__CAUSE__INVALID,
				       "it has the hash of a join token ('sha256-') in place of the token; export the "
				       "entry again as an administrator");
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

/* Sets problems[i] for each write that is invalid or denied, and replaces that write by an empty one, which keeps the
 * indexes. */
static enum code prepare(struct call *call, Pb__CompareAndSet *command, Pb__WriteProblem **problems)
{
	OWN_ROLE_CACHE cache = { 0 };
	size_t charged = 0;

	if (call->caller->roles == NULL)
		TRY(restore_tokens(call, command->writes, command->n_writes));
	BATCH_FOR (i, command->n_writes) {
		struct err why = { 0 };

		if (convert(call, command->writes[i], &why) != CODE_OK)
			problems[i] = problem_new(call, i, PB__WRITE_PROBLEM__CAUSE__INVALID, why.text);
		else if (call->caller->roles != NULL)
			TRY(check_roles(call, &cache, command->writes[i], i, &problems[i]));
		else
			TRY(check_placeholder(call, command->writes[i], i, &problems[i]));
		for (; cache.arena != NULL && arena_used(cache.arena) > charged + CHARGE_STEP; charged += CHARGE_STEP)
			TRY(call_hold(call, CHARGE_STEP));
		if (problems[i] != NULL)
			command->writes[i] = pb_new(&pb__object_write__descriptor, call->arena);
	}
	return CODE_OK;
}

/* --- the result --- */

static const char *changed_text(const Pb__ObjectWrite *write)
{
	return write->expected.len == 0 ? "it already exists, with other content"
					: "it was changed or deleted in the meantime";
}

/* The store's outcome has no texts, because a stored text could never change. */
static const char *problem_text(struct call *call, const Pb__WriteProblem *problem, const Pb__ObjectWrite *write)
{
	switch (problem->cause) {
	case PB__WRITE_PROBLEM__CAUSE__CHANGED:
		return changed_text(write);
	case PB__WRITE_PROBLEM__CAUSE__SIMILAR:
		return arena_printf(call->arena, "entry '%s' has the same SPIFFE ID, parent and selectors",
				    problem->other);
	case PB__WRITE_PROBLEM__CAUSE__NO_BUNDLE:
		return arena_printf(call->arena, "it federates with '%s', which has no bundle", problem->other);
	case PB__WRITE_PROBLEM__CAUSE__BUNDLE_IN_USE:
		if (problem->other[0] == '\0')
			return "an entry federates with this trust domain";
		return arena_printf(call->arena, "entry '%s' federates with this trust domain", problem->other);
	default:
		return "the request writes it twice, or its revision number is out of range";
	}
}

/* Lists `own` and the store's problems in `out`, by index. */
static void merge_problems(struct call *call, const Pb__CompareAndSet *command, Pb__WriteProblem **own,
			   Pb__CompareAndSetResult *out)
{
	for (size_t i = 0; i < out->n_problems; i++) {
		Pb__WriteProblem *problem = out->problems[i];

		if (problem->index >= command->n_writes || own[problem->index] != NULL)
			continue;
		if (problem->cause == PB__WRITE_PROBLEM__CAUSE__BUNDLE_IN_USE && !roles_see_all(call->caller->roles))
			problem->other = ""; /* the entry may be out of scope */
		problem->text = problem_text(call, problem, command->writes[problem->index]);
		own[problem->index] = problem;
	}
	out->problems = own;
	out->n_problems = 0;
	for (size_t i = 0; i < command->n_writes; i++)
		if (own[i] != NULL)
			out->problems[out->n_problems++] = own[i];
}

static void audit_write(struct call *call, const Pb__ObjectWrite *write)
{
	const struct batch_item done = { .code = CODE_OK };
	const Pb__ObjectValue *value = write->value;

	if (value == NULL)
		batch_audit(call, &done,
			    CALL_PAIRS(call,
				       KV(write->kind == PB__OBJECT_KIND__ENTRY ? "entry_id" : "trust_domain_id",
					  write->name),
				       KV("deleted", write->kind == PB__OBJECT_KIND__ENTRY    ? "entry"
						     : write->kind == PB__OBJECT_KIND__BUNDLE ? "bundle"
											      : "relationship")));
	else if (value->entry != NULL)
		audit_entry(call, &done, value->entry, (uint32_t)MASK_ALL);
	else if (value->bundle != NULL)
		batch_audit(call, &done, audit_bundle(call, value->bundle, (uint32_t)MASK_ALL, "", 0).items);
	else
		batch_audit(call, &done, audit_relationship(call, value->relationship, (uint32_t)MASK_ALL));
}

static void audit(struct call *call, const Pb__CompareAndSet *command, const Pb__CompareAndSetResult *result)
{
	if (!call_audits(call))
		return;
	if (result->n_problems > 0 || result->set_changed) {
		const Pb__WriteProblem *first = result->n_problems > 0 ? result->problems[0] : NULL;

		CALL_AUDIT_ITEM(call, CODE_ABORTED, first != NULL ? first->text : "another change wrote to the set",
				KV("name", first != NULL ? command->writes[first->index]->name : command->set));
		return;
	}
	BATCH_FOR (i, result->written > 0 ? command->n_writes : 0)
		audit_write(call, command->writes[i]);
}

/* --- the call --- */

static enum code dry_run(struct call *call, const Pb__CompareAndSet *command, Pb__CompareAndSetResult *out)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	out->revision = view_revision(view);
	out->trust_domain = call->server->td;
	return view_compare(view, command, call->arena, out, call->err);
}

static enum code write_all(struct call *call, Pb__CompareAndSet *what, Pb__CompareAndSetResult *out)
{
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_COMPARE_AND_SET);
	Pb__Outcome *outcome;

	command->compare_and_set = what;
	TRY(call_propose(call, command, &outcome));
	*out = *outcome->compared;
	out->revision = outcome->revision;
	return CODE_OK;
}

static enum code check_request(struct call *call, const Pb__CompareAndSetRequest *req)
{
	unsigned permissions = 0;

	if (call->request.len > LIMIT_COMMAND || req->n_writes > WRITES_MAX)
		return err_set(call->err, CODE_RESOURCE_EXHAUSTED,
			       "the request has more than %d bytes or %d writes; send the writes in parts",
			       LIMIT_COMMAND, WRITES_MAX);
	if (strlen(req->set) > SET_NAME_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the set's name has more than %d bytes", SET_NAME_MAX);
	if (req->dry_run || call->caller->roles != NULL)
		TRY(call_confirm(call, NULL));
	TRY(auth_role_again(call));
	if (req->dry_run)
		return CODE_OK;
	if (call->caller->roles != NULL && !roles_have(call->caller->roles, WRITE_PERMISSIONS))
		return err_set(call->err, CODE_PERMISSION_DENIED, "the caller has no role with the permission %s",
			       permissions_text(WRITE_PERMISSIONS, call->arena));
	for (size_t i = 0; i < req->n_writes; i++)
		permissions |= req->writes[i]->kind == PB__OBJECT_KIND__ENTRY ? CONFIG_SIGNER_ENTRIES
									      : CONFIG_SIGNER_FEDERATION;
	TRY(signer_may(call, permissions & CONFIG_SIGNER_ENTRIES));
	return signer_may(call, permissions & CONFIG_SIGNER_FEDERATION);
}

enum code cluster_compare_and_set(struct call *call, const void *request, void *reply)
{
	const Pb__CompareAndSetRequest *req = request;
	Pb__CompareAndSet command = PB__COMPARE_AND_SET__INIT;
	Pb__CompareAndSetResult *out = reply;
	Pb__WriteProblem **problems;
	bool valid = true;

	TRY(check_request(call, req));
	TRY(call_hold(call, req->n_writes * 1024)); /* the converted and the current value of each write */
	command.writes = req->writes;
	command.n_writes = req->n_writes;
	command.set = req->set;
	command.planned_at = req->planned_at;
	problems = arena_zalloc(call->arena, req->n_writes * sizeof *problems);
	TRY(prepare(call, &command, problems));
	for (size_t i = 0; i < req->n_writes; i++)
		valid &= problems[i] == NULL;
	if (req->dry_run)
		TRY(dry_run(call, &command, out));
	else if (valid)
		TRY(write_all(call, &command, out));
	merge_problems(call, &command, problems, out);
	if (req->dry_run)
		return CODE_OK;
	audit(call, &command, out);
	role_warn_writes(call, command.writes, out->written > 0 ? command.n_writes : 0);
	return out->written > 0 ? call_await_members(call) : CODE_OK;
}
