/* SPDX-License-Identifier: Apache-2.0 */
/* Chains of endorsements: what they prove to a node, and what they must not prove. */
#include "lib/test.h"
#include "proto/pb.h"
#include "raft/endorsement.h"
#include "store/codec.h"

enum { KEYS = ENDORSEMENTS_MAX + 2, KNOWN_AT = 100 };

static struct err err;
static struct arena *arena;
static struct peer_key *keys[KEYS];
static Pb__Endorsements chain;
static Pb__Member first, *rows[] = { &first };
static struct endorsement_table table;

static const char *key_path(int n)
{
	return arena_printf(arena, "%s/peer%d.key", test_dir(), n);
}

/* The node knows only the member that has keys[0]. */
static void begin(void)
{
	static ProtobufCBinaryData pin;

	arena = arena_new();
	for (int i = 0; i < KEYS; i++)
		CHECK_CODE(peer_key_open(key_path(i), &keys[i], NULL, &err), CODE_OK);
	pin = (ProtobufCBinaryData){ PIN_LEN, arena_memdup(arena, peer_key_pin(keys[0]), PIN_LEN) };
	pb__member__init(&first);
	first.pins = &pin;
	first.n_pins = 1;
	pb__endorsements__init(&chain);
	table = (struct endorsement_table){ "cluster", 1, KNOWN_AT, rows, 1 };
}

static void end(void)
{
	for (int i = 0; i < KEYS; i++)
		peer_key_unref(keys[i]);
	arena_free(arena);
}

static void endorse(int author, int subject, uint64_t index)
{
	struct endorsement_table at = table;

	at.index = index;
	CHECK_CODE(endorsement_append(&chain, keys[author], peer_key_pin(keys[subject]), &at, arena, &err), CODE_OK);
}

static bool proves(int subject)
{
	return endorsement_proves(&chain, peer_key_pin(keys[subject]), &table);
}

static void rotate(int n)
{
	struct peer_key *next;

	CHECK_CODE(peer_key_rotate(keys[n], key_path(n), &next, &err), CODE_OK);
	peer_key_unref(keys[n]);
	keys[n] = next;
}

TEST(a_chain_leads_from_a_known_member)
{
	begin();
	CHECK(!proves(1));
	endorse(0, 1, 110);
	endorse(1, 2, 120);
	CHECK(proves(2));
	CHECK(!proves(3));
	endorse(4, 3, 130); /* its author has no endorsement */
	CHECK(!proves(3));
	end();
}

TEST(keys_may_rotate_along_the_chain)
{
	begin();
	rotate(0);
	endorse(0, 1, 110);
	rotate(1);
	rotate(1);
	endorse(1, 1, 120);
	CHECK(proves(1));
	end();
}

/* The table would list the member if it were still trusted. Its own endorsement may have any index. */
TEST(a_removed_or_demoted_member_cannot_use_its_old_chain)
{
	begin();
	endorse(0, 1, KNOWN_AT);
	endorse(1, 1, INT64_MAX);
	CHECK(!proves(1));
	table.index--;
	CHECK(proves(1));
	end();
}

TEST(signers_removed_members_and_revoked_keys_endorse_nobody)
{
	begin();
	endorse(0, 1, INT64_MAX);
	CHECK(proves(1));
	first.signer = true;
	CHECK(!proves(1));
	first.signer = false;
	first.removed = true;
	CHECK(!proves(1));
	first.removed = false;
	rotate(0);
	first.pins[0].data = arena_memdup(arena, peer_key_pin(keys[0]), PIN_LEN);
	CHECK(!proves(1));
	end();
}

TEST(the_signature_covers_everything)
{
	begin();
	endorse(0, 1, 110);
	table.epoch++;
	CHECK(!proves(1));
	table.epoch--;
	table.cluster_id = "another";
	CHECK(!proves(1));
	table.cluster_id = "cluster";
	chain.items[0]->index++;
	CHECK(!proves(1));
	chain.items[0]->index--;
	CHECK(proves(1));
	chain.items[0]->pin.data = (uint8_t *)peer_key_pin(keys[2])->bytes;
	CHECK(!proves(2));
	end();
}

/* link_call.c limits a joining node's request to 64 KiB. Nine rows take less than 8 KiB. */
TEST(a_full_chain_fits_into_a_request_and_then_loses_its_start)
{
	begin();
	for (int i = 0; i < ENDORSEMENTS_MAX; i++) {
		for (int k = 0; k < PEER_KEY_STATEMENTS; k++)
			rotate(i);
		endorse(i, i + 1, 110 + (uint64_t)i);
	}
	CHECK(proves(ENDORSEMENTS_MAX));
	CHECK(message_pack_arena(&chain, arena).len < 56 << 10);
	endorse(ENDORSEMENTS_MAX, ENDORSEMENTS_MAX + 1, 200);
	CHECK_NUM(chain.n_items, ENDORSEMENTS_MAX);
	CHECK(!proves(ENDORSEMENTS_MAX + 1));
	end();
}
