/* SPDX-License-Identifier: Apache-2.0 */
/* Each CA key that this node still has names the current roots (bundle/ca_handover.h). That includes the keys of
 * expired, pruned and revoked CAs, because a client that was absent may know no other. A key stays until its slot is
 * prepared again, and its last handover stays in the state. */
#include "authority/rotation/inside.h"

#include "authority/sign_stall.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/span_text.h"
#include "bundle/ca_handover.h"
#include "proto/pb.h"
#include "store/record.h"

#include <string.h>

enum { SIGN_MS = 3000 };

/* The CA whose key the slot has. During a preparation, that is still the one before the newest. NULL: the key is gone,
 * as it is after a restart with a KeyManager in memory. */
static const Pb__Journal__X509Authority *ca_of_slot(struct rotation *r, const struct slot *slot, struct key **key)
{
	const Pb__Journal *journal = journal_message(r->journal);
	struct x509_authority *authority = NULL;
	struct err ignored;

	if (key_manager_get(r->keys, slot->key_id, key, &ignored) != CODE_OK)
		return NULL;
	for (size_t i = journal->n_x509; i-- > 0;) {
		const Pb__Journal__X509Authority *ca = journal->x509[i];

		if (ca->n_upstream_chain == 0 && strcmp(ca->slot, slot->name) == 0 &&
		    x509_authority_new(*key, pb_span(ca->certificate), NULL, 0, &authority, &ignored) == CODE_OK) {
			x509_authority_free(authority);
			return ca;
		}
	}
	return NULL;
}

static bool is_stored(struct rotation *r, const char *name, struct span roots, struct arena *arena)
{
	OWN_STRUCT(view) view = NULL;
	Pb__CaHandoverContent *content;
	Pb__CaHandover *stored;

	return view_open(r->reader, &view, NULL) == CODE_OK &&
	       view_record(view, name, &pb__ca_handover__descriptor, arena, &stored, NULL) == CODE_OK &&
	       pb_parse(&pb__ca_handover_content__descriptor, pb_span(stored->content), arena, (void **)&content,
			NULL) == CODE_OK &&
	       span_equal(pb_span(content->roots), roots);
}

/* Leaves *out unchanged if the slot needs no new handover, or cannot sign one. */
static enum code sign_for_slot(struct rotation *r, const struct slot *slot, Pb__CaHandoverContent content,
			       struct arena *arena, Pb__Command **out, struct err *err)
{
	OWN_STRUCT(key) key = NULL;
	const Pb__Journal__X509Authority *ca = ca_of_slot(r, slot, &key);
	uint8_t pin[EVP_MAX_MD_SIZE];
	Pb__CaHandover *handover;
	int64_t until_s, limit_ms;
	const char *name;
	enum code rc;

	if (ca == NULL)
		return CODE_OK;
	content.signer = ca->certificate;
	digest_of(DIGEST_SHA256, content.signer.data, content.signer.len, pin);
	name = record_of_ca_handover(pin, arena);
	if (is_stored(r, name, pb_span(content.roots), arena))
		return CODE_OK;
	until_s = ca_handover_until_s(pb_span(content.signer), r->server->td);
	if (until_s <= rotate_now_s(r))
		return CODE_OK;
	if (fault_at("rotate.handover"))
		return err_set(err, CODE_INTERNAL, "fault rotate.handover");
	limit_ms = task_limit(clock_mono_ms() + SIGN_MS);
	rc = ca_handover_sign(key, &content, arena, &handover, err);
	task_limit(limit_ms);
	TRY(rc);
	*out = pb_new(&pb__command__descriptor, arena);
	(*out)->kind_case = PB__COMMAND__KIND_JOURNAL_SET;
	(*out)->journal_set = record_write(name, handover, until_s, arena);
	(*out)->unguarded_because = "only this task writes the record, and it compares the record again later";
	return CODE_OK;
}

void rotate_hand_over(struct rotation *r)
{
	Pb__CaHandoverContent content = PB__CA_HANDOVER_CONTENT__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Command *commands[KEY_X509_SLOTS] = { 0 };
	struct err err = { 0 };
	enum code rc = CODE_OK;
	Pb__Bundle *bundle;
	size_t n = 0;

	if (r->server->config->max_absence_s == 0 || replica_is_signer(r->server->replica) || !rotate_has_leader(r) ||
	    sign_is_stalled(AUTHORITY_X509) || rotate_read_bundle(r, arena, &bundle, NULL) != CODE_OK)
		return;
	content.trust_domain = r->server->td;
	content.sequence_number = bundle->sequence_number;
	content.roots = pb_bytes(ca_pins_of(bundle, arena));
	for (size_t i = 0; i < KEY_X509_SLOTS; i++) { /* one key may work although the other does not */
		rc = sign_for_slot(r, &r->x509.slots[i], content, arena, &commands[n], &err) ?: rc;
		n += commands[n] != NULL;
	}
	if (rc != CODE_OK)
		log_warn("Cannot sign a CA handover; agents and partners that are absent may be unable to return",
			 CA_MANAGER, KV("error", err.text));
	job_report(PROBLEM_MAINTENANCE_FAILING, "sign the CA handovers", rc, err.text);
	if (n > 0 && rotate_propose_within(r, QUICK_CONFIRM_MS, commands, n, &err) != CODE_OK)
		log_debug("Cannot store the CA handovers yet", CA_MANAGER, KV("error", err.text));
}
