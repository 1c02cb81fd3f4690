/* SPDX-License-Identifier: Apache-2.0 */
/* A small request keeps few of the large stored objects that it visits. t_role_memory.py measures the whole
 * process. */
#include "base/fault.h"
#include "lib/role_calls.h"

enum { LARGE = 256 << 10, N = 32, USED_MAX = 4 * LARGE };

static const char *large_text(const char *prefix)
{
	return arena_printf(h->arena, "%s%0*d", prefix, LARGE, 0);
}

static void *repeated(void *item, size_t n)
{
	void **items = arena_alloc(h->arena, n * sizeof *items);

	for (size_t i = 0; i < n; i++)
		items[i] = item;
	return items;
}

/* Returns a caller that may write only "t0.test". */
static struct caller begin_with_partners(void)
{
	begin();
	fault_number_set("outcomes.held_max", LARGE);
	for (int i = 0; i < N; i++) {
		Pb__RelationshipCreate *command = NEW(relationship_create);
		Pb__Bundle *bundle = NEW(bundle);
		Pb__JWTKey *key = NEW(jwtkey);

		key->key_id = large_text("");
		bundle->trust_domain = arena_printf(h->arena, "t%d.test", i);
		bundle->jwt_authorities = list_of(key);
		bundle->n_jwt_authorities = 1;
		command->relationship = NEW(federation_relationship);
		command->relationship->trust_domain = bundle->trust_domain;
		command->relationship->trust_domain_bundle = bundle;
		must_apply(h, PB__COMMAND__KIND_RELATIONSHIP_CREATE, command);
	}
	return set_role(h, (struct role_spec){ "partner", .allow = "federation:write", .domains = "t0.test" });
}

TEST(a_listing_keeps_only_the_relationships_that_it_shows)
{
	struct caller partner = begin_with_partners();
	Pb__ListFederationRelationshipsResponse *reply = must_call(partner, "TrustDomain.ListFederationRelationships",
								   NEW(list_federation_relationships_request));

	CHECK(harness_last_arena_used(h) < USED_MAX);
	CHECK_NUM(reply->n_federation_relationships, 1);
	CHECK_NUM(strlen(reply->federation_relationships[0]->trust_domain_bundle->jwt_authorities[0]->key_id), LARGE);
	harness_close(h);
}

TEST(a_batch_keeps_only_the_requested_fields_of_bundles)
{
	struct caller partner = begin_with_partners();
	Pb__BatchUpdateFederatedBundleRequest *request = NEW(batch_update_federated_bundle_request);
	Pb__BatchUpdateFederatedBundleResponse *reply;
	Pb__Bundle *bundle = NEW(bundle);

	bundle->trust_domain = "t0.test";
	bundle->refresh_hint = 77;
	request->bundle = repeated(bundle, N);
	request->n_bundle = N;
	request->input_mask = request->output_mask = NEW(bundle_mask);
	request->input_mask->refresh_hint = true;
	reply = must_call(partner, "Bundle.BatchUpdateFederatedBundle", request);
	CHECK(harness_last_arena_used(h) < USED_MAX);
	for (size_t i = 0; i < N; i++)
		CHECK_NUM(reply->results[i]->bundle->refresh_hint, 77);
	harness_close(h);
}

TEST(a_batch_keeps_only_the_requested_fields_of_relationships)
{
	struct caller partner = begin_with_partners();
	Pb__BatchUpdateFederationRelationshipRequest *request = NEW(batch_update_federation_relationship_request);
	Pb__FederationRelationship *relationship = NEW(federation_relationship);
	Pb__BatchUpdateFederationRelationshipResponse *reply;

	relationship->trust_domain = "t0.test";
	relationship->bundle_endpoint_url = "https://t0.test/bundle";
	relationship->bundle_endpoint_profile_case = PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_WEB;
	relationship->https_web = NEW(httpsweb_profile);
	request->federation_relationships = repeated(relationship, N);
	request->n_federation_relationships = N;
	request->input_mask = request->output_mask = NEW(federation_relationship_mask);
	request->input_mask->bundle_endpoint_url = true;
	reply = must_call(partner, "TrustDomain.BatchUpdateFederationRelationship", request);
	CHECK(harness_last_arena_used(h) < USED_MAX);
	for (size_t i = 0; i < N; i++)
		CHECK_STR(reply->results[i]->federation_relationship->bundle_endpoint_url, "https://t0.test/bundle");
	harness_close(h);
}

TEST(the_results_of_a_huge_response_end_with_ids)
{
	Pb__BatchUpdateEntryRequest *request;
	Pb__BatchUpdateEntryResponse *reply;
	Pb__Entry *large, *change;

	begin();
	fault_number_set("outcomes.held_max", LARGE);
	fault_number_set("batch.results_max", 8 * LARGE);
	large = entry("large", "/a/large", HOST);
	large->selectors = selector("unix", large_text("path:/"));
	CHECK_OK(create(a, large));
	change = NEW(entry);
	change->id = "large";
	request = NEW(batch_update_entry_request);
	request->n_entries = N;
	request->entries = repeated(change, request->n_entries);
	request->input_mask = NEW(entry_mask);
	reply = must_call(admin, "Entry.BatchUpdateEntry", request);
	CHECK_STR(reply->results[4]->entry->selectors[0]->value, large->selectors[0]->value);
	CHECK_OK(reply->results[reply->n_results - 1]->status);
	CHECK_STR(reply->results[reply->n_results - 1]->entry->id, "large");
	CHECK_NUM(reply->results[reply->n_results - 1]->entry->n_selectors, 0);
	harness_close(h);
}
