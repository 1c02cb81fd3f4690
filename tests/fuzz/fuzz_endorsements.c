/* SPDX-License-Identifier: Apache-2.0 */
/* A chain of endorsements, which anyone can send to a node that has no leader. The chain claims to prove the pin of its
 * last endorsement. No input has the trusted member's key, so no chain may succeed. */
#include "fuzz/input.h"
#include "raft/endorsement.h"
#include "store/codec.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Endorsements *chain =
		message_unpack(&pb__endorsements__descriptor, (struct span){ data, size }, arena);
	struct pin trusted = { 0 }, claimed = { 0 };
	Pb__Member member = PB__MEMBER__INIT, *rows[] = { &member };
	const struct endorsement_table table = { "cluster", 1, 100, rows, 1 };

	member.pins = &(ProtobufCBinaryData){ PIN_LEN, trusted.bytes };
	member.n_pins = 1;
	if (chain != NULL && chain->n_items > 0 && chain->items[chain->n_items - 1]->pin.len == PIN_LEN)
		memcpy(claimed.bytes, chain->items[chain->n_items - 1]->pin.data, PIN_LEN);
	if (endorsement_proves(chain, &claimed, &table))
		abort();
	return 0;
}
