/* SPDX-License-Identifier: Apache-2.0 */
/* A stored bundle may have been fetched since the snapshot, so the file's bundle does not replace it, as in `apply`.
 * The file's bundle could have revoked keys, and could fail to verify the bundle endpoint. */
#include "store/snapshot_partners.h"

#include "bundle/bundle_facts.h"

#include <string.h>

static struct partner *find(const struct partners *partners, const char *trust_domain)
{
	for (size_t i = 0; i < partners->n; i++)
		if (strcmp(partners->items[i].trust_domain, trust_domain) == 0)
			return &partners->items[i];
	return NULL;
}

struct partner *partners_get(struct partners *partners, const char *trust_domain)
{
	struct partner *found = find(partners, trust_domain);

	if (found != NULL)
		return found;
	partners->items = arena_grow(partners->arena, partners->items, partners->n, sizeof *found);
	partners->items[partners->n] = (struct partner){ arena_strdup(partners->arena, trust_domain) };
	return &partners->items[partners->n++];
}

enum code partners_read(struct partners *partners, enum partner_side side, const char *path, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(snapshot) in = NULL;
	const Pb__SnapshotHead *head = NULL;

	TRY(snapshot_open(path, &in, err));
	for (;;) {
		enum snapshot_kind kind;
		struct span bytes;
		void *message;

		TRY(snapshot_next(in, &kind, &bytes, err));
		if (kind > SNAPSHOT_RELATIONSHIP)
			return CODE_OK;
		message = snapshot_message(kind, bytes, arena);
		head = kind == SNAPSHOT_HEAD ? message : head;
		if (message == NULL || head == NULL)
			return err_set(err, CODE_DATA_LOSS, "snapshot '%s' is damaged", path);
		if (kind == SNAPSHOT_HEAD) {
			for (size_t i = 0; i < head->n_federates_with; i++)
				partners_get(partners, head->federates_with[i])->configured[side] = true;
		} else if (kind == SNAPSHOT_RELATIONSHIP) {
			const Pb__FederationRelationship *relationship = message;

			partners_get(partners, relationship->trust_domain)->related[side] = true;
		} else if (kind == SNAPSHOT_BUNDLE) {
			const char *td = ((const Pb__Bundle *)message)->trust_domain;

			bytes.data = arena_memdup(partners->arena, bytes.data, bytes.len);
			if (strcmp(td, head->trust_domain) != 0)
				partners_get(partners, td)->bundle[side] = bytes;
		}
	}
}

/* `federation delete` leaves an empty bundle without a relationship. */
static bool is_withdrawn(const struct partner *p, enum partner_side side)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Bundle *bundle;

	if (p->related[side] || p->configured[side] || p->bundle[side].len == 0)
		return false;
	bundle = snapshot_message(SNAPSHOT_BUNDLE, p->bundle[side], arena);
	return bundle != NULL && !bundle_has_keys(bundle);
}

bool partners_keep_bundle(const struct partners *partners, const char *trust_domain)
{
	const struct partner *p = find(partners, trust_domain);

	if (p == NULL || p->bundle[PARTNER_NOW].len == 0)
		return false;
	if (is_withdrawn(p, PARTNER_NOW) && p->bundle[PARTNER_IN_FILE].len > 0)
		return false;
	if (p->configured[PARTNER_NOW] || p->related[PARTNER_IN_FILE])
		return true;
	/* No relationship remains after the restore, so the partner stays trusted only if the file has keys. */
	return p->bundle[PARTNER_IN_FILE].len > 0 && !is_withdrawn(p, PARTNER_IN_FILE) &&
	       (p->related[PARTNER_NOW] || p->configured[PARTNER_IN_FILE]);
}
