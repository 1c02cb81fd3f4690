/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out what the trust bundle says of an authority or a chain. The time plays no part in that. */
#include "authority/rotation/inside.h"

#include "base/sum.h"
#include "ca/chain.h"
#include "ca/x509.h"
#include "proto/pb.h"
#include "store/topics.h"

#include <stdlib.h>
#include <string.h>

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
