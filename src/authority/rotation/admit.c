/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the facts for request_decide, and turns its verdict into SPIRE's errors. */
#include "authority/rotation/inside.h"
#include "authority/upstream_chain.h"

#include <string.h>

/* --- the facts --- */

/* Whether `id` is a root above an intermediate CA that signed this slot's CA, or any CA in the journal for NULL. */
static bool is_root_above_intermediate(struct rotation *r, const struct slot *slot, const char *id)
{
	const Pb__Journal *journal = journal_message(r->journal);
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < journal->n_x509; i++) {
		const Pb__Journal__X509Authority *ca = journal->x509[i];

		if ((slot == NULL || strcmp(ca->authority_id, slot->authority_id) == 0) &&
		    strcmp(ca->upstream_authority_id, id) != 0 && strcmp(upstream_root_id(ca, arena), id) == 0)
			return true;
	}
	return false;
}

/* SPIRE accepts only the direct issuer, so it cannot taint anything if that issuer is an intermediate CA. */
static bool has_signed(struct rotation *r, const char *id, const struct slot *slot)
{
	return strcmp(id, slot->upstream_id) == 0 || is_root_above_intermediate(r, slot, id);
}

static void describe_upstream_ca(struct rotation *r, const char *id, struct request_facts *facts)
{
	facts->is_current = has_signed(r, id, slots_current(&r->x509));
	facts->is_next = has_signed(r, id, slots_next(&r->x509));
	/* A nested server may have kept a root from before its upgrade. */
	facts->is_orphan = is_root_above_intermediate(r, NULL, id) ||
			   (r->server->config->upstream->is_server && anchors_find(&r->anchors, AUTHORITY_X509, id));
}

static bool is_about_upstream(enum authority_op op)
{
	return op == AUTHORITY_TAINT_ABOVE || op == AUTHORITY_REVOKE_ABOVE;
}

/* --- the errors --- */

/* `localauthority x509 show` prints the ID of the intermediate CA, so the error says which ID to use instead. */
enum code rotate_explain_intermediate(struct rotation *r, const char *id, struct err *err)
{
	const Pb__Journal *journal = journal_message(r->journal);
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; id[0] != '\0' && i < journal->n_x509; i++) {
		const char *root = upstream_root_id(journal->x509[i], arena);

		if (strcmp(journal->x509[i]->upstream_authority_id, id) == 0 && strcmp(root, id) != 0)
			return err_set(err, err->code,
				       "%s: this is an intermediate CA, and only a root can be tainted or revoked; "
				       "activate CAs below a new root, and then pass the old root's ID, %s",
				       arena_strdup(arena, err->text), root);
	}
	return err->code;
}

static enum code refuse_activation(enum request_verdict verdict, const struct request_facts *facts, struct err *err)
{
	if (verdict == REQUEST_WRONG_STATUS)
		return err_set(err, CODE_INTERNAL,
			       "only Prepared authorities can be activated: unsupported local authority status: %s",
			       slot_status_name(facts->next));
	return err_set(err, CODE_INVALID_ARGUMENT, "%s",
		       verdict == REQUEST_NO_ID ? "no authority ID provided" : "unexpected authority ID");
}

/* `err` says why the authority is no orphan. */
static enum code refuse_taint(enum request_verdict verdict, const struct request_facts *facts, struct err *err)
{
	if (verdict == REQUEST_WRONG_LEVEL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "local authority can't be tainted if there is an upstream authority");
	if (verdict == REQUEST_NO_ID)
		return err_set(err, CODE_INVALID_ARGUMENT, "no authority ID provided");
	if (verdict == REQUEST_IS_CURRENT)
		return err_set(err, CODE_INVALID_ARGUMENT, "unable to taint current local authority");
	if (verdict == REQUEST_WRONG_STATUS)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "only Old local authorities can be tainted: unsupported local authority status: %s",
			       slot_status_name(facts->next));
	return err->code;
}

#define ONLY_OLD "only Old local authority can be revoked"

/* `err` says why the authority is no orphan. */
static enum code refuse_revocation(enum request_verdict verdict, const struct request_facts *facts, struct err *err)
{
	bool is_jwt = facts->kind == AUTHORITY_JWT;

	if (verdict == REQUEST_WRONG_LEVEL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "local authority can't be revoked if there is an upstream authority");
	if (verdict == REQUEST_NO_ID)
		err_set(err, CODE_INVALID_ARGUMENT, "no authority ID provided");
	else if (verdict == REQUEST_IS_CURRENT)
		err_set(err, CODE_INVALID_ARGUMENT, "unable to use current authority");
	else if (verdict == REQUEST_WRONG_STATUS)
		err_set(err, CODE_INVALID_ARGUMENT, "%s", is_jwt ? "unable to use a prepared key" : ONLY_OLD);
	else if (is_jwt)
		err_set(err, CODE_INVALID_ARGUMENT, "no JWT authority found with provided authority ID");
	return err_wrap(err, err->code, "invalid authority ID");
}

static enum code refuse_upstream_ca(struct rotation *r, enum request_verdict verdict, enum authority_op op,
				    const char *id, struct err *err)
{
	static const char *const texts[] = {
		[REQUEST_NO_ID] = "no subject key ID provided",
		[REQUEST_IS_CURRENT] = "unable to use upstream authority singing current authority",
		[REQUEST_UNKNOWN_ID] = "upstream authority didn't sign the old local authority",
		[REQUEST_WRONG_STATUS] = "only upstream authorities signing an old authority can be used",
	};

	if (verdict == REQUEST_WRONG_LEVEL)
		return err_set(err, CODE_FAILED_PRECONDITION, "upstream authority is not configured");
	err_set(err, CODE_INVALID_ARGUMENT, "%s: %s",
		op == AUTHORITY_TAINT_ABOVE ? "provided subject key id is not valid" : "invalid subject key ID",
		texts[verdict]);
	return rotate_explain_intermediate(r, id, err);
}

static enum code refuse(struct rotation *r, struct slots *slots, enum request_verdict verdict,
			const struct request_facts *facts, const char *id, struct err *err)
{
	if (verdict == REQUEST_FIRST_IS_PREPARED)
		return err_set(err, CODE_UNAVAILABLE,
			       "this node's first authority, '%s', is not active yet; other members sign on this "
			       "node's behalf until then",
			       slots_current(slots)->authority_id);
	if (verdict == REQUEST_INITIALIZING)
		return err_set(err, CODE_UNAVAILABLE, "server is initializing");
	if (verdict == REQUEST_LACKS_UPSTREAM)
		return rotate_check_upstream_block(r, err);
	if (is_about_upstream(facts->op))
		return refuse_upstream_ca(r, verdict, facts->op, id, err);
	if (facts->op == AUTHORITY_ACTIVATE)
		return refuse_activation(verdict, facts, err);
	return (facts->op == AUTHORITY_TAINT ? refuse_taint : refuse_revocation)(verdict, facts, err);
}

enum code rotate_admit(struct rotation *r, struct slots *slots, enum authority_op op, const char *id,
		       struct authority_state *orphan, struct err *err)
{
	struct request_facts facts = {
		.kind = slots->kind,
		.op = op,
		.current = slots_current(slots)->status,
		.next = slots_next(slots)->status,
		.has_upstream = rotate_has_upstream(r),
		.lacks_upstream = slots->kind == AUTHORITY_X509 && rotate_check_upstream_block(r, NULL) != CODE_OK,
		.has_id = id[0] != '\0',
		.is_current = strcmp(id, slots_current(slots)->authority_id) == 0,
		.is_next = strcmp(id, slots_next(slots)->authority_id) == 0,
	};
	struct authority_state found;
	struct err why = { 0 };
	enum request_verdict verdict;

	if (is_about_upstream(op) && facts.has_upstream)
		describe_upstream_ca(r, id, &facts);
	if (op == AUTHORITY_TAINT || op == AUTHORITY_REVOKE) {
		const char *refusal = op == AUTHORITY_TAINT ? "unexpected authority ID" : ONLY_OLD;

		TRY(rotate_refresh_trust(r, err));
		facts.is_orphan = rotate_find_orphan(r, slots->kind, id, &found, refusal, &why) == CODE_OK;
		facts.is_published = slots->kind == AUTHORITY_JWT && anchors_find(&r->anchors, AUTHORITY_JWT, id);
		/* SPIRE answers the revocation of any JWT key with the next slot. */
		if (facts.is_orphan && !facts.is_next && !(op == AUTHORITY_REVOKE && slots->kind == AUTHORITY_JWT))
			*orphan = found;
	}
	verdict = request_decide(&facts);
	if (verdict == REQUEST_ALLOWED)
		return CODE_OK;
	*err = why;
	return refuse(r, slots, verdict, &facts, id, err);
}
