/* SPDX-License-Identifier: Apache-2.0 */
/* A proof is a CSR whose URI has the server's nonce and the digest of the key that gets the new SVID. So whoever relays
 * the challenge cannot get an SVID for a key of their own. A restored record can name an earlier key, so the agent
 * sends a proof for each key that it has kept. */
#include "api/attest/return.h"

#include "api/attest/repeat.h"
#include "base/rand.h"
#include "ca/crypto.h"
#include "ca/csr.h"
#include "ca/der.h"
#include "ca/serial.h"
#include "grpc/metadata.h"
#include "server/server.h"
#include "store/store.h"

#include <string.h>

enum { PROOFS_MAX = 32, VERSION_MAX = 32 };

const char *return_agent_version(struct call *call, const struct agent_record *record)
{
	const char *version = call_metadata(call, METADATA_AGENT_VERSION), *wanted;

	if (version != NULL && strlen(version) <= VERSION_MAX && version[strspn(version, "0123456789.")] == '\0')
		wanted = arena_printf(call->arena, RETURNING_AGENT "%s", version);
	else if (record != NULL && agent_return_until(record, 1) != 0)
		wanted = "unknown"; /* another program has taken over the data directory */
	else
		return "";
	if (record != NULL && strcmp(record->agent_version, wanted) == 0)
		return "";
	return replica_has_feature(call->server->replica, FEATURE_THIS_RELEASE) ? wanted : "";
}

static bool may_return(struct call *call, const char *id, struct agent_record *record)
{
	OWN_STRUCT(view) view = NULL;

	return call_view(call, &view) == CODE_OK && view_agent(view, id, call->arena, record, NULL) == CODE_OK &&
	       agent_return_until(record, call->server->config->max_absence_s) != 0;
}

static const char *serial_for_key(const struct agent_record *record, struct span spki)
{
	if (serial_is_for(record->new_serial, record->new_not_before, spki))
		return record->new_serial;
	return serial_is_for(record->serial, record->not_before, spki) ? record->serial : NULL;
}

static size_t parse_proofs(struct span response, const char *uri, struct arena *arena, struct csr *out)
{
	struct der_item item;
	size_t n = 0;

	for (size_t i = 0; i < PROOFS_MAX && response.len > 0 && der_next(&response, &item, NULL) == CODE_OK; i++)
		n += csr_parse(item.whole.data, item.whole.len, arena, &out[n], &(struct err){ 0 }) == CODE_OK &&
		     out[n].n_uris == 1 && strcmp(out[n].uris[0], uri) == 0;
	return n;
}

/* Verifies at most one signature. */
static const char *proven_serial(const struct agent_record *record, const struct csr *proofs, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		const char *serial = serial_for_key(record, proofs[i].spki);

		if (serial != NULL)
			return csr_verify(&proofs[i], &(struct err){ 0 }) == CODE_OK ? serial : NULL;
	}
	return NULL;
}

static enum code challenge(struct call *call, struct span new_key, struct csr *proofs, size_t *n)
{
	uint8_t nonce[16];
	struct span response;
	const char *text;

	rand_bytes(nonce, sizeof nonce);
	text = arena_printf(call->arena, RETURN_CHALLENGE "%s", arena_hex(call->arena, nonce, sizeof nonce));
	TRY(attest_ask(call, (struct span){ (const uint8_t *)text, strlen(text) }, &response));
	text = arena_printf(call->arena, "%s/%s", text,
			    digest_hex(DIGEST_SHA256, new_key.data, new_key.len, call->arena));
	*n = parse_proofs(response, text, call->arena, proofs);
	return CODE_OK;
}

enum code return_verify(struct call *call, const struct attested *who, struct span csr_der, struct returning *out)
{
	const char *id = who->id.text;
	const struct strings ids = id != NULL ? (struct strings){ &id, 1 } : who->possible_ids;
	const struct err failure = *call->err;
	struct csr csr, *proofs;
	size_t first = 0, n;

	out->serial = NULL;
	if (who->can_reattest || call_metadata(call, METADATA_AGENT_VERSION) == NULL ||
	    csr_parse(csr_der.data, csr_der.len, call->arena, &csr, &(struct err){ 0 }) != CODE_OK)
		return CODE_OK;
	while (first < ids.n && !may_return(call, ids.items[first], &out->record))
		first++;
	*call->err = failure;
	if (first == ids.n)
		return CODE_OK;
	proofs = arena_alloc(call->arena, PROOFS_MAX * sizeof *proofs);
	TRY(challenge(call, csr.spki, proofs, &n));
	/* The caller can delay its response, so the record is read again. */
	for (size_t i = first; i < ids.n && out->serial == NULL; i++)
		if (may_return(call, ids.items[i], &out->record))
			out->serial = proven_serial(&out->record, proofs, n);
	*call->err = failure;
	if (out->serial == NULL ||
	    call_now_s(call) < agent_return_until(&out->record, call->server->config->max_absence_s))
		return CODE_OK;
	return err_set(call->err, CODE_FAILED_PRECONDITION,
		       "failed to attest: by the server's clock, the agent was absent for longer than max_absence");
}
