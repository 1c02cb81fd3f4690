/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/cluster/restore_plan.h"

#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/cluster/snapshot.h"

#include "bundle.pb-c.h"
#include "entry.pb-c.h"
#include "trustdomain.pb-c.h"

#include <string.h>

enum { BATCH = 200, BATCH_BYTES = 1 << 20 };

#define SPIRE "/spire.api.server."
static const struct rpc entries_rpc = { SPIRE "entry.v1.Entry/BatchCreateEntry", &pb__batch_create_entry_response__descriptor },
			bundles_rpc = { SPIRE "bundle.v1.Bundle/BatchCreateFederatedBundle",
					&pb__batch_create_federated_bundle_response__descriptor },
			relationships_rpc = { SPIRE "trustdomain.v1.TrustDomain/BatchCreateFederationRelationship",
					      &pb__batch_create_federation_relationship_response__descriptor };

static const char *const actions[] = { "create", "change", "delete" };
static const char *const kinds[] = { [SNAPSHOT_BUNDLE] = "bundle", [SNAPSHOT_RELATIONSHIP] = "relationship", [SNAPSHOT_ENTRY] = "entry" };

enum code restore_plan(struct cli *cli, const char *path, const struct snapshot_about *about, struct snapshot_change **out,
		       struct err *err)
{
	const char *td = about->head->trust_domain, *now_path;
	struct snapshot_about now;

	TRY(snapshot_fetch_unnamed(cli, &now_path, &now, err));
	if (strcmp(td, now.head->trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the snapshot belongs to trust domain '%s', but this cluster serves '%s'", printable(td),
			       printable(now.head->trust_domain));
	return snapshot_diff(now_path, path, td, cli->arena, out, err);
}

bool restore_plan_loses(const struct snapshot_change *plan)
{
	for (; plan != NULL; plan = plan->next)
		if (plan->action != SNAPSHOT_CREATE)
			return true;
	return false;
}

void restore_plan_keep_missing(struct snapshot_change **plan)
{
	while (*plan != NULL)
		if ((*plan)->action == SNAPSHOT_CREATE)
			plan = &(*plan)->next;
		else
			*plan = (*plan)->next;
}

/* --- printing --- */

/* NULL: it is no entry. */
static const char *spiffe_id_of(const struct snapshot_change *change, struct arena *arena)
{
	const Pb__Entry *entry = change->kind == SNAPSHOT_ENTRY ? snapshot_message(change->kind, change->bytes, arena) : NULL;

	if (entry == NULL || entry->spiffe_id == NULL)
		return NULL;
	return arena_printf(arena, "spiffe://%s%s", entry->spiffe_id->trust_domain, entry->spiffe_id->path);
}

void restore_plan_print(FILE *out, const struct snapshot_change *plan, bool json)
{
	struct buf lists[SNAPSHOT_ACTIONS] = { 0 };
	size_t n[SNAPSHOT_ACTIONS] = { 0 };

	for (; plan != NULL; plan = plan->next) {
		OWN_STRUCT(arena) arena = arena_new();
		const char *id = spiffe_id_of(plan, arena);

		n[plan->action]++;
		if (json)
			json_write_object(&lists[plan->action], J_STR("kind", kinds[plan->kind]),
					  J_STR("id", plan->name), J_OPT("spiffe_id", id));
		else
			fprintf(out, "%s %s %s%s%s\n", actions[plan->action], kinds[plan->kind], printable(plan->name), id != NULL ? " " : "",
				id != NULL ? printable(id) : "");
	}
	if (json)
		print_object(out, J_ARRAY(actions[0], J_FROM(&lists[0])), J_ARRAY(actions[1], J_FROM(&lists[1])),
			     J_ARRAY(actions[2], J_FROM(&lists[2])));
	else
		fprintf(out, "In all: create %zu, change %zu, delete %zu\n", n[SNAPSHOT_CREATE], n[SNAPSHOT_CHANGE], n[SNAPSHOT_DELETE]);
	for (size_t i = 0; i < SNAPSHOT_ACTIONS; i++)
		buf_done(&lists[i]);
}

/* --- what is missing --- */

/* One call for the first changes of a list. */
struct batch {
	size_t n;
	const Pb__Status *statuses[BATCH];
};

static enum code create_bundle(struct cli *cli, const struct snapshot_change *first, struct batch *out, struct err *err)
{
	Pb__BatchCreateFederatedBundleRequest request = PB__BATCH_CREATE_FEDERATED_BUNDLE_REQUEST__INIT;
	Pb__Bundle *bundle = snapshot_message(first->kind, first->bytes, cli->replies);
	Pb__BatchCreateFederatedBundleResponse *reply;

	request.bundle = &bundle;
	request.n_bundle = out->n = 1;
	TRY(cli_call(cli, &bundles_rpc, &request, &reply, err));
	out->statuses[0] = reply->n_results > 0 ? reply->results[0]->status : NULL;
	return CODE_OK;
}

static enum code create_relationship(struct cli *cli, const struct snapshot_change *first, struct batch *out, struct err *err)
{
	Pb__BatchCreateFederationRelationshipRequest request = PB__BATCH_CREATE_FEDERATION_RELATIONSHIP_REQUEST__INIT;
	Pb__FederationRelationship *relationship = snapshot_message(first->kind, first->bytes, cli->replies);
	Pb__BatchCreateFederationRelationshipResponse *reply;

	request.federation_relationships = &relationship;
	request.n_federation_relationships = out->n = 1;
	TRY(cli_call(cli, &relationships_rpc, &request, &reply, err));
	out->statuses[0] = reply->n_results > 0 ? reply->results[0]->status : NULL;
	return CODE_OK;
}

static enum code create_entries(struct cli *cli, const struct snapshot_change *first, struct batch *out, struct err *err)
{
	Pb__BatchCreateEntryRequest request = PB__BATCH_CREATE_ENTRY_REQUEST__INIT;
	Pb__BatchCreateEntryResponse *reply;
	Pb__Entry *entries[BATCH];
	size_t bytes = 0;

	for (; first != NULL && first->kind == SNAPSHOT_ENTRY && out->n < BATCH && bytes < BATCH_BYTES; first = first->next) {
		entries[out->n++] = snapshot_message(first->kind, first->bytes, cli->replies);
		bytes += first->bytes.len;
	}
	request.entries = entries;
	request.n_entries = out->n;
	TRY(cli_call(cli, &entries_rpc, &request, &reply, err));
	for (size_t i = 0; i < reply->n_results && i < out->n; i++)
		out->statuses[i] = reply->results[i]->status;
	return CODE_OK;
}

/* A snapshot has bundles before the relationships and entries that need them. */
enum code restore_plan_create(struct cli *cli, struct snapshot_change **plan, size_t *refused, struct err *err)
{
	*refused = 0;
	while (*plan != NULL) {
		OWN_STRUCT(arena) arena = arena_new();
		struct batch batch = { 0 };
		enum code rc;

		cli->replies = arena;
		if ((*plan)->kind == SNAPSHOT_BUNDLE)
			rc = create_bundle(cli, *plan, &batch, err);
		else if ((*plan)->kind == SNAPSHOT_RELATIONSHIP)
			rc = create_relationship(cli, *plan, &batch, err);
		else
			rc = create_entries(cli, *plan, &batch, err);
		cli->replies = NULL;
		TRY(rc);
		for (size_t i = 0; i < batch.n && *plan != NULL; i++) {
			const Pb__Status *status = batch.statuses[i];

			if (status != NULL && status->code == CODE_OK) {
				plan = &(*plan)->next;
				continue;
			}
			terminal_say("Not created: %s %s: %s", kinds[(*plan)->kind], printable((*plan)->name),
				     status != NULL ? printable(status->message) : "the server returned no result");
			*refused += status == NULL || status->code != CODE_ALREADY_EXISTS;
			*plan = (*plan)->next;
		}
	}
	return CODE_OK;
}
