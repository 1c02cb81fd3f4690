/* SPDX-License-Identifier: Apache-2.0 */
/* One command on one state has one outcome, on every node: no time, chance, socket or configuration here. A refusal is
 * an outcome and leaves no trace, so an applier looks at everything before it writes anything; what SQLite then refuses
 * is a fault of ours or of the file, and ends this node while the others go on. */
#include "base/foreign_text.h"
#include "store/expect.h"
#include "store/history.h"
#include "store/outcome.h"
#include "store/state.h"

#include <stdarg.h>
#include <string.h>

static const struct {
	applier *apply;
	enum command_class class;
} appliers[] = {
	[PB__COMMAND__KIND_ENTRY_CREATE] = { apply_entry_create, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_ENTRY_UPDATE] = { apply_entry_update, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_ENTRY_DELETE] = { apply_entry_delete, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_ENTRY_PRUNE] = { apply_entry_prune, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_COMPARE_AND_SET] = { apply_compare_and_set, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_AGENT_ATTEST] = { apply_agent_attest, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_AGENT_RENEW] = { apply_agent_renew, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_AGENT_ACTIVATE] = { apply_agent_activate, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_AGENT_BAN] = { apply_agent_ban, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_AGENT_DELETE] = { apply_agent_delete, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_AGENT_STATUS] = { apply_agent_status, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_AGENT_PRUNE] = { apply_agent_prune, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_TOKEN_CREATE] = { apply_token_create, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_AGENT_REPLAY] = { apply_agent_replay, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_AGENT_ADOPT] = { apply_agent_adopt, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_BUNDLE_APPEND] = { apply_bundle_append, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_BUNDLE_CREATE] = { apply_bundle_create, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_BUNDLE_UPDATE] = { apply_bundle_update, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_BUNDLE_SET] = { apply_bundle_set, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_BUNDLE_DELETE] = { apply_bundle_delete, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_BUNDLE_PRUNE] = { apply_bundle_prune, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_AUTHORITY_TAINT] = { apply_authority_taint, COMMAND_IS_IDEMPOTENT },
	[PB__COMMAND__KIND_AUTHORITY_REVOKE] = { apply_authority_revoke, COMMAND_IS_IDEMPOTENT },
	[PB__COMMAND__KIND_JOURNAL_SET] = { apply_journal_set, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_JOURNAL_PRUNE] = { apply_journal_prune, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_AUTHORITY_RIPE] = { apply_authority_ripe, COMMAND_IS_IDEMPOTENT },
	[PB__COMMAND__KIND_AUTHORITY_WITHDRAW] = { apply_authority_withdraw, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_RELATIONSHIP_CREATE] = { apply_relationship_create, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_RELATIONSHIP_UPDATE] = { apply_relationship_update, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_RELATIONSHIP_DELETE] = { apply_relationship_delete, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_CLUSTER_FOUND] = { apply_cluster_found, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_MEMBER_PUT] = { apply_member_put, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_MEMBER_REMOVE] = { apply_member_remove, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_JOIN_CREATE] = { apply_join_create, COMMAND_IS_IDEMPOTENT },
	[PB__COMMAND__KIND_JOIN_REDEEM] = { apply_join_redeem, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_RESTORE] = { apply_restore, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_MEMBER_ROLE] = { apply_member_role, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_MEMBER_PLAN] = { apply_member_plan, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_LOGIN_CREATE] = { apply_login_create, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_LOGIN_REDEEM] = { apply_login_redeem, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_LOGIN_REVOKE] = { apply_login_revoke, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_ROLE_SET] = { apply_role_set, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_ROLE_DELETE] = { apply_role_delete, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_HISTORY_SET] = { apply_history_set, COMMAND_OVERWRITES },
	[PB__COMMAND__KIND_HISTORY_PRUNE] = { apply_history_prune, COMMAND_CHECKS_ITSELF },
	[PB__COMMAND__KIND_SETTINGS_SET] = { apply_settings_set, COMMAND_CHECKS_ITSELF },
};

bool command_kind_known(Pb__Command__KindCase kind)
{
	return (size_t)kind < sizeof appliers / sizeof appliers[0] && appliers[kind].apply != NULL;
}

enum command_class command_class(Pb__Command__KindCase kind)
{
	return command_kind_known(kind) ? appliers[kind].class : COMMAND_UNCLASSIFIED;
}

bool command_is_guarded(const Pb__Command *command)
{
	return command_class(command->kind_case) != COMMAND_OVERWRITES || command->n_expects > 0 ||
	       command->unguarded_because[0] != '\0';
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
	return FEATURES_PREVIOUS | FEATURE_THIS_RELEASE | field_features(NULL);
}

uint64_t command_needs(const Pb__Command *command)
{
	const Pb__Entry *entry = NULL;

	if (command->kind_case == PB__COMMAND__KIND_RESTORE) /* the entries of the snapshot may set any field */
		return field_features(NULL);
	if (command->kind_case == PB__COMMAND__KIND_COMPARE_AND_SET)
		return written_features(command->compare_and_set);
	if ((command->kind_case == PB__COMMAND__KIND_AGENT_ATTEST && command->agent_attest->agent_version[0] != '\0') ||
	    (command->kind_case == PB__COMMAND__KIND_AGENT_RENEW && command->agent_renew->agent_version[0] != '\0'))
		return FEATURE_THIS_RELEASE;
	if (command->kind_case == PB__COMMAND__KIND_ENTRY_CREATE)
		entry = command->entry_create->entry;
	else if (command->kind_case == PB__COMMAND__KIND_ENTRY_UPDATE)
		entry = command->entry_update->entry;
	else if (command->kind_case == PB__COMMAND__KIND_TOKEN_CREATE)
		entry = command->token_create->alias;
	return entry == NULL ? 0 : field_features(entry);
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

static enum code run(struct apply *a, struct err *err)
{
	bool known = false, allowed;

	TRY(apply_check_right(a, &allowed, err));
	if (!allowed)
		return CODE_OK;
	if (a->command->request_id.len > 0)
		TRY(request_recall(a, &known, err));
	if (known)
		return CODE_OK;
	TRY(apply_check_expectations(a, &allowed, err)); /* after the recall: a retry must not conflict with itself */
	if (allowed)
		TRY(appliers[a->command->kind_case].apply(a, err));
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
