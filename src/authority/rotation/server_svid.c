/* SPDX-License-Identifier: Apache-2.0 */
/* The server's own SVID, and the keyring through which all other code sees it and the active authorities. */
#include "authority/rotation/inside.h"

#include "authority/compose.h"
#include "authority/sign.h"
#include "authority/sign_stall.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/metric.h"
#include "ca/new_pair.h"
#include "ca/x509.h"
#include "config/istio.h"

#include <string.h>

#define LEAVE_JOB "replace a tainted CA"

enum { SIGN_MS = 3000, SIGN_AGAIN_MS = 4000, RETRY_MS = 400, REVIEW_MS = 2000 };

static const struct slot *signing_slot(struct rotation *r, struct slots *slots)
{
	const struct slot *slot = slots_current(slots);

	return slot->status == SLOT_ACTIVE && rotate_slot_trust(r, slots, slot) < TRUST_TAINTED ? slot : NULL;
}

void rotate_publish_keyring(struct rotation *r)
{
	const struct slot *x509 = signing_slot(r, &r->x509), *jwt = signing_slot(r, &r->jwt);
	struct keyring *keyring;

	rotate_report(r);
	if (r->server_key == NULL)
		return; /* still starting */
	EVP_PKEY_up_ref(r->server_key);
	keyring = keyring_new(x509 == NULL ? NULL : x509_authority_copy(x509->x509),
			      jwt == NULL ? NULL : jwt_authority_copy(jwt->jwt), r->server_key, r->server_chain,
			      r->n_server_chain, r->server_not_before_s, r->server_not_after_s);
	buf_append(&keyring->links, r->links.data, r->links.len);
	keyring->trusted_at[AUTHORITY_X509] = keyring->trusted_at[AUTHORITY_JWT] = r->bundle_moment;
	keyring_swap(r->server->keyring, keyring);
}

/* The chain belongs to the certificate: it stays as it is when another authority becomes the one that signs. */
static void keep_chain(struct rotation *r, const struct signed_x509 *svid)
{
	struct arena *arena = arena_new();
	struct span *chain = arena_alloc(arena, (svid->n_above + 1) * sizeof *chain), leaf = svid->svid.cert;
	size_t n = 0;

	chain[n++] = (struct span){ arena_memdup(arena, leaf.data, leaf.len), leaf.len };
	for (size_t i = 0; i < svid->n_above; i++, n++)
		chain[n] = (struct span){ arena_memdup(arena, svid->above[i].data, svid->above[i].len),
					  svid->above[i].len };
	arena_free(r->server_arena);
	r->server_arena = arena;
	r->server_chain = chain;
	r->n_server_chain = n;
}

/* By our own authority, or that of a member, which waits a little. */
static enum code sign_leaf(struct rotation *r, const struct x509_request *request, struct arena *arena,
			   struct signed_x509 *out, struct err *err)
{
	OWN_STRUCT(keyring) keyring = keyring_current(r->server->keyring);
	const struct slot *own = slots_current(&r->x509);
	bool needs_plugin;
	enum code rc;

	if (!has_no_cluster(r->server->availability) && !rotate_is_usable(r, own))
		return sign_x509(r->server, NULL, request, clock_mono_ms() + SIGN_MS, arena, out, err);
	if (own->status != SLOT_ACTIVE)
		return err_set(err, CODE_UNAVAILABLE, "the server has no usable X.509 CA");
	if (sign_is_stalled(AUTHORITY_X509) && sign_by_others(r->server, AUTHORITY_X509))
		return sign_x509(r->server, keyring, request, clock_mono_ms() + SIGN_MS, arena, out, err);
	needs_plugin = r->server->config->composers != NULL || key_waits(own->x509->key); /* also without a keyring */
	if (needs_plugin)
		sign_stall_begin(AUTHORITY_X509);
	rc = x509_issue(own->x509, request, arena, &out->svid, err);
	TRY(needs_plugin ? sign_stall_end(AUTHORITY_X509, rc, err) : rc);
	out->above = own->x509->upstream;
	out->n_above = own->x509->n_upstream;
	return CODE_OK;
}

/* From when on a client takes the chain: the latest beginning in it, its root's, too. */
static int64_t chain_begins_s(struct rotation *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct x509_facts facts = { 0 };
	Pb__Bundle *bundle;
	const char *above;
	int64_t begins_s = 0;

	for (size_t i = 0; i < r->n_server_chain; i++)
		if (x509_read(r->server_chain[i], arena, &facts, NULL) == CODE_OK && facts.not_before_s > begins_s)
			begins_s = facts.not_before_s;
	above = arena_strdup(arena, facts.authority_key_id);
	if (rotate_read_bundle(r, arena, &bundle, NULL) != CODE_OK)
		return begins_s;
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		const ProtobufCBinaryData *root = &bundle->x509_authorities[i]->asn1;

		if (x509_read((struct span){ root->data, root->len }, arena, &facts, NULL) == CODE_OK &&
		    strcmp(facts.subject_key_id, above) == 0 && facts.not_before_s > begins_s)
			begins_s = facts.not_before_s;
	}
	return begins_s;
}

/* After an outage or a restore, the next CA may be published only just before it is activated. Agents that have not
 * reconnected yet cannot verify that CA, so the server keeps an SVID from the current CA for longer. */
static int64_t server_svid_ttl_s(struct rotation *r)
{
	const struct slot *current = slots_current(&r->x509), *next = slots_next(&r->x509);
	int64_t ttl_s = r->server->config->default_x509_svid_ttl_s, now_s = rotate_now_s(r);
	int64_t prepared_s = !slot_is_empty(next) && slot_is_in_time(next, now_s) ? next->issued_at_s : now_s;
	int64_t late_s = (slot_prepare_after_s(current) + slot_activate_after_s(current)) / 2;
	int64_t left_s = current->not_after_s - now_s;

	if (rotate_has_upstream(r) || !rotate_is_usable(r, current) || prepared_s < late_s)
		return ttl_s;
	return left_s > ttl_s ? left_s : ttl_s;
}

static enum code sign_server_svid(struct rotation *r, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF spki = { 0 };
	struct x509_request request = { .kind = "server",
					.spiffe_id = r->server->server_id,
					.composing = compose_x509(r->server->config),
					.ttl_s = server_svid_ttl_s(r) };
	const struct config_istio *istio = r->server->config->istio;
	struct signed_x509 svid;
	enum key_type type;

	if (istio != NULL) { /* its proxies look for the name that they have dialled; agents look at the URI */
		request.dns_names = istio->dns_names.items;
		request.n_dns_names = istio->dns_names.n;
	}
	TRY(rotate_key_type(r, AUTHORITY_X509, &type, err));
	TRY(new_pair(type, &key, err));
	request.now_s = replica_now_ms(r->server->replica) / 1000;
	TRY(key_public_der(key, &spki, err));
	request.spki = (struct span){ spki.data, spki.len };
	TRY(sign_leaf(r, &request, arena, &svid, err));
	EVP_PKEY_free(r->server_key);
	r->server_key = TAKE(key);
	keep_chain(r, &svid);
	r->server_not_before_s = chain_begins_s(r);
	r->server_again_ms = clock_mono_ms() + SIGN_AGAIN_MS;
	r->server_not_after_s = svid.svid.not_after_s;
	for (int i = 0; i < 2; i++)
		r->was_early[i] |= r->x509.slots[i].begins_at_s > request.now_s + BEGINS_SOON_S;
	rotate_publish_keyring(r);
	log_debug("Signed X509 SVID", KV("subsystem_name", "svid_rotator"),
		  KV_TIME("expiration", svid.svid.not_after_s), KV("spiffe_id", r->server->server_id));
	return CODE_OK;
}

enum code rotate_server_svid(struct rotation *r, struct err *err)
{
	static struct metric_counter failures;
	int64_t begin_ms = clock_mono_ms();
	enum code rc = sign_server_svid(r, err);

	if (rc != CODE_OK)
		metric_count(&failures, NAME "_svid_rotation_failures_total", METRIC_LABELS({ "kind", "server" }));
	metric_call("svid_rotate", rc, (double)(clock_mono_ms() - begin_ms));
	return rc;
}

static bool server_svid_due(const struct rotation *r)
{
	int64_t begins_s = r->server_not_before_s, now_s = rotate_now_s(r);

	if (begins_s <= now_s || r->server_key == NULL)
		return now_s > begins_s + (r->server_not_after_s - begins_s) / 2;
	if (clock_mono_ms() < r->server_again_ms)
		return false; /* who signs may still have to see it */
	log_warn("Server SVID is not valid yet because the clock was ahead when the SVID or its CA was created; "
		 "replacing it",
		 KV("subsystem_name", "svid_rotator"), KV_TIME("begins", begins_s));
	return true;
}

void rotate_check_server_svid(struct rotation *r)
{
	struct err err = { 0 };
	enum code rc = server_svid_due(r) ? rotate_server_svid(r, &err) : CODE_OK;

	job_report(PROBLEM_MAINTENANCE_FAILING, "renew the server's SVID", rc, err.text);
	if (rotate_svid_trust(r) < TRUST_TAINTED)
		job_forget(PROBLEM_MAINTENANCE_FAILING, LEAVE_JOB);
	if (rc != CODE_OK)
		log_error("Could not rotate server SVID", KV("subsystem_name", "svid_rotator"), KV("error", err.text));
}

/* While the clock was behind, a CA that no agent knows may have signed the SVID. That CA may be another member's, so
 * the renewal waits until all members have returned to their earlier CAs. */
void rotate_review_server_svid(struct rotation *r)
{
	for (int i = 0; i < 2; i++)
		if (r->was_early[i] && slot_is_in_time(&r->x509.slots[i], rotate_now_s(r))) {
			r->was_early[i] = false;
			r->server_review_ms = clock_mono_ms() + REVIEW_MS;
		}
	if (r->server_review_ms != 0 && clock_mono_ms() >= r->server_review_ms)
		r->server_review_ms =
			rotate_server_svid(r, &(struct err){ 0 }) == CODE_OK ? 0 : clock_mono_ms() + REVIEW_MS;
}

/* The member that signs may not have seen the taint yet, so the result is checked like the old SVID. */
enum code rotate_replace_server_svid(struct rotation *r, enum trust trust, struct err *err)
{
	enum code rc;

	log_info(trust == TRUST_TAINTED
			 ? "Server SVID signed using a tainted authority, forcing rotation of the Server SVID"
			 : "The CA of the server SVID is not in the trust bundle; replacing the server SVID",
		 KV("subsystem_name", "svid_rotator"));
	rc = rotate_server_svid(r, err);
	if (rc == CODE_OK && rotate_svid_trust(r) >= TRUST_TAINTED)
		rc = err_set(err, CODE_UNAVAILABLE, "the new SVID has no trusted root either");
	job_report(PROBLEM_MAINTENANCE_FAILING, LEAVE_JOB, rc, err->text);
	if (rc != CODE_OK) {
		r->server_retry_ms = clock_mono_ms() + RETRY_MS;
		log_error("Failed to rotate away from a tainted authority", CA_MANAGER, KV("error", err->text));
	}
	return rc;
}
