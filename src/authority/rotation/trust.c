/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out what the trust bundle says of an authority or a chain. The time plays no part in that. */
#include "authority/rotation/inside.h"

#include "base/sum.h"
#include "ca/chain.h"
#include "ca/x509.h"
#include "proto/pb.h"
#include "store/topics.h"

#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>

OWNABLE(X509, X509_free)

enum { SVID_CACHE = 2 };

enum code rotate_read_bundle(struct rotation *r, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	TRY(view_open(r->reader, &view, err));
	rc = view_bundle(view, r->server->td, arena, out, err);
	if (rc == CODE_NOT_FOUND)
		*out = pb_new(&pb__bundle__descriptor, arena);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

static int by_id(const void *a, const void *b)
{
	return strcmp(((const struct anchor *)a)->id, ((const struct anchor *)b)->id);
}

static int by_id_and_taint(const void *a, const void *b)
{
	return by_id(a, b) ?: (int)((const struct anchor *)b)->trust - (int)((const struct anchor *)a)->trust;
}

struct anchors anchors_of(const Pb__Bundle *bundle, struct arena *arena)
{
	struct anchors out = { .n = { bundle->n_x509_authorities, bundle->n_jwt_authorities } };

	for (int kind = 0; kind < 2; kind++)
		out.items[kind] = arena_alloc(arena, (out.n[kind] + 1) * sizeof(struct anchor));
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		Pb__X509Certificate *cert = bundle->x509_authorities[i];
		struct x509_facts facts = { .not_after_s = INT64_MAX };

		x509_read(pb_span(cert->asn1), arena, &facts, NULL);
		out.items[AUTHORITY_X509][i] =
			(struct anchor){ arena_strdup(arena, facts.subject_key_id), cert, NULL, facts.not_after_s,
					 cert->tainted ? TRUST_TAINTED : TRUST_GOOD };
	}
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++) {
		Pb__JWTKey *key = bundle->jwt_authorities[i];

		out.items[AUTHORITY_JWT][i] = (struct anchor){ key->key_id, NULL, key, key->expires_at ?: INT64_MAX,
							       key->tainted ? TRUST_TAINTED : TRUST_GOOD };
	}
	for (int kind = 0; kind < 2; kind++)
		qsort(out.items[kind], out.n[kind], sizeof(struct anchor), by_id_and_taint);
	return out;
}

/* Of several with the same ID, a tainted one counts. */
const struct anchor *anchors_find(const struct anchors *anchors, enum authority_kind kind, const char *id)
{
	const struct anchor wanted = { id }, *found = NULL;

	if (id[0] != '\0' && anchors->n[kind] > 0)
		found = bsearch(&wanted, anchors->items[kind], anchors->n[kind], sizeof wanted, by_id);
	while (found != NULL && found > anchors->items[kind] && by_id(found - 1, found) == 0)
		found--;
	return found;
}

static const struct anchor *find_by_signature(const struct anchors *anchors, struct span der)
{
	OWN(X509) cert = NULL;

	if (cert_parse(der, &cert, NULL) != CODE_OK)
		return NULL;
	for (size_t i = 0; i < anchors->n[AUTHORITY_X509]; i++) {
		const struct anchor *anchor = &anchors->items[AUTHORITY_X509][i];
		OWN(X509) root = NULL;

		if (cert_parse(pb_span(anchor->cert->asn1), &root, NULL) == CODE_OK &&
		    X509_NAME_cmp(X509_get_issuer_name(cert), X509_get_subject_name(root)) == 0 &&
		    X509_verify(cert, X509_get0_pubkey(root)) == 1)
			return anchor;
		ERR_clear_error();
	}
	return NULL;
}

/* The lowest anchor counts. Only some foreign CAs have no key IDs. */
const struct anchor *anchors_of_chain(const struct anchors *anchors, const struct span *chain, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct anchor *found = NULL;
	struct x509_facts facts;

	for (size_t i = 0; i < n && found == NULL; i++)
		if (x509_read(chain[i], arena, &facts, NULL) == CODE_OK)
			found = anchors_find(anchors, AUTHORITY_X509, facts.subject_key_id)
					?: anchors_find(anchors, AUTHORITY_X509, facts.authority_key_id);
	for (size_t i = 0; i < n && found == NULL; i++)
		found = find_by_signature(anchors, chain[i]);
	return found;
}

enum code rotate_refresh_trust(struct rotation *r, struct err *err)
{
	OWN_STRUCT(arena) arena = NULL;
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *bundle;
	uint64_t version, moment = topics_now();

	TRY(view_open(r->reader, &view, err));
	TRY(view_bundle_version(view, r->server->td, &version, err));
	if (version == r->bundle_version || version == 0) {
		r->bundle_moment = moment;
		return CODE_OK;
	}
	arena = arena_new();
	TRY(view_bundle(view, r->server->td, arena, &bundle, err));
	r->anchors = anchors_of(bundle, arena);
	r->bundle_version = version;
	r->bundle_moment = moment;
	memset(r->trust_cache, 0, sizeof r->trust_cache);
	arena_free(r->bundle_arena);
	r->bundle_arena = TAKE(arena);
	return CODE_OK;
}

static enum trust chain_trust(const struct rotation *r, struct cached_trust *cache, const struct span *chain, size_t n)
{
	uint64_t sum = sum_add(0, chain[0].data, chain[0].len);
	const struct anchor *anchor;

	if (cache->chain_sum == sum)
		return cache->trust;
	anchor = anchors_of_chain(&r->anchors, chain, n);
	*cache = (struct cached_trust){ sum, anchor != NULL ? anchor->trust : TRUST_ABSENT };
	if (anchor != NULL && anchor->trust == TRUST_GOOD && strings_have(&r->leaving, anchor->id))
		cache->trust = TRUST_LEAVING;
	return cache->trust;
}

/* The chain comes from the journal, because an OLD slot has none. */
enum trust rotate_slot_trust(struct rotation *r, const struct slots *slots, const struct slot *slot)
{
	const Pb__Journal *journal = journal_message(r->journal);
	const struct journal_entry entry = journal_find(journal, slots->kind, slot->authority_id);
	const struct anchor *key = anchors_find(&r->anchors, AUTHORITY_JWT, slot->authority_id);
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Journal__X509Authority *ca;
	struct span *chain;

	if (slots->kind == AUTHORITY_JWT)
		return key != NULL ? key->trust : TRUST_ABSENT;
	if (entry.id[0] == '\0')
		return TRUST_ABSENT;
	ca = journal->x509[entry.index];
	chain = arena_alloc(arena, (ca->n_upstream_chain + 1) * sizeof *chain);
	chain[0] = pb_span(ca->certificate);
	for (size_t i = 0; i < ca->n_upstream_chain; i++)
		chain[i + 1] = pb_span(ca->upstream_chain[i]);
	return chain_trust(r, &r->trust_cache[slot - slots->slots], chain, ca->n_upstream_chain + 1);
}

enum trust rotate_svid_trust(struct rotation *r)
{
	return r->n_server_chain > 0 ? chain_trust(r, &r->trust_cache[SVID_CACHE], r->server_chain, r->n_server_chain)
				     : TRUST_GOOD;
}

static enum code read_for_signer(struct rotation *r, struct arena *arena, Pb__Bundle **out)
{
	struct err err = { 0 };
	struct view *view;
	enum code rc;

	pthread_mutex_lock(&r->signers_lock);
	rc = view_open(r->signers_reader, &view, &err);
	if (rc == CODE_OK) {
		rc = view_bundle(view, r->server->td, arena, out, &err);
		view_close(view);
	}
	pthread_mutex_unlock(&r->signers_lock);
	return rc;
}

static const struct anchor *anchor_of_signer(const struct anchors *anchors, const struct keyring *keyring,
					     enum authority_kind kind)
{
	if (kind == AUTHORITY_JWT)
		return anchors_find(anchors, kind, keyring->jwt->kid);
	if (keyring->x509->n_upstream > 0)
		return anchors_of_chain(anchors, keyring->x509->upstream, keyring->x509->n_upstream);
	return anchors_of_chain(anchors, (const struct span[]){ buf_span(&keyring->x509->cert) }, 1);
}

bool rotation_still_trusts(struct rotation *r, struct keyring *keyring, enum authority_kind kind)
{
	OWN_STRUCT(arena) arena = NULL;
	const struct anchor *anchor;
	struct anchors anchors;
	Pb__Bundle *bundle;
	uint64_t moment;

	if (r == NULL || topic_untouched(TOPIC_ALL, keyring->trusted_at[kind]))
		return true;
	moment = topics_now();
	arena = arena_new();
	if (read_for_signer(r, arena, &bundle) != CODE_OK)
		return true; /* as in the rotation's task, a failed read changes nothing */
	anchors = anchors_of(bundle, arena);
	anchor = anchor_of_signer(&anchors, keyring, kind);
	if (anchor == NULL || anchor->trust != TRUST_GOOD)
		return false;
	keyring->trusted_at[kind] = moment;
	return true;
}
