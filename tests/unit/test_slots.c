/* SPDX-License-Identifier: Apache-2.0 */
/* The CA journal in memory. */
#include "authority/slots.h"
#include "lib/test.h"

#include <stdio.h>

TEST(the_journal_keeps_the_ten_newest_entries_of_each_kind)
{
	const struct span chain[] = { { (const uint8_t *)"own", 3 }, { (const uint8_t *)"root", 4 } };
	struct x509_authority authority = { .cert = { (uint8_t *)"own", 3 }, .upstream = chain, .n_upstream = 2 };
	struct slot slot = { .name = "A", .status = SLOT_PREPARED, .x509 = &authority };
	struct journal *journal = journal_new();
	const Pb__Journal *message;

	for (int i = 0; i < 12; i++) {
		snprintf(slot.authority_id, sizeof slot.authority_id, "id-%d", i);
		journal_append(journal, AUTHORITY_X509, &slot, (struct span){ 0 });
		journal_append(journal, AUTHORITY_JWT, &slot, chain[1]);
	}
	journal_set_status(journal, AUTHORITY_X509, "id-2", SLOT_OLD);
	journal_remove(journal, AUTHORITY_JWT, "id-3");
	message = journal_message(journal);
	CHECK_NUM(message->n_x509, 10);
	CHECK_STR(message->x509[0]->authority_id, "id-2");
	CHECK_NUM(message->x509[0]->status, SLOT_OLD);
	CHECK_STR(message->x509[9]->authority_id, "id-11");
	CHECK_NUM(message->x509[9]->n_upstream_chain, 2);
	CHECK_BYTES(message->x509[9]->upstream_chain[1].data, "root", 4);
	CHECK_NUM(message->n_jwt, 9);
	CHECK_NUM(message->jwt[0]->status, SLOT_PREPARED);
	CHECK_STR(message->jwt[1]->authority_id, "id-4");
	CHECK_BYTES(message->jwt[8]->public_key.data, "root", 4);
	journal_free(journal);
}

/* Otherwise a restart would lose the authority that signs, and `ca rotate` would not replace it. */
TEST(a_full_journal_keeps_the_active_entry)
{
	struct x509_authority authority = { .cert = { (uint8_t *)"own", 3 } };
	struct slot slot = { .name = "A", .x509 = &authority };
	struct journal *journal = journal_new();
	const Pb__Journal *message;

	for (int i = 0; i < 15; i++) {
		slot.status = i < 2 ? SLOT_ACTIVE : SLOT_PREPARED; /* only the newest active entry signs */
		snprintf(slot.authority_id, sizeof slot.authority_id, "id-%d", i);
		journal_append(journal, AUTHORITY_X509, &slot, (struct span){ 0 });
		journal_append(journal, AUTHORITY_JWT, &slot, (struct span){ (const uint8_t *)"key", 3 });
	}
	message = journal_message(journal);
	CHECK_NUM(message->n_x509, 10);
	CHECK_STR(message->x509[0]->authority_id, "id-1");
	CHECK_STR(message->x509[1]->authority_id, "id-6");
	CHECK_NUM(message->n_jwt, 10);
	CHECK_STR(message->jwt[0]->authority_id, "id-1");
	CHECK_STR(message->jwt[9]->authority_id, "id-14");
	journal_free(journal);
}
