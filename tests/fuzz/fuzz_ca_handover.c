/* SPDX-License-Identifier: Apache-2.0 */
/* A CA handover from an unverified server. The first byte selects the attacker, and the rest is a message:
 *
 *   "u"    A CaHandover, from somebody without a trusted key. It must be refused, also if it names a trusted signer.
 *   other  A CaHandoverContent, which a trusted CA signs. If it is accepted, it must be for this trust domain, have
 *          whole pins and raise the sequence number, and it must not be accepted again. */
#include "base/span_text.h"
#include "fuzz/input.h"
#include "lib/ca_handovers.h"

#include <string.h>

enum { STORED_SEQUENCE = 5 };

static struct arena *lasting;
static struct test_ca trusted;

static void try_unsigned(struct ca_walk walk, struct span bytes, struct arena *arena)
{
	Pb__CaHandoverContent *content;
	Pb__CaHandover *handover;
	OWN_BUF named = { 0 };

	if (pb_parse(&pb__ca_handover__descriptor, bytes, arena, (void **)&handover, NULL) != CODE_OK)
		return;
	if (ca_walk_step(&walk, handover, NULL) == CODE_OK)
		abort();
	if (pb_parse(&pb__ca_handover_content__descriptor, pb_span(handover->content), arena, (void **)&content,
		     NULL) != CODE_OK)
		return;
	content->signer = pb_bytes(trusted.cert);
	pb_encode(content, &named);
	handover->content = pb_bytes(buf_span(&named));
	if (ca_walk_step(&walk, handover, NULL) == CODE_OK)
		abort();
}

static void try_signed(struct ca_walk walk, struct span bytes, struct arena *arena)
{
	Pb__CaHandoverContent *content;
	Pb__CaHandover *handover;

	if (pb_parse(&pb__ca_handover_content__descriptor, bytes, arena, (void **)&content, NULL) != CODE_OK)
		return;
	content->signer = pb_bytes(trusted.cert);
	handover = test_sign(trusted.key, *content, arena);
	if (ca_walk_step(&walk, handover, NULL) != CODE_OK)
		return;
	if (strcmp(content->trust_domain, HANDOVER_TD) != 0 || walk.sequence_number <= STORED_SEQUENCE ||
	    walk.pins.len % CA_PIN_LEN != 0 || !span_equal(walk.pins, pb_span(content->roots)) ||
	    ca_walk_step(&walk, handover, NULL) == CODE_OK)
		abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct ca_walk walk;

	if (lasting == NULL) {
		lasting = arena_new();
		trusted = test_ca_new((struct ca_plan){ 0 }, lasting);
	}
	if (!ca_walk_begin(&walk, test_bundle(STORED_SEQUENCE, &trusted, 1, arena), HANDOVER_TD, 0,
			   EPOCH_S + 30 * DAY_S, arena))
		abort();
	if (size > 0)
		(data[0] == 'u' ? try_unsigned : try_signed)(walk, (struct span){ data + 1, size - 1 }, arena);
	return 0;
}
