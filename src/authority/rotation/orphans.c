/* SPDX-License-Identifier: Apache-2.0 */
/* Authorities in our bundle that nobody here holds: their member was removed, perhaps because it was broken into, or a
 * server below has published its JWT key, and may be gone. No slot of anybody has them, so any member may taint and revoke
 * them. One of a present member is that member's. */
#include "authority/inventory.h"
#include "authority/rotation/inside.h"
#include "availability/availability.h"
#include "ca/x509.h"

#include <string.h>

/* Whether the authority is the one with this ID, or signs below it. */
static bool depends_on(const Pb__Authority *a, const char *id)
{
	return strcmp(a->id, id) == 0 || (a->state != PB__AUTHORITY__STATE__OLD &&
					  (strcmp(a->root_id, id) == 0 || strcmp(a->upstream_id, id) == 0));
}

static bool find(const Pb__Bundle *bundle, enum authority_kind kind, const char *id, struct arena *arena,
		 int64_t *expires_at_s)
{
	for (size_t i = 0; kind == AUTHORITY_X509 && i < bundle->n_x509_authorities; i++) {
		const Pb__X509Certificate *authority = bundle->x509_authorities[i];
		struct x509_facts facts;

		if (x509_read((struct span){ authority->asn1.data, authority->asn1.len }, arena, &facts, NULL) ==
			    CODE_OK &&
		    strcmp(facts.subject_key_id, id) == 0) {
			*expires_at_s = facts.not_after_s;
			return true;
		}
	}
	for (size_t i = 0; kind == AUTHORITY_JWT && i < bundle->n_jwt_authorities; i++)
		if (strcmp(bundle->jwt_authorities[i]->key_id, id) == 0) {
			*expires_at_s = bundle->jwt_authorities[i]->expires_at;
			return true;
		}
	return false;
}

enum code rotate_find_orphan(struct rotation *r, enum authority_kind kind, const char *id, struct authority_state *out,
			     const char *refusal, struct err *err)
{
	const struct upstream *upstream = r->server->config->upstream;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Authorities all = PB__AUTHORITIES__INIT;
	bool is_orphaned = false;
	int64_t expires_at_s;
	Pb__Bundle *bundle;

	if (has_no_cluster(r->server->availability) && kind != AUTHORITY_JWT)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", refusal);
	TRY(view_open(r->reader, &view, err));
	TRY(view_bundle(view, r->server->td, arena, &bundle, err));
	if (id[0] == '\0' || !find(bundle, kind, id, arena, &expires_at_s))
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", refusal);
	TRY(inventory_read(r->server, view, arena, &all, err));
	for (size_t i = 0; i < all.n_authorities; i++) {
		const Pb__Authority *a = all.authorities[i];

		if (a->state == PB__AUTHORITY__STATE__ORPHANED)
			is_orphaned |= a->revocable && strcmp(a->id, id) == 0;
		else if (a->node[0] != '\0' && depends_on(a, id))
			return err_set(err, CODE_INVALID_ARGUMENT, "%s: the authority %s member '%s'", refusal,
				       strcmp(a->id, id) == 0 ? "belongs to" : "is the upstream CA of", a->node);
	}
	if (kind == AUTHORITY_X509 && upstream != NULL && !is_orphaned)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", refusal);
	*out = (struct authority_state){ .expires_at_s = expires_at_s, .status = SLOT_OLD };
	strcpy(out->authority_id, id); /* as long as those are: it is one of them */
	return CODE_OK;
}
