/* SPDX-License-Identifier: Apache-2.0 */
/* The two slots of each kind of authority, and the CA journal. The journal is kept as the message that is stored in the
 * replicated state. Each addition copies the message into a new arena, which frees the entries that have left it. */
#include "authority/slots.h"

#include "base/arena.h"
#include "base/invariant.h"
#include "base/log.h"
#include "base/own.h"
#include "ca/chain.h"
#include "store/codec.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { JOURNAL_MAX = 10 };

#define DAY_S (24 * 3600)

void slots_init(struct slots *slots, enum authority_kind kind)
{
	*slots = (struct slots){ .kind = kind };
	for (int i = 0; i < 2; i++) {
		struct slot *slot = &slots->slots[i];

		snprintf(slot->name, sizeof slot->name, "%c", 'A' + i);
		snprintf(slot->key_id, sizeof slot->key_id, "%s-%c", kind == AUTHORITY_X509 ? X509_KEY : JWT_KEY,
			 'A' + i);
	}
}

static void drop_key(struct slot *slot)
{
	x509_authority_free(TAKE(slot->x509));
	jwt_authority_free(TAKE(slot->jwt));
}

void slot_drop_unused_key(struct slot *slot)
{
	key_unref(slot->unused.key);
	slot->unused = (struct unused_key){ 0 };
}

void slots_done(struct slots *slots)
{
	for (int i = 0; i < 2; i++) {
		drop_key(&slots->slots[i]);
		slot_drop_unused_key(&slots->slots[i]);
	}
}

struct slot *slots_current(struct slots *slots)
{
	return &slots->slots[slots->current];
}

struct slot *slots_next(struct slots *slots)
{
	return &slots->slots[1 - slots->current];
}

void slot_change(struct slot *slot, enum slot_status status)
{
	assert(status != SLOT_ACTIVE || slot->status != SLOT_OLD);
	assert(status != SLOT_PREPARED || slot->status != SLOT_ACTIVE);
	assert(status == SLOT_OLD || slot->x509 != NULL || slot->jwt != NULL);
	slot->status = status;
	if (status == SLOT_OLD) {
		drop_key(slot);
		slot->is_revived = false;
	}
}

bool slot_is_empty(const struct slot *slot)
{
	return slot->status == SLOT_OLD || (slot->x509 == NULL && slot->jwt == NULL);
}

bool slot_is_in_time(const struct slot *slot, int64_t now_s)
{
	return slot->begins_at_s <= now_s + BEGINS_SOON_S && slot->not_after_s > now_s;
}

const char *slot_status_name(enum slot_status status)
{
	switch (status) {
	case SLOT_PREPARED:
		return "PREPARED";
	case SLOT_ACTIVE:
		return "ACTIVE";
	case SLOT_OLD:
		return "OLD";
	default:
		return "UNKNOWN";
	}
}

static int64_t threshold(const struct slot *slot, int64_t part, int64_t cap_s)
{
	int64_t left = (slot->not_after_s - slot->issued_at_s) / part;

	return slot->not_after_s - (left < cap_s ? left : cap_s);
}

int64_t slot_prepare_after_s(const struct slot *slot)
{
	return threshold(slot, 2, 30 * DAY_S);
}

int64_t slot_activate_after_s(const struct slot *slot)
{
	return threshold(slot, 6, 7 * DAY_S);
}

/* --- the journal --- */

struct journal {
	struct arena *arena;
	Pb__Journal *message;
};

/* `from` may point into the journal's present arena. */
static void journal_replace(struct journal *journal, const Pb__Journal *from)
{
	struct arena *arena = arena_new();

	journal->message = message_copy(from, arena);
	arena_free(journal->arena);
	journal->arena = arena;
}

struct journal *journal_new(void)
{
	struct journal *journal = xcalloc(1, sizeof *journal);

	journal_replace(journal, &(Pb__Journal)PB__JOURNAL__INIT);
	return journal;
}

void journal_free(struct journal *journal)
{
	if (journal != NULL)
		arena_free(journal->arena);
	free(journal);
}

/* Whether the first entry is the newest one that is active. That happens after many preparations in a row. */
static bool oldest_entry_signs(const Pb__Journal *m, enum authority_kind kind)
{
	for (size_t i = kind == AUTHORITY_X509 ? m->n_x509 : m->n_jwt; i-- > 0;)
		if ((kind == AUTHORITY_X509 ? m->x509[i]->status : m->jwt[i]->status) == PB__JOURNAL__STATUS__ACTIVE)
			return i == 0;
	return false;
}

/* The key of the other slot signs CA handovers, and is found through its newest entry. */
static bool first_has_other_key(const Pb__Journal *m, const struct slot *slot)
{
	for (size_t i = 1; i < m->n_x509; i++)
		if (strcmp(m->x509[i]->slot, slot->name) != 0)
			return false;
	return m->n_x509 > 0 && strcmp(m->x509[0]->slot, slot->name) != 0;
}

/* Returns a copy of a list of pointers with room for one more. A full list loses its first entry, or with
 * `keep_first` its second. */
static void *with_room(const void *list, size_t *n, bool keep_first, struct arena *arena)
{
	void **copy = arena_alloc(arena, (*n + 1) * sizeof *copy);

	if (*n > 0)
		memcpy(copy, list, *n * sizeof *copy);
	if (*n < JOURNAL_MAX)
		return copy;
	if (keep_first)
		copy[1] = copy[0];
	--*n;
	return copy + 1;
}

void journal_append(struct journal *journal, enum authority_kind kind, const struct slot *slot, struct span public_key)
{
	Pb__Journal *m = journal->message;

	if (kind == AUTHORITY_X509) {
		Pb__Journal__X509Authority entry = PB__JOURNAL__X509_AUTHORITY__INIT;

		entry.slot = slot->name;
		entry.authority_id = slot->authority_id;
		entry.upstream_authority_id = slot->upstream_id;
		entry.certificate = (ProtobufCBinaryData){ slot->x509->cert.len, slot->x509->cert.data };
		entry.n_upstream_chain = slot->x509->n_upstream;
		entry.upstream_chain =
			arena_alloc(journal->arena, entry.n_upstream_chain * sizeof *entry.upstream_chain);
		for (size_t i = 0; i < entry.n_upstream_chain; i++)
			entry.upstream_chain[i] = (ProtobufCBinaryData){ slot->x509->upstream[i].len,
									 (uint8_t *)slot->x509->upstream[i].data };
		entry.issued_at = slot->issued_at_s;
		entry.not_after = slot->not_after_s;
		entry.status = (Pb__Journal__Status)slot->status;
		m->x509 = with_room(m->x509, &m->n_x509, oldest_entry_signs(m, kind) || first_has_other_key(m, slot),
				    journal->arena);
		m->x509[m->n_x509++] = &entry;
		journal_replace(journal, m);
	} else {
		Pb__Journal__JWTAuthority entry = PB__JOURNAL__JWTAUTHORITY__INIT;

		entry.slot = slot->name;
		entry.authority_id = slot->authority_id;
		entry.public_key = (ProtobufCBinaryData){ public_key.len, (uint8_t *)public_key.data };
		entry.issued_at = slot->issued_at_s;
		entry.not_after = slot->not_after_s;
		entry.status = (Pb__Journal__Status)slot->status;
		m->jwt = with_room(m->jwt, &m->n_jwt, oldest_entry_signs(m, kind), journal->arena);
		m->jwt[m->n_jwt++] = &entry;
		journal_replace(journal, m);
	}
}

void journal_remove(struct journal *journal, enum authority_kind kind, const char *authority_id)
{
	Pb__Journal *m = journal->message;

	for (size_t i = 0; kind == AUTHORITY_X509 && i < m->n_x509; i++)
		if (strcmp(m->x509[i]->authority_id, authority_id) == 0) {
			memmove(&m->x509[i], &m->x509[i + 1], (--m->n_x509 - i) * sizeof *m->x509);
			return;
		}
	for (size_t i = 0; kind == AUTHORITY_JWT && i < m->n_jwt; i++)
		if (strcmp(m->jwt[i]->authority_id, authority_id) == 0) {
			memmove(&m->jwt[i], &m->jwt[i + 1], (--m->n_jwt - i) * sizeof *m->jwt);
			return;
		}
}

void journal_set_status(struct journal *journal, enum authority_kind kind, const char *authority_id, enum slot_status status)
{
	Pb__Journal *m = journal->message;

	for (size_t i = 0; kind == AUTHORITY_X509 && i < m->n_x509; i++)
		if (strcmp(m->x509[i]->authority_id, authority_id) == 0)
			m->x509[i]->status = (Pb__Journal__Status)status;
	for (size_t i = 0; kind == AUTHORITY_JWT && i < m->n_jwt; i++)
		if (strcmp(m->jwt[i]->authority_id, authority_id) == 0)
			m->jwt[i]->status = (Pb__Journal__Status)status;
}

const Pb__Journal *journal_message(struct journal *journal)
{
	return journal->message;
}

size_t journal_count(const Pb__Journal *journal, enum authority_kind kind)
{
	return kind == AUTHORITY_X509 ? journal->n_x509 : journal->n_jwt;
}

struct journal_entry journal_entry(const Pb__Journal *journal, enum authority_kind kind, size_t index)
{
	if (index >= journal_count(journal, kind))
		return (struct journal_entry){ "" };
	if (kind == AUTHORITY_X509)
		return (struct journal_entry){ journal->x509[index]->authority_id,
					       (enum slot_status)journal->x509[index]->status,
					       journal->x509[index]->ripe, index };
	return (struct journal_entry){ journal->jwt[index]->authority_id, (enum slot_status)journal->jwt[index]->status,
				       journal->jwt[index]->ripe, index };
}

struct journal_entry journal_find(const Pb__Journal *journal, enum authority_kind kind, const char *id)
{
	for (size_t i = journal_count(journal, kind); i-- > 0;)
		if (strcmp(journal_entry(journal, kind, i).id, id) == 0)
			return journal_entry(journal, kind, i);
	return (struct journal_entry){ "" };
}

void slots_check_invariants(const struct slots *slots, const struct journal *journal)
{
	const struct slot *current = &slots->slots[slots->current], *next = &slots->slots[1 - slots->current];

	INVARIANT(next->status != SLOT_ACTIVE);
	INVARIANT(current->authority_id[0] == '\0' || strcmp(current->authority_id, next->authority_id) != 0);
	INVARIANT(journal_count(journal->message, slots->kind) <= JOURNAL_MAX);
	for (const struct slot *slot = slots->slots; slot < slots->slots + 2; slot++) {
		bool may_sign = slot->status == SLOT_PREPARED || slot->status == SLOT_ACTIVE;
		const struct journal_entry entry = journal_find(journal->message, slots->kind, slot->authority_id);

		INVARIANT((slot->x509 != NULL) == (may_sign && slots->kind == AUTHORITY_X509));
		INVARIANT((slot->jwt != NULL) == (may_sign && slots->kind == AUTHORITY_JWT));
		INVARIANT(slot->jwt == NULL || strcmp(slot->jwt->kid, slot->authority_id) == 0);
		/* A restart finds the same keys in the journal, and signs with the same one. */
		INVARIANT(!may_sign || entry.status == slot->status || (slot->is_revived && entry.status == SLOT_OLD));
		INVARIANT(may_sign || entry.status != SLOT_ACTIVE);
	}
}

/* --- loading --- */

EVP_PKEY *key_of_cert(const ProtobufCBinaryData *der)
{
	const uint8_t *at = der->data;
	X509 *cert = d2i_X509(NULL, &at, (long)der->len);
	EVP_PKEY *key = cert == NULL ? NULL : X509_get_pubkey(cert);

	X509_free(cert);
	return key;
}

EVP_PKEY *key_of_public(const ProtobufCBinaryData *der)
{
	const uint8_t *at = der->data;

	return d2i_PUBKEY(NULL, &at, (long)der->len);
}

static void add_claim(struct key_claim *claims, size_t *n, struct arena *arena, const char *prefix, const char *slot, EVP_PKEY *key)
{
	if (key != NULL)
		claims[(*n)++] = (struct key_claim){ arena_printf(arena, "%s-%s", prefix, slot), key };
}

enum code journal_claim_keys(const Pb__Journal *stored, struct key_manager *keys, const char *node, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	size_t n_x509 = stored == NULL ? 0 : stored->n_x509, n_jwt = stored == NULL ? 0 : stored->n_jwt, n = 0;
	struct key_claim *claims = arena_alloc(arena, (n_x509 + n_jwt + 1) * sizeof *claims);
	enum code rc;

	for (size_t i = n_x509; i-- > 0;)
		add_claim(claims, &n, arena, X509_KEY, stored->x509[i]->slot, key_of_cert(&stored->x509[i]->certificate));
	for (size_t i = n_jwt; i-- > 0;)
		add_claim(claims, &n, arena, JWT_KEY, stored->jwt[i]->slot, key_of_public(&stored->jwt[i]->public_key));
	rc = key_manager_claim(keys, node, claims, n, err);
	for (size_t i = 0; i < n; i++)
		EVP_PKEY_free(claims[i].public_key);
	return rc;
}

static struct slot *slot_by_name(struct slots *slots, const char *name)
{
	return strcmp(name, "A") == 0 ? &slots->slots[0] : strcmp(name, "B") == 0 ? &slots->slots[1] : NULL;
}

bool publishes_cert(const Pb__Bundle *bundle, const ProtobufCBinaryData *cert)
{
	for (size_t i = 0; bundle != NULL && i < bundle->n_x509_authorities; i++) {
		const ProtobufCBinaryData *have = &bundle->x509_authorities[i]->asn1;

		if (have->len == cert->len && memcmp(have->data, cert->data, cert->len) == 0)
			return true;
	}
	return false;
}

bool publishes_kid(const Pb__Bundle *bundle, const char *kid)
{
	for (size_t i = 0; bundle != NULL && i < bundle->n_jwt_authorities; i++)
		if (strcmp(bundle->jwt_authorities[i]->key_id, kid) == 0)
			return true;
	return false;
}

/* Why an authority of the journal cannot be used, or NULL and its key. */
static const char *usable_key(const struct slot *slot, struct key_manager *keys, struct key **key)
{
	if (slot == NULL)
		return "no slot id";
	if (key_manager_get(keys, slot->key_id, key, NULL) != CODE_OK)
		return "no key manager key";
	return NULL;
}

static const char *load_x509(struct slot *slot, const Pb__Journal__X509Authority *entry, struct key_manager *keys)
{
	OWN_STRUCT(key) key = NULL;
	struct span cert = { entry->certificate.data, entry->certificate.len };
	OWN_BUF chain = { 0 };
	const char *why = usable_key(slot, keys, &key);

	if (why != NULL)
		return why;
	for (size_t i = 0; i < entry->n_upstream_chain; i++) {
		struct span one = { entry->upstream_chain[i].data, entry->upstream_chain[i].len };

		buf_append(&chain, &one, sizeof one);
	}
	if (x509_authority_new(key, cert, (const struct span *)(const void *)chain.data, entry->n_upstream_chain, &slot->x509,
			       NULL) != CODE_OK)
		return "public key does not match key manager key";
	return NULL;
}

static const char *load_jwt(struct slot *slot, const Pb__Journal__JWTAuthority *entry, struct key_manager *keys)
{
	OWN_STRUCT(key) key = NULL;
	OWN_BUF public_key = { 0 };
	const char *why = usable_key(slot, keys, &key);

	if (why != NULL)
		return why;
	if (key_public_der(key_public(key), &public_key, NULL) != CODE_OK || public_key.len != entry->public_key.len ||
	    memcmp(public_key.data, entry->public_key.data, public_key.len) != 0 ||
	    jwt_authority_new(key, entry->authority_id, entry->not_after, &slot->jwt, NULL) != CODE_OK)
		return "public key does not match key manager key";
	return NULL;
}

static void settle(struct slot *slot, const char *authority_id, const char *upstream_id, int64_t issued_at_s, int64_t not_after_s,
		   int status)
{
	snprintf(slot->authority_id, sizeof slot->authority_id, "%s", authority_id);
	snprintf(slot->upstream_id, sizeof slot->upstream_id, "%s", upstream_id);
	slot->issued_at_s = issued_at_s;
	slot->begins_at_s = slot->x509 != NULL ? slot->x509->not_before_s : issued_at_s;
	slot->not_after_s = not_after_s;
	slot_change(slot, (enum slot_status)status);
}

static void say_unusable(const struct slots *slots, const char *authority_id, const char *why)
{
	log_warn(slots->kind == AUTHORITY_X509 ? "X509CA slot unusable" : "JWT key slot unusable",
		 KV("subsystem_name", "ca_manager"), KV("local_authority_id", authority_id), KV("reason", why));
}

/* Which slot is current: the newest ACTIVE one; with none, the only one there is. `seen` says which slots have been filled. */
static void choose_current(struct slots *slots, int active)
{
	if (active >= 0)
		slots->current = active;
	else if (slot_is_empty(&slots->slots[0]) && !slot_is_empty(&slots->slots[1]))
		slots->current = 1;
	else
		slots->current = 0;
}

/* Newest first, so that the first entry of a slot is the one that counts. An OLD one is remembered for its id, without its key. */
static void load_kind(struct journal *journal, const Pb__Journal *stored, const Pb__Bundle *bundle, struct key_manager *keys, struct slots *slots,
		      int64_t now_s)
{
	bool x509 = slots->kind == AUTHORITY_X509;
	size_t n = x509 ? stored->n_x509 : stored->n_jwt;
	int active = -1;

	for (size_t i = n; i-- > 0;) {
		const Pb__Journal__X509Authority *cert = x509 ? stored->x509[i] : NULL;
		const Pb__Journal__JWTAuthority *kid = x509 ? NULL : stored->jwt[i];
		const char *id = x509 ? cert->authority_id : kid->authority_id;
		int status = x509 ? (int)cert->status : (int)kid->status;
		struct slot *slot = slot_by_name(slots, x509 ? cert->slot : kid->slot);
		const char *why = NULL;

		if (slot == NULL || slot->authority_id[0] != '\0') /* a newer one holds it */
			continue;
		if (x509 ? cert->n_upstream_chain == 0 && !publishes_cert(bundle, &cert->certificate) : !publishes_kid(bundle, id))
			continue; /* the state knows nothing of it: restored from an older one */
		if (status != SLOT_OLD)
			why = x509 ? load_x509(slot, cert, keys) : load_jwt(slot, kid, keys);
		if (why != NULL) {
			if (status != SLOT_PREPARED)                                    /* otherwise it is withdrawn */
				journal_set_status(journal, slots->kind, id, SLOT_OLD); /* it signs no more */
			say_unusable(slots, id, why);
			continue;
		}
		settle(slot, id, x509 ? cert->upstream_authority_id : "", x509 ? cert->issued_at : kid->issued_at,
		       x509 ? cert->not_after : kid->not_after, status);
		if (status != SLOT_OLD && !slot_is_in_time(slot, now_s)) /* it has its key all the same: the clock may be wrong */
			say_unusable(slots, id,
				     slot->not_after_s <= now_s ? "slot expired" : "the authority is not valid yet");
		if (status == SLOT_ACTIVE && active < 0)
			active = (int)(slot - slots->slots);
	}
	choose_current(slots, active);
}

void slot_revive(const struct slots *slots, struct slot *slot, const struct journal *journal, struct key_manager *keys)
{
	const struct journal_entry entry = journal_find(journal->message, slots->kind, slot->authority_id);

	slot->is_spent =
		entry.id[0] == '\0' ||
		(slots->kind == AUTHORITY_X509 ? load_x509(slot, journal->message->x509[entry.index], keys)
					       : load_jwt(slot, journal->message->jwt[entry.index], keys)) != NULL;
	slot->is_revived = !slot->is_spent;
	if (slot->is_revived)
		slot_change(slot, SLOT_PREPARED);
}

enum code journal_load(struct journal *journal, const Pb__Journal *stored, const Pb__Bundle *bundle, struct key_manager *keys,
		       struct slots *x509, struct slots *jwt, int64_t now_s, struct err *err)
{
	if (stored->n_x509 > JOURNAL_MAX || stored->n_jwt > JOURNAL_MAX)
		return err_set(err, CODE_DATA_LOSS,
			       "the CA journal has %zu X.509 entries and %zu JWT entries; the limit is %d of each",
			       stored->n_x509, stored->n_jwt, JOURNAL_MAX);
	journal_replace(journal, stored);
	slots_done(x509);
	slots_done(jwt);
	slots_init(x509, AUTHORITY_X509);
	slots_init(jwt, AUTHORITY_JWT);
	load_kind(journal, stored, bundle, keys, x509, now_s);
	load_kind(journal, stored, bundle, keys, jwt, now_s);
	return CODE_OK;
}
