/* SPDX-License-Identifier: Apache-2.0 */
/* Signs and verifies endorsements. An endorsement has its author's certificate, and so also proves the author's earlier
 * keys. */
#include "raft/endorsement.h"

#include "ca/chain.h"
#include "proto/pb.h"
#include "raft/link/link_frame.h"

#include <string.h>

#define LABEL "peer endorsement 1"

OWNABLE(X509, X509_free)

/* A member's current key, followed by its earlier keys. */
struct keys {
	struct pin pins[PEER_PINS_MAX];
	size_t n;
};

static void put_statement(const Pb__Endorsement *endorsement, const struct endorsement_table *table, struct buf *out)
{
	buf_append(out, LABEL, sizeof LABEL);
	buf_append(out, table->cluster_id, strlen(table->cluster_id) + 1);
	link_frame_u64(out, table->epoch);
	link_frame_u64(out, endorsement->index);
	buf_append(out, endorsement->pin.data, endorsement->pin.len);
}

static ProtobufCBinaryData copy_bytes(struct span bytes, struct arena *arena)
{
	return (ProtobufCBinaryData){ bytes.len, arena_memdup(arena, bytes.data, bytes.len) };
}

enum code endorsement_append(Pb__Endorsements *chain, const struct peer_key *key, const struct pin *pin,
			     const struct endorsement_table *table, struct arena *arena, struct err *err)
{
	Pb__Endorsement *endorsement = pb_new(&pb__endorsement__descriptor, arena);
	size_t kept = chain->n_items < ENDORSEMENTS_MAX ? chain->n_items : ENDORSEMENTS_MAX - 1;
	Pb__Endorsement **items = arena_alloc(arena, (kept + 1) * sizeof *items);
	OWN_BUF statement = { 0 }, signature = { 0 };

	endorsement->certificate = copy_bytes(peer_key_certificate(key), arena);
	endorsement->pin = copy_bytes((struct span){ pin->bytes, PIN_LEN }, arena);
	endorsement->index = table->index;
	put_statement(endorsement, table, &statement);
	TRY(peer_key_sign(key, buf_span(&statement), &signature, err));
	endorsement->signature = copy_bytes(buf_span(&signature), arena);
	for (size_t i = 0; i < kept; i++)
		items[i] = chain->items[chain->n_items - kept + i];
	items[kept] = endorsement;
	chain->items = items;
	chain->n_items = kept + 1;
	return CODE_OK;
}

static bool has_key(const struct keys *keys, ProtobufCBinaryData pin)
{
	for (size_t i = 0; pin.len == PIN_LEN && i < keys->n; i++)
		if (memcmp(keys->pins[i].bytes, pin.data, PIN_LEN) == 0)
			return true;
	return false;
}

static bool is_trusted(const struct keys *keys, const struct endorsement_table *table)
{
	for (size_t i = 0; i < table->n; i++) {
		const Pb__Member *row = table->rows[i];

		for (size_t k = 0; k < row->n_pins && !row->removed && !row->signer; k++)
			if (has_key(keys, row->pins[k]))
				return true;
	}
	return false;
}

static bool verify(const Pb__Endorsement *endorsement, const struct endorsement_table *table, struct keys *author)
{
	OWN(X509) cert = NULL;
	OWN_BUF statement = { 0 };

	put_statement(endorsement, table, &statement);
	return cert_parse(pb_span(endorsement->certificate), &cert, NULL) == CODE_OK &&
	       peer_pins_of(cert, author->pins, &author->n, NULL) == CODE_OK &&
	       peer_signature_holds(X509_get0_pubkey(cert), buf_span(&statement), pb_span(endorsement->signature));
}

bool endorsement_proves(const Pb__Endorsements *chain, const struct pin *pin, const struct endorsement_table *table)
{
	struct keys subject = { { *pin }, 1 };

	if (chain == NULL || chain->n_items > ENDORSEMENTS_MAX)
		return false;
	for (size_t i = chain->n_items; i > 0; i--) {
		const Pb__Endorsement *endorsement = chain->items[i - 1];
		struct keys author;

		if (endorsement->index <= table->index || !has_key(&subject, endorsement->pin) ||
		    !verify(endorsement, table, &author))
			return false;
		if (is_trusted(&author, table))
			return true;
		subject = author;
	}
	return false;
}
