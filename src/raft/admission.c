/* SPDX-License-Identifier: Apache-2.0 */
/* Admission control for commands. A command is rejected if a member does not support it (V12). While the members'
 * states differ and no majority agrees, only membership changes are admitted, because they resolve the split (V15). */
#include "raft/admission.h"

#include "raft/member_reports.h"
#include "raft/member_table.h"

static bool is_about_members(Pb__Command__KindCase kind)
{
	return (kind >= PB__COMMAND__KIND_CLUSTER_FOUND && kind <= PB__COMMAND__KIND_JOIN_REDEEM) ||
	       kind == PB__COMMAND__KIND_MEMBER_PLAN;
}

uint64_t admission_features(const struct replica *r, const Pb__Member *member)
{
	const struct member_report *report = member_reports_get(r, member->id);

	if (member->id == r->id)
		return store_features();
	return (report != NULL && report->heard_ms > 0 ? report->features : member->features) | FEATURE_FIRST;
}

static enum code check_feature(struct replica *r, uint64_t feature, struct err *err)
{
	enum code rc = CODE_OK;

	if (feature == FEATURE_FIRST || r->cluster == NULL)
		return CODE_OK;
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < r->members->n && rc == CODE_OK; i++) {
		const Pb__Member *member = r->members->rows[i];

		if (!member->removed && (admission_features(r, member) & feature) != feature)
			rc = err_set(err, CODE_UNAVAILABLE,
				     "member '%s' (version %s) does not support this change: nothing was changed; "
				     "upgrade that member first",
				     member->name, member->software);
	}
	pthread_mutex_unlock(&r->lock);
	return rc;
}

bool admission_has_feature(struct replica *r, uint64_t feature)
{
	return check_feature(r, feature, NULL) == CODE_OK;
}

void admission_enable_features(struct replica *r, Pb__Command *command)
{
	command->resets_hint_age =
		command->right == PB__COMMAND__RIGHT__ROLE && admission_has_feature(r, FEATURE_HINT_AGE);
	switch (command->kind_case) {
	case PB__COMMAND__KIND_ENTRY_DELETE:
	case PB__COMMAND__KIND_ENTRY_PRUNE:
	case PB__COMMAND__KIND_AGENT_DELETE:
	case PB__COMMAND__KIND_BUNDLE_DELETE:
	case PB__COMMAND__KIND_COMPARE_AND_SET:
	case PB__COMMAND__KIND_RESTORE:
		command->unique_versions = admission_has_feature(r, FEATURE_THIRD);
		break;
	case PB__COMMAND__KIND_AUTHORITY_REVOKE:
		command->remembers_revocation = admission_has_feature(r, FEATURE_REVOCATIONS);
		break;
	case PB__COMMAND__KIND_AGENT_ATTEST:
	case PB__COMMAND__KIND_AGENT_RENEW:
	case PB__COMMAND__KIND_AGENT_REPLAY:
	case PB__COMMAND__KIND_AGENT_ADOPT:
	case PB__COMMAND__KIND_MEMBER_REMOVE:
	case PB__COMMAND__KIND_BUNDLE_APPEND:
		command->records_trust = admission_has_feature(r, FEATURE_TRUST_RECORDS);
		break;
	case PB__COMMAND__KIND_JOURNAL_SET: /* a rotation must not wait for an upgrade */
		if (command->rotation[0] != '\0' && !admission_has_feature(r, FEATURE_ROTATION_HISTORY))
			command->rotation = "";
		break;
	default:
		break;
	}
}

enum code admission_check(struct replica *r, const Pb__Command *command, struct err *err)
{
	char text[512];

	if (!is_about_members(command->kind_case) && replica_differs(r, text))
		return err_set(err, CODE_UNAVAILABLE, "%s", text);
	return check_feature(r, command_needs(command), err);
}

uint64_t admission_required_features(const struct replica *r)
{
	uint64_t all = ~0ull;
	size_t n = 0;

	for (size_t i = 0; i < r->members->n; i++)
		if (!r->members->rows[i]->removed) {
			all &= r->members->rows[i]->features | FEATURE_FIRST;
			n++;
		}
	return n == 0 ? 0 : all & ~(uint64_t)FEATURE_FIRST; /* the first release announces no features */
}

void admission_check_version(const struct replica *r)
{
	if ((admission_required_features(r) & ~store_features()) != 0)
		log_fatal("This version does not support all features that the cluster may be using; run the version "
			  "that this node ran before, or a later one",
			  KV("subsystem_name", "raft"), KV("version", VERSION));
}
