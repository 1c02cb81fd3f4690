/* SPDX-License-Identifier: Apache-2.0 */
/* The order on every path is: create the key, publish it and record it in the journal, and only then use it. After an
 * unknown outcome, the node assumes a failure. If the command is committed later, the next reconciliation sees that. */
#include "authority/rotation/inside.h"

#include "authority/compose.h"
#include "authority/missing_keys.h"
#include "authority/node_report.h"
#include "authority/sign.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/metric.h"
#include "ca/jwt.h"
#include "ca/trust_check.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEYS_PER_CA_TTL = 6 }; /* at most, for a slot whose preparation keeps failing */

/* --- the journal --- */

/* What the state has of it; else they stay NULL. No view is open any more when the KeyManager is asked. */
static enum code read_state(struct rotation *r, struct arena *arena, Pb__Journal **journal, Pb__Bundle **bundle,
			    struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	TRY(view_open(r->reader, &view, err));
	rc = view_journal(view, r->server->node, arena, journal, err);
	if (rc == CODE_OK)
		rc = view_bundle(view, r->server->td, arena, bundle, err);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

/* The KeyManager hands out a new key only after a confirmation that the state has the key. */
static void note_late_keys(struct rotation *r, struct slots *slots, const Pb__Journal *stored)
{
	const char *newest = journal_entry(stored, slots->kind, journal_count(stored, slots->kind) - 1).id;

	for (int i = 0; i < 2; i++)
		if (slots->slots[i].is_spent && strcmp(slots->slots[i].authority_id, newest) == 0)
			key_manager_noted(r->keys, slots->slots[i].key_id, &(struct err){ 0 });
}

static bool has_other_members(const struct rotation *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_member *members;

	return !has_no_cluster(r->server->availability) && replica_members(r->server->replica, arena, &members) > 1;
}

/* All members may have been given the wrong key store at once. So a member whose CA key is missing waits until another
 * member signs. */
static enum code find_keys(struct rotation *r, const Pb__Journal *stored, struct err *err)
{
	const struct config *config = r->server->config;
	struct missing_keys missing;
	enum code rc;

	r->is_new = stored == NULL;
	if (!r->is_claimed)
		TRY(journal_claim_keys(stored, r->keys, r->server->node, err));
	r->is_claimed = true;
	missing = missing_keys_find(stored, r->keys, !config->disable_jwt_svids, rotate_now_s(r));
	TRY(missing_keys_note_store(&missing, config, err));
	rc = missing_keys_check(&missing, r->keys, config, sign_by_others(r->server, AUTHORITY_X509), err);
	if (rc != CODE_OK && r->keys->ops->allow_missing == NULL && has_other_members(r))
		return err_wrap(err, CODE_UNAVAILABLE, "waiting for a member that can sign");
	return rc;
}

enum code rotate_load(struct rotation *r, bool is_first, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Journal *stored = NULL;
	Pb__Bundle *bundle = NULL;

	TRY(read_state(r, arena, &stored, &bundle, err));
	if (is_first && stored == NULL) { /* a new node, or a state that is behind its log */
		TRY(replica_barrier(r->server->replica, clock_mono_ms() + QUICK_CONFIRM_MS, err));
		TRY(read_state(r, arena, &stored, &bundle, err));
	}
	if (is_first)
		TRY(find_keys(r, stored, err));
	if (stored == NULL)
		return CODE_OK;
	if (!is_first) {
		log_info("The stored CA journal is newer than this node's; loading it", CA_MANAGER);
		note_late_keys(r, &r->x509, stored);
		note_late_keys(r, &r->jwt, stored);
	}
	TRY(journal_load(r->journal, stored, bundle, r->keys, &r->x509, &r->jwt, rotate_now_s(r), err));
	slots_check_invariants(&r->x509, r->journal);
	slots_check_invariants(&r->jwt, r->journal);
	TRY(rotate_refresh_trust(r, err));
	if (r->running)
		rotate_publish_keyring(r);
	return CODE_OK;
}

static void journal_command(struct rotation *r, Pb__Command *command, Pb__JournalSet *set)
{
	pb__journal_set__init(set);
	set->node = r->server->node;
	set->journal = (Pb__Journal *)journal_message(r->journal);
	pb__command__init(command);
	command->kind_case = PB__COMMAND__KIND_JOURNAL_SET;
	command->journal_set = set;
	command->unguarded_because = "only this task writes this node's journal";
}

/* Publishes what `append` holds, if anything, and notes the slot in the journal, in one trip. */
static enum code publish(struct rotation *r, Pb__BundleAppend *append, struct err *err)
{
	Pb__Command first = PB__COMMAND__INIT, second;
	Pb__JournalSet set;
	Pb__Command *both[] = { &first, &second };

	append->trust_domain = r->server->td;
	first.kind_case = PB__COMMAND__KIND_BUNDLE_APPEND;
	first.bundle_append = append;
	journal_command(r, &second, &set);
	if (fault_at("rotate.publish"))
		return err_set(err, CODE_INTERNAL, "fault rotate.publish");
	if (append->n_x509_authorities == 0 && append->n_jwt_authorities == 0)
		return rotate_propose(r, both + 1, 1, err);
	TRY(rotate_propose(r, both, 2, err));
	return fault_at("rotate.answer") ? err_set(err, CODE_INTERNAL, "fault rotate.answer") : CODE_OK;
}

/* --- preparing --- */

static void log_authority(const char *msg, const struct slots *slots, const struct slot *slot, bool prepared)
{
	struct log_pair pairs[] = {
		KV("subsystem_name", "ca_manager"),
		KV("slot", slot->name),
		KV_TIME("issued_at", slot->issued_at_s),
		KV_TIME("expiration", slot->not_after_s),
		KV("local_authority_id", slot->authority_id),
		KV("upstream_authority_id", slots->kind == AUTHORITY_X509 ? slot->upstream_id : NULL),
		{ 0 },
		{ 0 },
	};

	if (slots->kind == AUTHORITY_X509 && prepared)
		pairs[6] = (struct log_pair)KV_BOOL("self_signed", slot->x509->n_upstream == 0);
	log_write(LOG_INFO, msg, pairs);
}

static enum code self_sign(struct rotation *r, const struct key *key, int64_t now_s, struct arena *arena,
			   Pb__X509Certificate **root, struct x509_authority **out, struct err *err)
{
	const struct config *config = r->server->config;
	struct x509_ca_subject subject = compose_ca_subject(config);
	struct x509_svid cert;

	/* A signer is trusted less, so its CA may sign no handover. */
	subject.key_outlives_s = replica_is_signer(r->server->replica) ? 0 : config->max_absence_s;
	TRY(x509_self_sign(key, &subject, r->server->td, config->ca_ttl_s, now_s, arena, &cert, err));
	if (trust_check_cert(cert.cert, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT,
				"the new CA is unusable; check ca_subject and any CredentialComposer");
	*root = pb_new(&pb__x509_certificate__descriptor, arena);
	(*root)->asn1 = (ProtobufCBinaryData){ cert.cert.len, (uint8_t *)cert.cert.data };
	return x509_authority_new(key, cert.cert, NULL, 0, out, err);
}

/* A key can cost money in a KMS, so a retry takes the key of the failed attempt. The key itself may be what fails, so
 * it is replaced after a while. */
static enum code make_key(struct rotation *r, struct slot *slot, enum authority_kind kind, struct err *err)
{
	struct unused_key *unused = &slot->unused;
	int64_t age_s = replica_now_ms(r->server->replica) / 1000 - unused->created_at_s;
	enum key_type type;

	if (unused->key != NULL && llabs(age_s) < r->server->config->ca_ttl_s / KEYS_PER_CA_TTL)
		return CODE_OK;
	slot_drop_unused_key(slot);
	TRY(rotate_key_type(r, kind, &type, err));
	TRY(key_manager_prepare(r->keys, slot->key_id, type, &unused->key, err));
	unused->created_at_s = replica_now_ms(r->server->replica) / 1000;
	return CODE_OK;
}

/* From here on, the state may name the key, even if the write seems to fail. */
static void record(struct rotation *r, enum authority_kind kind, struct slot *slot, struct span public_key)
{
	journal_append(r->journal, kind, slot, public_key);
	slot_drop_unused_key(slot);
}

/* A fresh key and certificate in `slot`, not known to anybody yet; and the roots that it needs in the bundle. */
static enum code make_x509(struct rotation *r, struct slot *slot, struct arena *arena, struct upstream_minted *minted,
			   struct err *err)
{
	const struct key *key;
	struct x509_facts facts;
	int64_t now_s;

	TRY(make_key(r, slot, AUTHORITY_X509, err));
	key = slot->unused.key;
	if (rotate_has_upstream(r)) {
		TRY(rotate_mint(r, slot->key_id, key, arena, minted, err));
		TRY(x509_authority_new(key, minted->chain[0], minted->chain, minted->n_chain, &slot->x509, err));
		now_s = replica_now_ms(r->server->replica) / 1000;
	} else {
		/* One reading of the clock, so that the schedule uses a lifetime of exactly ca_ttl. */
		now_s = replica_now_ms(r->server->replica) / 1000;
		minted->roots = arena_alloc(arena, sizeof *minted->roots);
		TRY(self_sign(r, key, now_s, arena, &minted->roots[0], &slot->x509, err));
		minted->n_roots = 1;
	}
	TRY(x509_read((struct span){ slot->x509->cert.data, slot->x509->cert.len }, arena, &facts, err));
	slot->issued_at_s = now_s;
	slot->begins_at_s = slot->x509->not_before_s;
	slot->not_after_s = slot->x509->not_after_s;
	memcpy(slot->upstream_id, facts.authority_key_id, sizeof slot->upstream_id);
	memcpy(slot->authority_id, slot->x509->id, sizeof slot->authority_id);
	return CODE_OK;
}

/* Below another authority it is that one's roots that are published, before our own certificate is noted. */
static enum code publish_x509(struct rotation *r, struct slot *slot, const struct upstream_minted *minted,
			      struct err *err)
{
	Pb__BundleAppend append = PB__BUNDLE_APPEND__INIT;

	if (rotate_has_upstream(r)) {
		TRY(rotate_take_roots(r, minted, err));
	} else {
		append.n_x509_authorities = minted->n_roots;
		append.x509_authorities = minted->roots;
	}
	record(r, AUTHORITY_X509, slot, (struct span){ 0 });
	return publish(r, &append, err);
}

/* A retry repeats the ID and the expiry, because an upstream server may have accepted the key. Under a second ID, the
 * key would survive its revocation. */
static enum code make_jwt(struct rotation *r, struct slot *slot, struct err *err)
{
	struct unused_key *unused = &slot->unused;

	TRY(make_key(r, slot, AUTHORITY_JWT, err));
	if (unused->kid[0] == '\0')
		jwt_new_kid(unused->kid);
	TRY(jwt_authority_new(unused->key, unused->kid, unused->created_at_s + r->server->config->ca_ttl_s, &slot->jwt,
			      err));
	node_report_jwt_key_created(unused->kid);
	slot->issued_at_s = slot->begins_at_s = unused->created_at_s;
	slot->not_after_s = slot->jwt->not_after_s;
	memcpy(slot->authority_id, slot->jwt->kid, sizeof slot->authority_id);
	return CODE_OK;
}

static enum code publish_jwt(struct rotation *r, struct slot *slot, struct arena *arena, struct err *err)
{
	OWN_BUF public_key = { 0 };
	Pb__JWTKey key = PB__JWTKEY__INIT;
	Pb__JWTKey *keys[] = { &key };
	Pb__BundleAppend append = PB__BUNDLE_APPEND__INIT;
	enum code rc;

	TRY(key_public_der(key_public(slot->jwt->key), &public_key, err));
	key.public_key = (ProtobufCBinaryData){ public_key.len, public_key.data };
	key.key_id = slot->authority_id;
	key.expires_at = slot->not_after_s;
	append.n_jwt_authorities = 1;
	append.jwt_authorities = keys;
	if (rotate_has_upstream(r)) {
		rc = rotate_publish_upstream(r, &key, arena, &append.jwt_authorities, &append.n_jwt_authorities, err);
		if (rc != CODE_OK && rc != CODE_UNIMPLEMENTED)
			return rc;
		slot->not_after_s = slot->jwt->not_after_s = key.expires_at; /* above it may end sooner */
	}
	record(r, AUTHORITY_JWT, slot, (struct span){ public_key.data, public_key.len });
	return publish(r, &append, err);
}

static enum code prepare(struct rotation *r, struct slots *slots, struct slot *slot, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct upstream_minted minted = { 0 };
	bool x509 = slots->kind == AUTHORITY_X509;
	int64_t begin_ms = clock_mono_ms();
	struct replica_view view;
	struct err late = { 0 };
	enum code rc;

	if (x509) { /* before the slot's key is replaced */
		rotate_link(r);
		rotate_hand_over(r);
	}
	slot_change(slot, SLOT_OLD); /* the key file keeps its former key until the state has the new one */
	rc = x509 ? make_x509(r, slot, arena, &minted, err) : make_jwt(r, slot, err);
	rc = rc ?: rotate_check_requester(r, err);
	if (rc == CODE_OK) {
		slot_change(slot, SLOT_PREPARED);
		rc = x509 ? publish_x509(r, slot, &minted, err) : publish_jwt(r, slot, arena, err);
		if (rc != CODE_OK)
			journal_remove(r->journal, slots->kind, slot->authority_id);
	}
	metric_call(x509 ? "ca_manager_x509_ca_prepare" : "ca_manager_jwt_key_prepare", rc,
		    (double)(clock_mono_ms() - begin_ms));
	slot->is_spent = rc != CODE_OK;
	if (rc != CODE_OK) {
		slot_change(slot, SLOT_OLD);
		return rc;
	}
	if (x509) /* after a clock jump, clients may accept a handover only from the key that is being replaced */
		rotate_hand_over(r);
	if (key_manager_noted(r->keys, slot->key_id, &late) != CODE_OK)
		log_warn("Failed to remove the previous key from the key file; it remains until the next key is "
			 "generated",
			 KV("subsystem_name", "ca_manager"), KV("error", late.text));
	replica_view(r->server->replica, &view);
	slot->published = view.applied;
	log_authority(x509 ? "X509 CA prepared" : "JWT key prepared", slots, slot, true);
	if (x509) {
		rotate_hand_over(r); /* before the new CA signs, which it does at once after an outage */
		rotate_warn_of_expiry(r);
	}
	return CODE_OK;
}

/* After a wrong clock, the slot may be the active one. Its entry in the journal stays active if the preparation fails,
 * so that a restart finds the same current slot. */
enum code rotate_prepare(struct rotation *r, struct slots *slots, struct slot *slot, struct err *err)
{
	char former[AUTHORITY_ID_MAX];
	enum code rc;

	if (slot->status != SLOT_ACTIVE)
		return prepare(r, slots, slot, err);
	memcpy(former, slot->authority_id, sizeof former);
	journal_set_status(r->journal, slots->kind, former, SLOT_OLD);
	rc = prepare(r, slots, slot, err);
	if (rc != CODE_OK) {
		journal_set_status(r->journal, slots->kind, former, SLOT_ACTIVE);
		slot->authority_id[0] = '\0';
	}
	return rc;
}

/* --- retiring --- */

static void stop_signing(struct rotation *r, struct slots *slots, struct slot *slot)
{
	journal_set_status(r->journal, slots->kind, slot->authority_id, SLOT_OLD);
	slot_change(slot, SLOT_OLD);
	rotate_publish_keyring(r);
}

void rotate_discard(struct rotation *r, struct slots *slots, struct slot *slot, enum trust trust)
{
	log_warn(trust == TRUST_ABSENT ? "Authority or its root is not in the trust bundle, and no longer signs"
				       : "Authority is tainted and no longer signs",
		 CA_MANAGER, KV("local_authority_id", slot->authority_id));
	stop_signing(r, slots, slot);
}

void rotate_retire(struct rotation *r, struct slots *slots, struct slot *slot)
{
	log_warn("X509 CA expires soon and has no successor; other members now sign for this node", CA_MANAGER,
		 KV("local_authority_id", slot->authority_id));
	stop_signing(r, slots, slot);
}

/* Each slot gets a new key that no trust bundle has, which deletes the former key. An HSM or a plugin does not confirm
 * that deletion. */
bool rotation_delete_keys(struct rotation *r)
{
	struct err err = { 0 };

	if (!r->server->config->key_manager->is_local)
		err_set(&err, CODE_UNIMPLEMENTED, "the keys are in an HSM or a plugin");
	for (size_t i = 0; i < KEY_SLOTS && err.code == CODE_OK; i++) {
		OWN_STRUCT(key) key = NULL;

		err.code = key_manager_generate(r->keys, key_slot_name(i), KEY_EC_P256, &key, &err);
	}
	if (err.code == CODE_OK)
		log_info("Deleted this node's CA keys and JWT keys", CA_MANAGER);
	else
		log_warn("Cannot delete this node's CA keys and JWT keys; `" NAME
			 " status -all` on a member shows how to revoke them",
			 CA_MANAGER, KV("error", err.text));
	return err.code == CODE_OK;
}

/* A refusal is final: the authority has left the bundle already, or was never in it. A JWT key that an upstream server
 * has would only come back. */
enum code rotate_withdraw(struct rotation *r, struct slots *slots, struct err *err)
{
	const struct upstream *upstream = r->server->config->upstream;
	Pb__AuthorityWithdraw withdraw = PB__AUTHORITY_WITHDRAW__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	enum code rc = CODE_FAILED_PRECONDITION;

	withdraw.trust_domain = r->server->td;
	withdraw.node = r->server->node;
	withdraw.authority_id = rotate_find_abandoned(r, slots);
	command.kind_case = PB__COMMAND__KIND_AUTHORITY_WITHDRAW;
	command.authority_withdraw = &withdraw;
	if (!has_no_cluster(r->server->availability) && (slots->kind == AUTHORITY_X509 || upstream == NULL ||
							 upstream->publish_jwt == NULL || r->upstream_lacks_jwt))
		rc = rotate_propose(r, (Pb__Command *[]){ &command }, 1, err);
	if (rc == CODE_UNAVAILABLE || rc == CODE_CANCELLED)
		return rc;
	if (rc == CODE_OK)
		log_info("Removed a never-used authority from the trust bundle", CA_MANAGER,
			 KV("local_authority_id", withdraw.authority_id));
	journal_set_status(r->journal, slots->kind, withdraw.authority_id, SLOT_OLD);
	return CODE_OK;
}

/* --- activating --- */

static void count_activation(struct rotation *r, const struct slots *slots, const struct slot *slot)
{
	const struct metric_label *td = METRIC_LABELS({ "trust_domain_id", r->server->td });

	if (slots->kind == AUTHORITY_JWT) {
		metric_add(metric_get(METRIC_COUNTER, "manager_jwt_key_activate", NULL), 1);
		return;
	}
	metric_add(metric_get(METRIC_COUNTER, "ca_manager_x509_ca_activate", NULL), 1);
	metric_set(metric_get(METRIC_GAUGE, "manager_x509_ca_rotate_expiration", td), (double)slot->not_after_s);
	metric_set(metric_get(METRIC_GAUGE, "manager_x509_ca_rotate_ttl", td),
		   (double)(slot->not_after_s - clock_wall_s()));
}

static void log_activation(struct rotation *r, const struct slots *slots, const struct slot *slot)
{
	char td_id[300];

	log_authority(slots->kind == AUTHORITY_X509 ? "X509 CA activated" : "JWT key activated", slots, slot, false);
	if (slots->kind != AUTHORITY_X509)
		return;
	snprintf(td_id, sizeof td_id, "spiffe://%s", r->server->td);
	log_debug("Successfully rotated X.509 CA", KV("subsystem_name", "ca_manager"), KV("trust_domain_id", td_id),
		  KV_NUM("ttl", slot->not_after_s - clock_wall_s()));
}

enum code rotate_store_journal(struct rotation *r, struct err *err)
{
	Pb__Command command;
	Pb__JournalSet set;

	journal_command(r, &command, &set);
	return fault_at("rotate.activate") ? err_set(err, CODE_INTERNAL, "fault rotate.activate")
					   : rotate_propose(r, (Pb__Command *[]){ &command }, 1, err);
}

/* `slot` becomes the one that signs. The journal says so first; what it said before comes back if that fails. Without a
 * leader it is told later: until then a start begins with what the state says, and comes to the same. */
enum code rotate_activate(struct rotation *r, struct slots *slots, struct slot *slot, struct err *err)
{
	struct slot *former = slots_current(slots) == slot ? NULL : slots_current(slots);
	bool retires = former != NULL && former->status == SLOT_ACTIVE;
	enum code rc = CODE_OK;

	journal_set_status(r->journal, slots->kind, slot->authority_id, SLOT_ACTIVE);
	if (retires)
		journal_set_status(r->journal, slots->kind, former->authority_id, SLOT_OLD);
	if (rotate_has_leader(r))
		rc = rotate_store_journal(r, err);
	if (rc != CODE_OK) {
		journal_set_status(r->journal, slots->kind, slot->authority_id, slot->status);
		if (retires)
			journal_set_status(r->journal, slots->kind, former->authority_id, SLOT_ACTIVE);
		return rc;
	}
	slot_change(slot, SLOT_ACTIVE);
	if (former != NULL && !slot_is_empty(former)) {
		bool begins_later = former->begins_at_s > slot->issued_at_s + BEGINS_SOON_S;

		/* If a clock that is behind has displaced it, it returns. If an operator has, it must not. */
		former->is_spent = begins_later ? slot_is_in_time(former, rotate_now_s(r)) : !retires;
		slot_change(former, SLOT_OLD);
	}
	slots->current = (int)(slot - slots->slots);
	rotate_publish_keyring(r);
	if (slots->kind == AUTHORITY_X509)
		node_report_ca_activated(rotate_now_s(r));
	count_activation(r, slots, slot);
	log_activation(r, slots, slot);
	return CODE_OK;
}
