/* SPDX-License-Identifier: Apache-2.0 */
/* Taints come from any node. What hangs on a tainted authority is left here too: the server's own SVID is signed anew,
 * and a tainted authority of this node no longer signs, not even for other members. */
#include "authority/rotate_inside.h"

#include "base/job.h"
#include "base/log.h"
#include "store/view.h"

#include <string.h>

struct taints {
	const Pb__Bundle *bundle; /* NULL: there is none */
	struct span *certs;
	const char **kids;
	size_t n_certs, n_kids;
};

/* *news: the bundle has changed since it was looked at. */
static enum code look(struct rotation *r, struct arena *arena, struct taints *out, uint64_t *version, bool *news,
		      struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *bundle;

	*out = (struct taints){ 0 };
	TRY(view_open(r->reader, &view, err));
	TRY(view_bundle_version(view, r->server->td, version, err));
	*news = *version != r->bundle_version;
	if (!*news || *version == 0)
		return CODE_OK;
	TRY(view_bundle(view, r->server->td, arena, &bundle, err));
	out->bundle = bundle;
	out->certs = arena_alloc(arena, (bundle->n_x509_authorities + 1) * sizeof *out->certs);
	out->kids = arena_alloc(arena, (bundle->n_jwt_authorities + 1) * sizeof *out->kids);
	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		if (bundle->x509_authorities[i]->tainted)
			out->certs[out->n_certs++] = (struct span){ bundle->x509_authorities[i]->asn1.data,
								    bundle->x509_authorities[i]->asn1.len };
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		if (bundle->jwt_authorities[i]->tainted)
			out->kids[out->n_kids++] = bundle->jwt_authorities[i]->key_id;
	return CODE_OK;
}

static bool is_tainted(const struct slot *slot, const struct taints *taints)
{
	for (size_t i = 0; slot->x509 != NULL && i < taints->n_certs; i++)
		if (slot->x509->cert.len == taints->certs[i].len &&
		    memcmp(slot->x509->cert.data, taints->certs[i].data, taints->certs[i].len) == 0)
			return true;
	for (size_t i = 0; slot->jwt != NULL && i < taints->n_kids; i++)
		if (strcmp(slot->jwt->kid, taints->kids[i]) == 0)
			return true;
	return false;
}

static void drop_tainted(struct rotation *r, struct slots *slots, const struct taints *taints)
{
	for (int i = 0; i < 2; i++) {
		struct slot *slot = &slots->slots[i];

		if (slot_is_empty(slot) || !is_tainted(slot, taints))
			continue;
		log_warn("Authority is tainted and no longer signs", KV("subsystem_name", "ca_manager"),
			 KV("local_authority_id", slot->authority_id));
		journal_set_status(r->journal, slots->kind, slot->authority_id, SLOT_OLD);
		slot_drop_key(slot);
		slot->status = SLOT_OLD;
		r->journal_owed = true;
		rotate_publish_keyring(r);
	}
}

void rotate_watch(struct rotation *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	struct taints taints;
	uint64_t version;
	bool news = false;

	if (look(r, arena, &taints, &version, &news, &err) == CODE_OK && news) {
		drop_tainted(r, &r->x509, &taints);
		drop_tainted(r, &r->jwt, &taints);
		if (rotate_leave_tainted(r, taints.certs, taints.n_certs, &err) == CODE_OK &&
		    (taints.bundle == NULL || rotate_leave_revoked(r, taints.bundle, &err) == CODE_OK))
			r->bundle_version = version;
	}
	job_report(JOB_MAINTENANCE, "replace a tainted CA", err.code, err.text);
	if (err.code != CODE_OK) /* again at the next look */
		log_error("Failed to rotate away from a tainted authority", KV("subsystem_name", "ca_manager"),
			  KV("error", err.text));
}
