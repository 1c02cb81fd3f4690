/* SPDX-License-Identifier: Apache-2.0 */
/* Authorities in our bundle that nobody here holds: their member was removed, perhaps because it was broken into, or a
 * server below has published its JWT key, and may be gone. No slot of anybody has them, so any member may taint and revoke
 * them. One of a present member is that member's. */
#include "authority/rotate_inside.h"
#include "availability/availability.h"
#include "ca/x509.h"
#include "store/view.h"

#include <string.h>

static bool in_journal(const Pb__Journal *journal, enum authority_kind kind, const char *id)
{
	bool found = false;

	for (size_t i = 0; kind == AUTHORITY_X509 && i < journal->n_x509 && !found; i++)
		found = strcmp(journal->x509[i]->authority_id, id) == 0;
	for (size_t i = 0; kind == AUTHORITY_JWT && i < journal->n_jwt && !found; i++)
		found = strcmp(journal->jwt[i]->authority_id, id) == 0;
	return found;
}

/* *out: the name of the present member that has or had it; NULL: none. */
static enum code holder(struct view *view, enum authority_kind kind, const char *id, struct arena *arena,
			const char **out, struct err *err)
{
	Pb__Member **members;
	size_t n;

	*out = NULL;
	TRY(view_members(view, arena, &members, &n, err));
	for (size_t i = 0; i < n && *out == NULL; i++) {
		Pb__Journal *journal;
		enum code rc;

		if (members[i]->removed)
			continue;
		rc = view_journal(view, members[i]->node_id, arena, &journal, err);
		if (rc == CODE_NOT_FOUND)
			continue;
		TRY(rc);
		if (in_journal(journal, kind, id))
			*out = members[i]->name;
	}
	return CODE_OK;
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

enum code rotate_find_stray(struct rotation *r, enum authority_kind kind, const char *id, struct authority_state *out,
			    const char *refusal, struct err *err)
{
	const struct upstream *upstream = r->server->config->upstream;
	bool keys_from_above = upstream != NULL && upstream->publish_jwt != NULL;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	int64_t expires_at_s;
	Pb__Bundle *bundle;
	const char *name;

	if (has_no_cluster(r->server->availability) && (kind != AUTHORITY_JWT || keys_from_above))
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", refusal);
	TRY(view_open(r->reader, &view, err));
	TRY(view_bundle(view, r->server->td, arena, &bundle, err));
	if (!find(bundle, kind, id, arena, &expires_at_s))
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", refusal);
	TRY(holder(view, kind, id, arena, &name, err));
	if (name != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s: the authority belongs to member '%s'", refusal, name);
	*out = (struct authority_state){ .expires_at_s = expires_at_s, .status = SLOT_OLD };
	strcpy(out->authority_id, id); /* as long as those are: it is one of them */
	return CODE_OK;
}
