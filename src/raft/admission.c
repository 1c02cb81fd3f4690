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
	return report != NULL && report->heard_ms > 0 ? report->features : member->features;
}

static enum code check_feature(struct replica *r, uint64_t feature, struct err *err)
{
	enum code rc = CODE_OK;

	if (feature == 0 || r->cluster == NULL)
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

enum code admission_check(struct replica *r, const Pb__Command *command, struct err *err)
{
	char text[512];

	if (!is_about_members(command->kind_case) && replica_differs(r, text))
		return err_set(err, CODE_UNAVAILABLE, "%s", text);
	return check_feature(r, command_needs(command), err);
}

/* A row is raised when its member starts. So this member is down, or it runs a release that is too old. */
static const Pb__Member *find_outdated(const struct replica *r)
{
	for (size_t i = 0; i < r->members->n; i++) {
		const Pb__Member *row = r->members->rows[i];

		if (!row->removed && (row->features & FEATURES_PREVIOUS) != FEATURES_PREVIOUS)
			return row;
	}
	return NULL;
}

/* A leader of the previous release would pass this node's commands on to an outdated member, which would ignore some of
 * their fields and diverge. So while such a member exists, this node connects only to its own release. */
uint64_t admission_required_features(const struct replica *r)
{
	uint64_t all = ~0ull;
	size_t n = 0;

	if (find_outdated(r) != NULL)
		return store_features();
	for (size_t i = 0; i < r->members->n; i++)
		if (!r->members->rows[i]->removed) {
			all &= r->members->rows[i]->features;
			n++;
		}
	return n == 0 ? FEATURES_PREVIOUS : all;
}

bool replica_has_feature(struct replica *r, uint64_t feature)
{
	bool is_required;

	if (r->cluster == NULL)
		return true;
	pthread_mutex_lock(&r->lock);
	is_required = (admission_required_features(r) & feature) == feature;
	pthread_mutex_unlock(&r->lock);
	return is_required && check_feature(r, feature, NULL) == CODE_OK;
}

const char *admission_upgrade_advice(const struct replica *r, struct arena *arena)
{
	const Pb__Member *outdated = find_outdated(r);

	if (outdated != NULL)
		return arena_printf(arena, "member '%s' last ran version %s, so " UPGRADE_WAYS, outdated->name,
				    outdated->software);
	return r->members->n == 0 ? UPGRADE_WAYS : "upgrade it to version " VERSION;
}

void admission_check_version(const struct replica *r)
{
	if ((admission_required_features(r) & ~store_features()) != 0)
		log_fatal("This version does not support all features that the cluster may be using; run the version "
			  "that this node ran before, or a later one",
			  KV("subsystem_name", "raft"), KV("version", VERSION));
}
