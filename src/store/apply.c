/* SPDX-License-Identifier: Apache-2.0 */
/* One command on one state has one outcome, on every node: no time, chance, socket or configuration here. A refusal is
 * an outcome and leaves no trace, so an applier looks at everything before it writes anything; what SQLite then refuses
 * is a fault of ours or of the file, and ends this node while the others go on. */
#include "base/foreign_text.h"
#include "store/history.h"
#include "store/login.h"
#include "store/outcome.h"
#include "store/role_inside.h"
#include "store/state.h"

#include <stdarg.h>
#include <string.h>

static applier *const appliers[] = {
	[PB__COMMAND__KIND_ENTRY_CREATE] = apply_entry_create,
	[PB__COMMAND__KIND_ENTRY_UPDATE] = apply_entry_update,
	[PB__COMMAND__KIND_ENTRY_DELETE] = apply_entry_delete,
	[PB__COMMAND__KIND_ENTRY_PRUNE] = apply_entry_prune,
	[PB__COMMAND__KIND_COMPARE_AND_SET] = apply_compare_and_set,
	[PB__COMMAND__KIND_AGENT_ATTEST] = apply_agent_attest,
	[PB__COMMAND__KIND_AGENT_RENEW] = apply_agent_renew,
	[PB__COMMAND__KIND_AGENT_ACTIVATE] = apply_agent_activate,
	[PB__COMMAND__KIND_AGENT_BAN] = apply_agent_ban,
	[PB__COMMAND__KIND_AGENT_DELETE] = apply_agent_delete,
	[PB__COMMAND__KIND_AGENT_STATUS] = apply_agent_status,
	[PB__COMMAND__KIND_AGENT_PRUNE] = apply_agent_prune,
	[PB__COMMAND__KIND_TOKEN_CREATE] = apply_token_create,
	[PB__COMMAND__KIND_AGENT_REPLAY] = apply_agent_replay,
	[PB__COMMAND__KIND_AGENT_ADOPT] = apply_agent_adopt,
	[PB__COMMAND__KIND_BUNDLE_APPEND] = apply_bundle_append,
	[PB__COMMAND__KIND_BUNDLE_CREATE] = apply_bundle_create,
	[PB__COMMAND__KIND_BUNDLE_UPDATE] = apply_bundle_update,
	[PB__COMMAND__KIND_BUNDLE_SET] = apply_bundle_set,
	[PB__COMMAND__KIND_BUNDLE_DELETE] = apply_bundle_delete,
	[PB__COMMAND__KIND_BUNDLE_PRUNE] = apply_bundle_prune,
	[PB__COMMAND__KIND_AUTHORITY_TAINT] = apply_authority_taint,
	[PB__COMMAND__KIND_AUTHORITY_REVOKE] = apply_authority_revoke,
	[PB__COMMAND__KIND_JOURNAL_SET] = apply_journal_set,
	[PB__COMMAND__KIND_JOURNAL_PRUNE] = apply_journal_prune,
	[PB__COMMAND__KIND_AUTHORITY_RIPE] = apply_authority_ripe,
	[PB__COMMAND__KIND_AUTHORITY_WITHDRAW] = apply_authority_withdraw,
	[PB__COMMAND__KIND_RELATIONSHIP_CREATE] = apply_relationship_create,
	[PB__COMMAND__KIND_RELATIONSHIP_UPDATE] = apply_relationship_update,
	[PB__COMMAND__KIND_RELATIONSHIP_DELETE] = apply_relationship_delete,
	[PB__COMMAND__KIND_CLUSTER_FOUND] = apply_cluster_found,
	[PB__COMMAND__KIND_MEMBER_PUT] = apply_member_put,
	[PB__COMMAND__KIND_MEMBER_REMOVE] = apply_member_remove,
	[PB__COMMAND__KIND_JOIN_CREATE] = apply_join_create,
	[PB__COMMAND__KIND_JOIN_REDEEM] = apply_join_redeem,
	[PB__COMMAND__KIND_RESTORE] = apply_restore,
	[PB__COMMAND__KIND_MEMBER_ROLE] = apply_member_role,
	[PB__COMMAND__KIND_MEMBER_PLAN] = apply_member_plan,
	[PB__COMMAND__KIND_LOGIN_CREATE] = apply_login_create,
	[PB__COMMAND__KIND_LOGIN_REDEEM] = apply_login_redeem,
	[PB__COMMAND__KIND_LOGIN_REVOKE] = apply_login_revoke,
	[PB__COMMAND__KIND_ROLE_SET] = apply_role_set,
	[PB__COMMAND__KIND_ROLE_DELETE] = apply_role_delete,
	[PB__COMMAND__KIND_HISTORY_SET] = apply_history_set,
	[PB__COMMAND__KIND_HISTORY_PRUNE] = apply_history_prune,
	[PB__COMMAND__KIND_SETTINGS_SET] = apply_settings_set,
};

bool command_kind_known(Pb__Command__KindCase kind)
{
	return (size_t)kind < sizeof appliers / sizeof appliers[0] && appliers[kind] != NULL;
}

/* The features of the fields that `entry` sets, or of all fields if it is NULL. */
static uint64_t field_features(const Pb__Entry *entry)
{
	uint64_t features = 0;

	ENTRY_FIELDS_FOR (field)
		if (entry_fields[field->id].feature != 0 && (entry == NULL || field_is_set(entry, field)))
			features |= entry_fields[field->id].feature;
	return features;
}

static uint64_t written_features(const Pb__CompareAndSet *command)
{
	uint64_t features = 0;

	for (size_t i = 0; i < command->n_writes; i++)
		if (command->writes[i]->value != NULL && command->writes[i]->value->entry != NULL)
			features |= field_features(command->writes[i]->value->entry);
	return features;
}

uint64_t store_features(void)
{
	return FEATURE_FIRST | FEATURE_SECOND | FEATURE_THIRD | FEATURE_LOGINS | FEATURE_HISTORY | FEATURE_SETTINGS |
	       FEATURE_ROTATION_HISTORY | FEATURE_REVOCATIONS | FEATURE_HINT_AGE | field_features(NULL);
}

/* The kinds of the first version by their numbers. A later release gives its kinds, and a format that it writes, a bit of their own. */
uint64_t command_feature(Pb__Command__KindCase kind)
{
	static const struct {
		int first, last;
	} ranges[] = { { PB__COMMAND__KIND_ENTRY_CREATE, PB__COMMAND__KIND_ENTRY_PRUNE },
		       { PB__COMMAND__KIND_AGENT_ATTEST, PB__COMMAND__KIND_TOKEN_CREATE },
		       { PB__COMMAND__KIND_BUNDLE_APPEND, PB__COMMAND__KIND_AUTHORITY_REVOKE },
		       { PB__COMMAND__KIND_JOURNAL_SET, PB__COMMAND__KIND_JOURNAL_PRUNE },
		       { PB__COMMAND__KIND_RELATIONSHIP_CREATE, PB__COMMAND__KIND_RELATIONSHIP_DELETE },
		       { PB__COMMAND__KIND_CLUSTER_FOUND, PB__COMMAND__KIND_JOIN_REDEEM } };

	for (size_t i = 0; i < sizeof ranges / sizeof ranges[0]; i++)
		if ((int)kind >= ranges[i].first && (int)kind <= ranges[i].last)
			return FEATURE_FIRST;
	if (kind >= PB__COMMAND__KIND_LOGIN_CREATE && kind <= PB__COMMAND__KIND_LOGIN_REVOKE)
		return FEATURE_LOGINS;
	if (kind == PB__COMMAND__KIND_COMPARE_AND_SET ||
	    (kind >= PB__COMMAND__KIND_ROLE_SET && kind <= PB__COMMAND__KIND_HISTORY_PRUNE))
		return FEATURE_HISTORY;
	if (kind == PB__COMMAND__KIND_SETTINGS_SET)
		return FEATURE_SETTINGS;
	return kind == PB__COMMAND__KIND_MEMBER_PLAN ? FEATURE_THIRD : FEATURE_SECOND;
}

uint64_t command_needs(const Pb__Command *command)
{
	uint64_t features = command_feature(command->kind_case) | (command->unique_versions ? FEATURE_THIRD : 0);
	const Pb__Entry *entry = NULL;

	features |= command->resets_hint_age ? FEATURE_HINT_AGE : 0;
	if (command->kind_case == PB__COMMAND__KIND_RESTORE) /* the entries of the snapshot may set any field */
		return features | field_features(NULL);
	if (command->kind_case == PB__COMMAND__KIND_COMPARE_AND_SET)
		return features | written_features(command->compare_and_set);
	if (command->right == PB__COMMAND__RIGHT__ROLE ||
	    (command->kind_case == PB__COMMAND__KIND_LOGIN_CREATE && command->login_create->role[0] != '\0'))
		features |= FEATURE_HISTORY;
	if (command->kind_case == PB__COMMAND__KIND_JOURNAL_SET && command->rotation[0] != '\0')
		features |= FEATURE_ROTATION_HISTORY;
	if (command->kind_case == PB__COMMAND__KIND_AUTHORITY_REVOKE && command->remembers_revocation)
		features |= FEATURE_REVOCATIONS;
	if (command->kind_case == PB__COMMAND__KIND_ENTRY_CREATE)
		entry = command->entry_create->entry;
	else if (command->kind_case == PB__COMMAND__KIND_ENTRY_UPDATE)
		entry = command->entry_update->entry;
	else if (command->kind_case == PB__COMMAND__KIND_TOKEN_CREATE)
		entry = command->token_create->alias;
	return entry == NULL ? features : features | field_features(entry);
}

bool command_changes_federation(const Pb__Command *command)
{
	Pb__Command__KindCase kind = command->kind_case;

	for (size_t i = 0; kind == PB__COMMAND__KIND_COMPARE_AND_SET && i < command->compare_and_set->n_writes; i++)
		if (command->compare_and_set->writes[i]->kind == PB__OBJECT_KIND__BUNDLE)
			return true;
	return kind == PB__COMMAND__KIND_BUNDLE_CREATE || kind == PB__COMMAND__KIND_BUNDLE_UPDATE ||
	       kind == PB__COMMAND__KIND_BUNDLE_SET || kind == PB__COMMAND__KIND_BUNDLE_DELETE ||
	       (kind >= PB__COMMAND__KIND_RELATIONSHIP_CREATE && kind <= PB__COMMAND__KIND_RELATIONSHIP_DELETE);
}

enum code outcome_refuse(struct apply *a, enum code code, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	a->out->code = code;
	a->out->message = arena_vprintf(a->arena, fmt, args);
	va_end(args);
	return CODE_OK;
}

enum code outcome_refuse_reason(struct apply *a, Pb__PermissionDeniedDetails__Reason reason, const char *text)
{
	a->out->reason = reason;
	return outcome_refuse(a, CODE_PERMISSION_DENIED, "%s", text);
}

/* A write that races with a revocation is either before it in the log, or refused. */
static enum code check_login(struct apply *a, bool *allowed, struct err *err)
{
	Pb__Login *login;

	TRY(login_read(a->store->db, login_id_of_caller(a->command->caller) ?: "", a->arena, &login, err));
	*allowed = login != NULL && login->revoked_at == 0 && login->role[0] == '\0';
	return *allowed
		       ? CODE_OK
		       : outcome_refuse(a, CODE_PERMISSION_DENIED, "the login of '%s' was revoked", a->command->caller);
}

/* The caller may have lost, since the edge looked, the entry that gave it its right. */
static enum code check_right(struct apply *a, bool *allowed, struct err *err)
{
	bool admin, downstream;

	*allowed = true;
	if (a->command->right == PB__COMMAND__RIGHT__NONE)
		return CODE_OK;
	if (a->command->right == PB__COMMAND__RIGHT__VALID_LOGIN)
		return check_login(a, allowed, err);
	if (a->command->right == PB__COMMAND__RIGHT__ROLE)
		return roles_check_command(a, allowed, err);
	TRY(rights_by_entry(a->store->db, a->command->caller, &admin, &downstream, err));
	*allowed = (a->command->right == PB__COMMAND__RIGHT__ADMIN_ENTRY && admin) ||
		   (a->command->right == PB__COMMAND__RIGHT__DOWNSTREAM_ENTRY && downstream);
	if (*allowed)
		return CODE_OK;
	/* The leader refuses a signer's command by naming the signer and the reason as the caller (raft/signer.c). */
	if (strncmp(a->command->caller, "spiffe://", strlen("spiffe://")) != 0)
		return outcome_refuse(a, CODE_PERMISSION_DENIED, "the change came from %s", a->command->caller);
	return outcome_refuse(a, CODE_PERMISSION_DENIED,
			      "the registration entry that authorized '%s' no longer grants this permission",
			      a->command->caller);
}

static enum code run(struct apply *a, struct err *err)
{
	bool known = false, allowed;

	TRY(check_right(a, &allowed, err));
	if (!allowed)
		return CODE_OK;
	if (a->command->request_id.len > 0)
		TRY(request_recall(a, &known, err));
	if (known)
		return CODE_OK;
	TRY(appliers[a->command->kind_case](a, err));
	if (a->command->request_id.len > 0)
		TRY(request_remember(a, err));
	return CODE_OK;
}

enum code apply_command(struct store *store, const Pb__Command *command, struct arena *arena, Pb__Outcome **out,
			struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new(); /* only the outcome outlives the command */
	Pb__Outcome outcome = PB__OUTCOME__INIT;
	struct apply a = { .store = store, .command = command, .out = &outcome, .arena = scratch };
	struct arena *outer = store->arena;
	enum code rc;

	TRY(command_check(command, err));
	a.out->revision = store->index;
	store->unique_versions = command->unique_versions;
	TRY(history_begin_command(store, command, err));
	store->arena = scratch;
	rc = run(&a, err);
	store->arena = outer;
	TRY(rc);
	history_end_command(store);
	if (a.out->code != CODE_OK)
		a.out->message = foreign_reword_stored(a.out->message, scratch);
	*out = outcome_copy(a.out, command, arena_used(arena), arena);
	return CODE_OK;
}
