/* SPDX-License-Identifier: Apache-2.0 */
/* Recognizes a repeated attestation. A CSR can be replayed, so the proof is a second CSR with a nonce as its URI. */
#include "api/attest/repeat.h"

#include "base/rand.h"
#include "base/span_text.h"
#include "ca/csr.h"
#include "ca/serial.h"
#include "grpc/metadata.h"

#include <string.h>

static bool can_renew(struct call *call, const char *id, struct span spki, struct agent_record *record)
{
	OWN_STRUCT(view) view = NULL;

	return call_view(call, &view) == CODE_OK && view_agent(view, id, call->arena, record, NULL) == CODE_OK &&
	       !record->can_reattest && call_now_s(call) < record->not_after &&
	       serial_is_for(record->serial, record->not_before, spki) && /* a ban clears the serial number */
	       (record->new_serial[0] == '\0' || serial_is_for(record->new_serial, record->new_not_before, spki));
}

bool repeat_find(struct call *call, const struct attested *who, struct span csr_der, struct repeat *out)
{
	const char *id = who->id.text;
	const struct strings ids = id != NULL ? (struct strings){ &id, 1 } : who->possible_ids;
	struct csr csr;

	if (ids.n == 0 || who->can_reattest || call_metadata(call, METADATA_REPEAT) == NULL ||
	    csr_parse(csr_der.data, csr_der.len, call->arena, &csr, &(struct err){ 0 }) != CODE_OK)
		return false;
	out->spki = csr.spki;
	for (size_t i = 0; i < ids.n; i++)
		if (can_renew(call, ids.items[i], csr.spki, &out->record))
			return true;
	return false;
}

enum code repeat_verify(struct call *call, struct repeat *repeat)
{
	uint8_t nonce[16];
	const char *uri;
	struct span response;
	struct csr proof;

	rand_bytes(nonce, sizeof nonce);
	uri = arena_printf(call->arena, REPEAT_CHALLENGE "%s", arena_hex(call->arena, nonce, sizeof nonce));
	TRY(attest_ask(call, (struct span){ (const uint8_t *)uri, strlen(uri) }, &response));
	if (csr_parse(response.data, response.len, call->arena, &proof, call->err) != CODE_OK || proof.n_uris != 1 ||
	    strcmp(proof.uris[0], uri) != 0 || !span_equal(proof.spki, repeat->spki) ||
	    csr_verify(&proof, call->err) != CODE_OK)
		return err_set(call->err, CODE_PERMISSION_DENIED,
			       "failed to attest: the challenge was not signed with the key of the first attempt");
	if (!can_renew(call, repeat->record.id, repeat->spki, &repeat->record)) /* the caller can delay its response */
		return err_set(call->err, CODE_UNAVAILABLE, RECORD_CHANGED);
	return CODE_OK;
}
