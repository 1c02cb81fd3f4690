/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/changes/withdrawal.h"

#include "bundle/bundle_facts.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "cmd/changes/batch_write.h"
#include "cmd/explain/federation_warnings.h"
#include "proto/pb.h"
#include "store/entry_set.h"
#include "store/object.h"

#include "bundle.pb-c.h"
#include "trustdomain.pb-c.h"

#include <string.h>

static struct plan_step *find_bundle_step(const struct plan *plan, const char *td)
{
	for (struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++)
		if (step->kind == PB__OBJECT_KIND__BUNDLE && strcmp(step->name, td) == 0)
			return step;
	return NULL;
}

static enum code plan_empty_bundle(struct cli *cli, struct plan *plan, const char *td, struct err *err)
{
	const Pb__ObjectKind kind = PB__OBJECT_KIND__BUNDLE;
	Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
	struct plan_step *other = find_bundle_step(plan, td);
	const Pb__ClusterFederation *state;
	Pb__Bundle *stored, *empty;
	enum code rc;

	if (other != NULL && other->state != STEP_SKIPPED)
		return CODE_OK;
	state = federation_state_of(cli, td);
	if (state != NULL && state->configured) { /* with https_spiffe, its refreshes need the bundle */
		terminal_say("Warning: %s stays trusted, because the configuration also has a relationship with it",
			     printable(td));
		return CODE_OK;
	}
	request.trust_domain = td;
	rc = cli_call(cli, RPC(GetFederatedBundle, &request, &stored), err);
	if (rc == CODE_NOT_FOUND || (rc == CODE_OK && !bundle_has_keys(stored)))
		return CODE_OK;
	if (rc != CODE_OK)
		return err_wrap(err, rc, "cannot read the bundle of %s", printable(td));
	empty = pb_new(&pb__bundle__descriptor, plan->arena);
	empty->trust_domain = td;
	plan_add(plan, (struct plan_step){ kind, td, object_value(kind, stored, plan->arena),
					   object_value(kind, empty, plan->arena) });
	other = find_bundle_step(plan, td);
	if (other->state == STEP_SKIPPED) /* a plan has one step for each object */
		*other = plan->steps[--plan->n];
	return CODE_OK;
}

enum code withdrawal_plan(struct cli *cli, struct plan *plan, struct err *err)
{
	for (size_t i = 0, n = plan->n; i < n; i++) {
		const struct plan_step *step = &plan->steps[i];

		if (step->kind == PB__OBJECT_KIND__RELATIONSHIP && step->state == STEP_PENDING && step->after == NULL)
			TRY(plan_empty_bundle(cli, plan, step->name, err));
	}
	plan_sort(plan);
	return CODE_OK;
}

enum code withdrawal_run(struct cli *cli, const char *td, bool *exists, struct err *err)
{
	const Pb__ObjectKind kind = PB__OBJECT_KIND__RELATIONSHIP;
	Pb__GetFederationRelationshipRequest request = PB__GET_FEDERATION_RELATIONSHIP_REQUEST__INIT;
	struct plan plan = { .arena = cli->arena };
	const Pb__ListEntriesResponse *users;
	Pb__FederationRelationship *stored;
	enum code rc;

	request.trust_domain = td;
	rc = cli_call(cli, RPC(GetFederationRelationship, &request, &stored), err);
	*exists = rc == CODE_OK;
	if (!*exists)
		return rc == CODE_NOT_FOUND || rc == CODE_INVALID_ARGUMENT ? CODE_OK : rc;
	TRY(withdrawal_check_sets(cli, stored->trust_domain, &users, err));
	stored->trust_domain_bundle = NULL; /* the bundle has its own step */
	plan_add(&plan, (struct plan_step){ kind, stored->trust_domain, object_value(kind, stored, cli->arena) });
	TRY(withdrawal_plan(cli, &plan, err));
	rc = plan_write(cli, &plan, err);
	return rc == CODE_UNIMPLEMENTED ? batch_write(cli, &plan, err) : rc;
}

enum code withdrawal_check_sets(struct cli *cli, const char *td, const Pb__ListEntriesResponse **users, struct err *err)
{
	static const Pb__ListEntriesResponse none = PB__LIST_ENTRIES_RESPONSE__INIT;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__FederatesWithMatch match = PB__FEDERATES_WITH_MATCH__INIT;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;
	enum code rc;

	match.match = PB__FEDERATES_WITH_MATCH__MATCH_BEHAVIOR__MATCH_ANY;
	match.trust_domains = &td;
	match.n_trust_domains = 1;
	filter.by_federates_with = &match;
	mask.spiffe_id = true;
	request.filter = &filter;
	request.output_mask = &mask;
	rc = listing_read(cli, RPC(ListEntries, &request, (Pb__ListEntriesResponse **)users), err);
	if (rc == CODE_PERMISSION_DENIED || rc == CODE_INVALID_ARGUMENT) /* the deletion explains a bad name */
		*users = &none;
	else if (rc != CODE_OK)
		return rc;
	for (size_t i = 0; i < (*users)->n_entries; i++) {
		const char *id = (*users)->entries[i]->id, *set = set_of_id(id, cli->arena);

		if (set != NULL)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "entry '%s' of the set '%s' federates with %s, so the set's next `apply` would "
				       "bring the partner back or fail; nothing was changed. First remove the partner "
				       "from the set's files, and apply them",
				       printable(id), printable(set), printable(td));
	}
	return CODE_OK;
}
