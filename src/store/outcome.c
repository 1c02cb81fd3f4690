/* SPDX-License-Identifier: Apache-2.0 */
#include "store/outcome.h"

#include "base/fault.h"
#include "proto/mask.h"
#include "store/codec.h"
#include "store/store.h"

enum {
	HELD_MAX = 8 << 20,
	ADDED_MAX = 64, /* bytes that an applier adds to the object of a command, such as a revision number */
};
#define ABRIDGED UINT32_MAX /* in `count`, which is far lower in an outcome with an object */

static bool must_abridge(const Pb__Outcome *outcome, const Pb__Command *command, size_t held)
{
	return held > (size_t)fault_number("outcomes.held_max", HELD_MAX) &&
	       (outcome->entry != NULL || outcome->bundle != NULL || outcome->relationship != NULL) &&
	       command->kind_case != PB__COMMAND__KIND_BUNDLE_APPEND &&
	       protobuf_c_message_get_packed_size(&outcome->base) >
		       protobuf_c_message_get_packed_size(&command->base) + ADDED_MAX;
}

Pb__Outcome *outcome_copy(const Pb__Outcome *outcome, const Pb__Command *command, size_t held, struct arena *arena)
{
	Pb__FederationRelationship relationship = PB__FEDERATION_RELATIONSHIP__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	Pb__Entry entry = PB__ENTRY__INIT;
	Pb__Outcome kept = *outcome;

	if (!must_abridge(outcome, command, held))
		return message_copy(outcome, arena);
	kept.count = ABRIDGED;
	if (outcome->entry != NULL) {
		entry.id = outcome->entry->id;
		kept.entry = &entry;
	} else if (outcome->bundle != NULL) {
		bundle.trust_domain = outcome->bundle->trust_domain;
		kept.bundle = &bundle;
	} else {
		relationship.trust_domain = outcome->relationship->trust_domain;
		kept.relationship = &relationship;
	}
	return message_copy(&kept, arena);
}

bool outcome_is_abridged(const Pb__Outcome *outcome)
{
	return outcome->count == ABRIDGED;
}

enum code view_complete_outcome(struct view *view, Pb__Outcome *outcome, uint32_t set, struct arena *arena,
				struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	Pb__Outcome now = *outcome;
	enum code rc;

	if (now.entry != NULL)
		rc = view_entry(view, now.entry->id, scratch, &now.entry, err);
	else if (now.bundle != NULL)
		rc = view_bundle(view, now.bundle->trust_domain, scratch, &now.bundle, err);
	else
		rc = view_relationship(view, now.relationship->trust_domain, scratch, &now.relationship, err);
	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : rc;
	mask_message((void *)now.entry ?: (void *)now.bundle ?: (void *)now.relationship, set);
	if (now.entry != NULL && now.code == CODE_OK)
		now.entry = entry_sorted(now.entry, scratch);
	now.count = 0;
	*outcome = *(Pb__Outcome *)message_copy(&now, arena);
	return CODE_OK;
}
