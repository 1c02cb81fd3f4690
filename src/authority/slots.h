/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_SLOTS_H
#define AUTHORITY_SLOTS_H

#include "base/arena.h"
#include "base/err.h"
#include "ca/key_manager.h"
#include "ca/keyring.h"
#include "command.pb-c.h"

#include <stdbool.h>

/* The two slots of a kind of authority, current and next, and the CA journal that remembers them (spire-operation.md 3.1, 3.4).
 *
 *   EMPTY --prepare--> PREPARED --activate--> ACTIVE --the other one is activated--> OLD --prepare--> PREPARED
 *
 * Nothing here talks to the state or the key manager but through what it is given: rotation/decide.c decides. */

#define X509_KEY "x509-CA" /* ids of keys, before "-A" and "-B" */
#define JWT_KEY "JWT-Signer"

enum { KEY_X509_SLOTS = 2, KEY_SLOTS = 4 };

static inline const char *key_slot_name(size_t slot)
{
	static const char *const names[KEY_SLOTS] = { X509_KEY "-A", X509_KEY "-B", JWT_KEY "-A", JWT_KEY "-B" };

	return names[slot];
}

enum slot_status { SLOT_UNKNOWN = 0, SLOT_PREPARED = 2, SLOT_ACTIVE = 3, SLOT_OLD = 4 }; /* the journal's numbers */

/* The key of a preparation that failed before the journal named it. */
struct unused_key {
	struct key *key; /* NULL: none */
	int64_t created_at_s;
	char kid[33];
};

struct slot {
	char name[2];    /* "A" or "B" */
	char key_id[24]; /* of the key manager: "x509-CA-A" */
	enum slot_status status;
	char authority_id[AUTHORITY_ID_MAX]; /* "" : never held one. Stays when the slot gets OLD */
	char upstream_id[AUTHORITY_ID_MAX];
	int64_t issued_at_s, not_after_s;
	int64_t begins_at_s; /* its certificate; a JWT key: when it was issued */
	uint64_t published; /* a revision at which it is in the bundle; 0: it was when this process started */
	bool is_revived;    /* it has signed before, so agents know it */
	bool is_spent;      /* it cannot be revived */
	struct x509_authority *x509; /* while PREPARED or ACTIVE; of kind X509 */
	struct jwt_authority *jwt;
	struct unused_key unused;
};

enum authority_kind { AUTHORITY_X509, AUTHORITY_JWT };

struct slots {
	enum authority_kind kind;
	struct slot slots[2];
	int current; /* index; the other one is next */
};

void slots_init(struct slots *slots, enum authority_kind kind);
void slots_done(struct slots *slots);
struct slot *slots_current(struct slots *slots);
struct slot *slots_next(struct slots *slots);
bool slot_is_empty(const struct slot *slot); /* holds no key that may be used */
void slot_drop_unused_key(struct slot *slot);

/* An authority that begins in the future cannot sign: the clock is behind, or was ahead when it was made. Up to a
 * minute is tolerated. */
enum { BEGINS_SOON_S = 60 };
bool slot_is_in_time(const struct slot *slot, int64_t now_s); /* an empty one, too, by the dates of what it held */
void slot_change(struct slot *slot, enum slot_status status); /* the only way; an OLD slot loses its key */
const char *slot_status_name(enum slot_status status); /* "PREPARED" */

/* When its successor is due (3.2). */
int64_t slot_prepare_after_s(const struct slot *slot);
int64_t slot_activate_after_s(const struct slot *slot);

/* The journal in memory: 10 entries a kind, the oldest goes first. */
struct journal;
struct journal *journal_new(void);
void journal_free(struct journal *journal);
void journal_append(struct journal *journal, enum authority_kind kind, const struct slot *slot, struct span public_key);
void journal_remove(struct journal *journal, enum authority_kind kind, const char *authority_id);
void journal_set_status(struct journal *journal, enum authority_kind kind, const char *authority_id, enum slot_status status);
const Pb__Journal *journal_message(struct journal *journal); /* valid until the next change */

/* What both kinds of entries have. */
struct journal_entry {
	const char *id; /* "": there is none */
	enum slot_status status;
	bool is_propagated;
	size_t index;
};
size_t journal_count(const Pb__Journal *journal, enum authority_kind kind);
struct journal_entry journal_entry(const Pb__Journal *journal, enum authority_kind kind, size_t index);
struct journal_entry journal_find(const Pb__Journal *journal, enum authority_kind kind, const char *id);

/* Call it after each action on the slots or the journal. */
void slots_check_invariants(const struct slots *slots, const struct journal *journal);

/* Makes an OLD slot PREPARED again, or else spent, if the KeyManager has lost its key. */
void slot_revive(const struct slots *slots, struct slot *slot, const struct journal *journal, struct key_manager *keys);

/* Of what a journal holds; to be freed. NULL: it is none. */
EVP_PKEY *key_of_cert(const ProtobufCBinaryData *der);
EVP_PKEY *key_of_public(const ProtobufCBinaryData *der);
bool publishes_cert(const Pb__Bundle *bundle, const ProtobufCBinaryData *cert);
bool publishes_kid(const Pb__Bundle *bundle, const char *kid);

/* Tells the key manager which keys the state knows as this node's, before any is read or made. `stored` may be NULL. Waits. */
enum code journal_claim_keys(const Pb__Journal *stored, struct key_manager *keys, const char *node, struct err *err);

/* Fills journal and slots from what the state holds: only authorities whose key the manager has and that `bundle` publishes.
 * What cannot be used is a line of the log with its reason. `bundle` may be NULL. */
enum code journal_load(struct journal *journal, const Pb__Journal *stored, const Pb__Bundle *bundle, struct key_manager *keys,
		       struct slots *x509, struct slots *jwt, int64_t now_s, struct err *err);

#endif
