/* SPDX-License-Identifier: Apache-2.0 */
/* A partner that has missed a new CA cannot authenticate the bundle endpoint, and would keep trusting the revoked CA.
 * So the revoked CA signs a link: a CA certificate with its successor's subject and key. Only the bundle endpoint
 * presents links.
 *
 * A link is signed only after the revocation. While its issuer is trusted, it could revive a revoked subject. */
#include "authority/rotation/inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/job.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <string.h>
#include <unistd.h>

enum { LINKS_MAX = 4, SIGN_MS = 3000 };

static const char *file_of(const struct rotation *r, struct arena *arena)
{
	return arena_printf(arena, "%s/node/ca-links", r->server->config->data_dir);
}

static bool needs_links(const struct rotation *r)
{
	return r->server->config->bundle_endpoint.ports[ENDPOINT_HTTPS_SPIFFE].is_served;
}

void rotate_load_links(struct rotation *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span bytes, *links;
	struct err err = { 0 };
	size_t n;

	if (!needs_links(r) || access(file_of(r, arena), F_OK) != 0)
		return;
	if (file_read(file_of(r, arena), arena, &bytes, &err) == CODE_OK &&
	    x509_split(bytes, arena, &links, &n, &err) == CODE_OK)
		buf_append(&r->links, bytes.data, bytes.len);
	else
		log_warn("Ignoring the damaged link certificates; a partner that has missed "
			 "a revocation needs a new bundle",
			 CA_MANAGER, KV("path", file_of(r, arena)), KV("error", err.text));
}

/* The newest CA of the other slot, if it has left the bundle before its expiry. */
static const Pb__Journal__X509Authority *find_revoked(struct rotation *r)
{
	const Pb__Journal *journal = journal_message(r->journal);
	const struct slot *active = slots_current(&r->x509);

	if (!rotate_is_usable(r, active) || active->x509->n_upstream > 0 ||
	    rotate_slot_trust(r, &r->x509, active) != TRUST_GOOD)
		return NULL;
	for (size_t i = journal->n_x509; i-- > 0;) {
		const Pb__Journal__X509Authority *ca = journal->x509[i];

		if (strcmp(ca->slot, active->name) == 0)
			continue;
		if (ca->n_upstream_chain > 0 || ca->not_after <= rotate_now_s(r) ||
		    ca->status != PB__JOURNAL__STATUS__OLD)
			return NULL;
		return anchors_find(&r->anchors, AUTHORITY_X509, ca->authority_id) == NULL ? ca : NULL;
	}
	return NULL;
}

/* Appends nothing if the revoked key is gone, as it is with a KeyManager in memory. */
static enum code sign_link(struct rotation *r, const Pb__Journal__X509Authority *revoked, struct arena *arena,
			   struct buf *out, struct err *err)
{
	const struct x509_authority *active = slots_current(&r->x509)->x509;
	struct x509_authority *issuer = NULL;
	OWN_STRUCT(key) key = NULL;
	OWN_BUF spki = { 0 };
	struct x509_svid link;
	int64_t limit_ms;
	enum code rc;

	if (key_manager_get(r->keys, slots_next(&r->x509)->key_id, &key, err) != CODE_OK ||
	    x509_authority_new(key, pb_span(revoked->certificate), NULL, 0, &issuer, err) != CODE_OK)
		return CODE_OK;
	x509_authority_free(issuer);
	if (fault_at("rotate.link"))
		return err_set(err, CODE_INTERNAL, "fault rotate.link");
	TRY(key_public_der(key_public(active->key), &spki, err));
	limit_ms = task_limit(clock_mono_ms() + SIGN_MS);
	rc = x509_sign_intermediate(key, pb_span(revoked->certificate), active->subject, buf_span(&spki),
				    arena_printf(arena, "spiffe://%s", r->server->td),
				    revoked->not_after - rotate_now_s(r), rotate_now_s(r), arena, &link, err);
	task_limit(limit_ms);
	TRY(rc);
	buf_append(out, link.cert.data, link.cert.len);
	log_info("Linked a revoked CA to its successor, so that partners can fetch the revocation", CA_MANAGER,
		 KV("local_authority_id", revoked->authority_id), KV_TIME("expiration", link.not_after_s));
	return CODE_OK;
}

static enum code update_links(struct rotation *r, struct arena *arena, struct err *err)
{
	const Pb__Journal__X509Authority *revoked = find_revoked(r);
	struct span *links = NULL;
	OWN_BUF next = { 0 };
	size_t n = 0, kept = 0;

	if (r->links.len > 0)
		TRY(x509_split(buf_span(&r->links), arena, &links, &n, err));
	for (size_t i = 0; i < n; i++) {
		struct x509_facts facts;

		TRY(x509_read(links[i], arena, &facts, err));
		if (revoked != NULL && strcmp(facts.authority_key_id, revoked->authority_id) == 0)
			revoked = NULL;
		if (facts.not_after_s > rotate_now_s(r) &&
		    anchors_find(&r->anchors, AUTHORITY_X509, facts.authority_key_id) == NULL)
			links[kept++] = links[i];
	}
	if (revoked != NULL)
		TRY(sign_link(r, revoked, arena, &next, err));
	if (next.len == 0 && kept == n)
		return CODE_OK;
	r->links_are_unsaved |= next.len > 0;
	for (size_t i = 0; i < kept && i < LINKS_MAX - 1; i++)
		buf_append(&next, links[i].data, links[i].len);
	r->links.len = 0;
	buf_append(&r->links, next.data, next.len);
	rotate_publish_keyring(r);
	return CODE_OK;
}

void rotate_link(struct rotation *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	enum code rc;

	if (!needs_links(r))
		return;
	rc = update_links(r, arena, &err);
	if (rc == CODE_OK && r->links_are_unsaved && r->links.len > 0) {
		rc = file_replace(file_of(r, arena), buf_span(&r->links), NULL, &err);
		r->links_are_unsaved = rc != CODE_OK;
	}
	if (rc != CODE_OK)
		log_warn("Cannot link a revoked CA to its successor", CA_MANAGER, KV("error", err.text));
	job_report(PROBLEM_MAINTENANCE_FAILING, "link a revoked CA for partners", rc, err.text);
}
