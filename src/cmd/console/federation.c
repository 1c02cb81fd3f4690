/* SPDX-License-Identifier: Apache-2.0 */
/* The feed of the federated trust domains. Listings are audited, so only the state of the refreshes is fetched each
 * time. */
#include "base/json_writer.h"
#include "cli/listing.h"
#include "cmd/console/sources.h"

#include "bundle.pb-c.h"
#include "federation/health.h"
#include "trustdomain.pb-c.h"

#include <stdlib.h>
#include <string.h>

enum { INTERVAL_MS = 3000, TIMEOUT_MS = 6000, REST = 5 };

struct federated_domain {
	const char *name;
	const char *url; /* NULL: it has a bundle, but no relationship */
	size_t n_x509, n_jwt;
	bool has_bundle;
};

static struct federated_domain *find_or_add(struct federation *all, const char *name, struct arena *arena)
{
	for (size_t i = 0; i < all->n; i++)
		if (strcmp(all->domains[i].name, name) == 0)
			return &all->domains[i];
	all->domains = arena_grow(arena, all->domains, all->n, sizeof *all->domains);
	all->domains[all->n].name = name;
	return &all->domains[all->n++];
}

static enum code list_relationships(struct cli *cli, struct federation *found, struct err *err)
{
	Pb__ListFederationRelationshipsRequest request = PB__LIST_FEDERATION_RELATIONSHIPS_REQUEST__INIT;
	Pb__ListFederationRelationshipsResponse *all;

	TRY(listing_read(cli, RPC(ListFederationRelationships, &request, &all), err));
	for (size_t i = 0; i < all->n_federation_relationships; i++) {
		const Pb__FederationRelationship *relationship = all->federation_relationships[i];

		find_or_add(found, relationship->trust_domain, cli->arena)->url = relationship->bundle_endpoint_url;
	}
	return CODE_OK;
}

static enum code list_bundles(struct cli *cli, struct federation *found, struct err *err)
{
	Pb__ListFederatedBundlesRequest request = PB__LIST_FEDERATED_BUNDLES_REQUEST__INIT;
	Pb__ListFederatedBundlesResponse *all;

	TRY(listing_read(cli, RPC(ListFederatedBundles, &request, &all), err));
	for (size_t i = 0; i < all->n_bundles; i++) {
		struct federated_domain *domain = find_or_add(found, all->bundles[i]->trust_domain, cli->arena);

		domain->has_bundle = true;
		domain->n_x509 = all->bundles[i]->n_x509_authorities;
		domain->n_jwt = all->bundles[i]->n_jwt_authorities;
	}
	return CODE_OK;
}

static void copy_domains(const struct federation *from, struct federation *to, struct arena *arena)
{
	for (size_t i = 0; i < from->n; i++) {
		struct federated_domain copy = from->domains[i];

		copy.name = arena_strdup(arena, copy.name);
		copy.url = copy.url != NULL ? arena_strdup(arena, copy.url) : NULL;
		if (copy.has_bundle || copy.url != NULL) /* those of the configuration are added each time */
			ARENA_PUSH(arena, to->domains, to->n, copy);
	}
}

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct federated_domain *)a)->name, ((const struct federated_domain *)b)->name);
}

static void put_domain(struct buf *out, const struct federated_domain *domain, const Pb__ClusterFederation *refresh)
{
	json_write(out, J_BEGIN_OBJECT(NULL), J_STR("trust_domain", domain->name), J_OPT("url", domain->url),
		   J_BOOL("has_bundle", domain->has_bundle), J_NUM("x509_authorities", domain->n_x509),
		   J_NUM("jwt_authorities", domain->n_jwt));
	if (refresh != NULL)
		json_write(out, J_NUM("refreshed_ms", refresh->current_at), J_NUM("expires_at", refresh->expires_at),
			   J_STR("state", refresh->state), J_STR("problem", refresh->problem),
			   J_STR("remedy", refresh->remedy),
			   J_IF(refresh->failed_at != 0, J_STR("error", refresh->error)));
	json_write(out, J_END_OBJECT);
}

static enum code fetch_federation(struct session *session, const struct feed_copy *last, struct feed_copy *next,
				  struct err *err)
{
	struct federation *all = arena_zalloc(next->arena, sizeof *all);
	OWN_BUF domains = { 0 };
	Pb__ClusterFederationRequest request = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	const Pb__ClusterFederation *states;
	bool changed;

	TRY(source_check_changes(session, SOURCE_TRUST, last, next, &changed, err));
	if (changed) {
		TRY(list_relationships(&session->cli, all, err));
		TRY(list_bundles(&session->cli, all, err));
	} else {
		copy_domains(last->data, all, next->arena);
	}
	request.all = true;
	if (cli_call(&session->cli, RPC(Federation, &request, &states), err) != CODE_OK)
		states = NULL; /* a role can lack the permission */
	for (size_t i = 0; states != NULL && i < states->n_domains; i++)
		if (states->domains[i]->configured)
			find_or_add(all, states->domains[i]->trust_domain, next->arena);
	if (all->n > 0)
		qsort(all->domains, all->n, sizeof *all->domains, by_name);
	for (size_t i = 0; i < all->n; i++)
		put_domain(&domains, &all->domains[i],
			   states != NULL ? federation_find(states, all->domains[i].name) : NULL);
	all->json = json_text(next->arena, J_ARRAY(NULL, J_FROM(&domains)));
	next->data = all;
	return CODE_OK;
}

const struct feed_source federation_source = { fetch_federation, INTERVAL_MS, TIMEOUT_MS, REST,
					       PERMIT_FEDERATION_READ };
