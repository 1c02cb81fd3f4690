/* SPDX-License-Identifier: Apache-2.0 */
/* An authority counts if a restored node would load it (authority/slots.c): it is the newest entry of its slot, and is
 * active or prepared. An old CA counts too if only a wrong clock has replaced it. */
#include "backup/validity.h"

#include "authority/slots.h"
#include "authority/upstream_chain.h"
#include "base/clock.h"
#include "bundle/ca_handover.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <string.h>
#include <sys/param.h>

/* A member that is this late in preparing its next CA is down, or has no quorum. */
enum { PREPARE_LATE_S = 60 };

enum code validity_read(const char *path, struct arena *arena, struct snapshot_authorities *out, struct err *err)
{
	struct snapshot_authorities a = { 0 };
	OWN_STRUCT(snapshot) in = NULL;

	TRY(snapshot_open(path, &in, err));
	for (;;) {
		OWN_STRUCT(arena) passing = arena_new();
		enum snapshot_kind kind;
		struct span bytes;
		void *message;

		TRY(snapshot_next(in, &kind, &bytes, err));
		if (kind > SNAPSHOT_BUNDLE)
			break;
		message = snapshot_message(kind, bytes, kind == SNAPSHOT_BUNDLE ? passing : arena);
		if (message == NULL)
			return err_set(err, CODE_DATA_LOSS, "snapshot '%s' is damaged", path);
		if (kind == SNAPSHOT_HEAD) {
			a.head = message;
		} else if (kind == SNAPSHOT_MEMBER) {
			ARENA_PUSH(arena, a.members, a.n_members, message);
		} else if (kind == SNAPSHOT_JOURNAL) {
			ARENA_PUSH(arena, a.journals, a.n_journals, message);
		} else if (a.head != NULL && strcmp(((Pb__Bundle *)message)->trust_domain, a.head->trust_domain) == 0) {
			a.bundle = snapshot_message(kind, bytes, arena);
		}
	}
	*out = a;
	return CODE_OK;
}

const Pb__Journal *validity_journal(const struct snapshot_authorities *authorities, const char *node_id)
{
	for (size_t i = 0; i < authorities->n_journals; i++)
		if (strcmp(authorities->journals[i]->node, node_id) == 0)
			return authorities->journals[i]->journal;
	return NULL;
}

static bool is_valid_now(const Pb__Journal__X509Authority *ca)
{
	return ca->issued_at - X509_BACKDATE_S <= clock_wall_s() && clock_wall_s() < ca->not_after;
}

static bool x509_counts(const struct snapshot_authorities *a, const Pb__Journal *journal, size_t i)
{
	const Pb__Journal__X509Authority *ca = journal->x509[i];

	for (size_t k = i + 1; k < journal->n_x509; k++)
		if (strcmp(journal->x509[k]->slot, ca->slot) == 0)
			return false;
	if ((int)ca->status == SLOT_OLD && (!is_valid_now(ca) || is_valid_now(journal->x509[journal->n_x509 - 1])))
		return false;
	return ca->n_upstream_chain > 0 || publishes_cert(a->bundle, &ca->certificate);
}

static bool jwt_counts(const struct snapshot_authorities *a, const Pb__Journal *journal, size_t i)
{
	const Pb__Journal__JWTAuthority *jwt = journal->jwt[i];

	for (size_t k = i + 1; k < journal->n_jwt; k++)
		if (strcmp(journal->jwt[k]->slot, jwt->slot) == 0)
			return false;
	return (int)jwt->status != SLOT_OLD && publishes_kid(a->bundle, jwt->authority_id);
}

/* --- times --- */

static const Pb__Journal__X509Authority *newest_ca(const struct snapshot_authorities *a, const char *node_id)
{
	const Pb__Journal *journal = validity_journal(a, node_id);

	for (size_t i = journal == NULL ? 0 : journal->n_x509; i-- > 0;)
		if (x509_counts(a, journal, i))
			return journal->x509[i];
	return NULL;
}

/* When the root above `ca` expires. If key IDs do not identify that root, the earliest root is assumed. */
static int64_t root_expiry_s(const Pb__Bundle *bundle, const Pb__Journal__X509Authority *ca)
{
	const ProtobufCBinaryData *top = &ca->upstream_chain[ca->n_upstream_chain - 1];
	OWN_STRUCT(arena) arena = arena_new();
	int64_t issuer_s = 0, earliest_s = INT64_MAX;
	struct x509_facts chain = { 0 }, root;

	x509_read((struct span){ top->data, top->len }, arena, &chain, NULL);
	for (size_t i = 0; bundle != NULL && i < bundle->n_x509_authorities; i++) {
		const ProtobufCBinaryData *der = &bundle->x509_authorities[i]->asn1;

		if (x509_read((struct span){ der->data, der->len }, arena, &root, NULL) != CODE_OK)
			continue;
		if (root.subject_key_id[0] != '\0' && strcmp(root.subject_key_id, chain.authority_key_id) == 0 &&
		    root.not_after_s > issuer_s)
			issuer_s = root.not_after_s;
		if (root.not_after_s >= ca->not_after && root.not_after_s < earliest_s)
			earliest_s = root.not_after_s;
	}
	return issuer_s != 0 ? issuer_s : earliest_s != INT64_MAX ? earliest_s : ca->not_after;
}

/* When the node is due to activate a CA that the snapshot lacks. INT64_MAX: the node does not follow its schedule. */
static int64_t unknown_ca_s(const struct snapshot_authorities *a, const char *node_id)
{
	const Pb__Journal__X509Authority *ca = newest_ca(a, node_id);
	struct slot slot = { 0 };

	if (ca == NULL)
		return INT64_MAX;
	slot.issued_at_s = ca->issued_at;
	slot.not_after_s = ca->not_after;
	/* A CA that was prepared by hand can wait for its activation beyond the time at which its successor is due. */
	if ((int)ca->status == SLOT_ACTIVE && slot_prepare_after_s(&slot) + PREPARE_LATE_S < a->head->taken_at)
		return INT64_MAX;
	return slot_activate_after_s(&slot) <= a->head->taken_at ? INT64_MAX : slot_activate_after_s(&slot);
}

static int64_t hands_over_until_s(const struct snapshot_authorities *a, const Pb__Journal__X509Authority *ca)
{
	return ca_handover_until_s(pb_span(ca->certificate), a->head->trust_domain);
}

static int64_t earlier(int64_t a, int64_t b)
{
	return a < b ? a : b;
}

struct validity validity_without_upstream(const struct snapshot_authorities *authorities, const char *node_id)
{
	const Pb__Journal *journal = validity_journal(authorities, node_id);
	struct validity v = { 0 };

	for (size_t i = 0; journal != NULL && i < journal->n_x509; i++) {
		if (!x509_counts(authorities, journal, i))
			continue;
		if (v.begins_s == 0 || journal->x509[i]->issued_at < v.begins_s)
			v.begins_s = journal->x509[i]->issued_at;
		/* After ca_ttl was lowered, the prepared CA can expire before the active one. */
		if (journal->x509[i]->not_after > v.ca_expires_s)
			v.ca_expires_s = journal->x509[i]->not_after;
		v.hands_over_until_s = MAX(v.hands_over_until_s, hands_over_until_s(authorities, journal->x509[i]));
	}
	for (size_t i = 0; journal != NULL && i < journal->n_jwt; i++)
		if (jwt_counts(authorities, journal, i) && journal->jwt[i]->not_after > v.jwt_expires_s)
			v.jwt_expires_s = journal->jwt[i]->not_after;
	v.expires_s = v.ca_expires_s;
	v.usable_until_s = earlier(v.expires_s, unknown_ca_s(authorities, node_id));
	for (size_t i = 0; i < authorities->n_members; i++)
		if (!authorities->members[i]->removed)
			v.usable_until_s =
				earlier(v.usable_until_s, unknown_ca_s(authorities, authorities->members[i]->node_id));
	return v;
}

struct validity validity_of(const struct snapshot_authorities *authorities, const char *node_id)
{
	const Pb__Journal__X509Authority *ca = newest_ca(authorities, node_id);
	struct validity v = validity_without_upstream(authorities, node_id);

	v.upstream = ca != NULL && ca->n_upstream_chain > 0;
	if (!v.upstream)
		return v;
	v.hands_over_until_s = 0;
	v.expires_s = root_expiry_s(authorities->bundle, ca);
	v.usable_until_s = upstream_is_nested(ca) ? earlier(v.usable_until_s, v.expires_s) : v.expires_s;
	return v;
}

/* --- keys --- */

/* Takes over `public_key`. */
static bool has_key(const struct key_table *keys, const char *kind, const char *slot, EVP_PKEY *public_key)
{
	OWN(EVP_PKEY) wanted = public_key;
	OWN_BUF id = { 0 };

	buf_printf(&id, "%s-%s", kind, slot);
	return wanted != NULL && key_table_find_key(keys, buf_text(&id), wanted) != NULL;
}

static enum code lacks_key(const char *kind, int status, const char *authority_id, struct err *err)
{
	return err_set(err, CODE_FAILED_PRECONDITION, "the key of the %s %s %.64s is missing",
		       status == SLOT_ACTIVE ? "active" : "prepared", kind, authority_id);
}

enum code validity_check_keys(const struct snapshot_authorities *authorities, const char *node_id,
			      const struct key_table *keys, struct err *err)
{
	const Pb__Journal *journal = validity_journal(authorities, node_id);
	int64_t taken_at = authorities->head->taken_at;

	if (keys->n == 0)
		return err_set(err, CODE_NOT_FOUND, "there are no keys");
	if (journal == NULL || newest_ca(authorities, node_id) == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION, "the snapshot has no CA of this node");
	for (size_t i = 0; i < journal->n_x509; i++) {
		const Pb__Journal__X509Authority *ca = journal->x509[i];

		if (x509_counts(authorities, journal, i) && ca->not_after > taken_at &&
		    !has_key(keys, X509_KEY, ca->slot, key_of_cert(&ca->certificate)))
			return lacks_key("CA", (int)ca->status, ca->authority_id, err);
	}
	for (size_t i = 0; i < journal->n_jwt; i++) {
		const Pb__Journal__JWTAuthority *jwt = journal->jwt[i];

		if (jwt_counts(authorities, journal, i) && jwt->not_after > taken_at &&
		    !has_key(keys, JWT_KEY, jwt->slot, key_of_public(&jwt->public_key)))
			return lacks_key("JWT authority", (int)jwt->status, jwt->authority_id, err);
	}
	return CODE_OK;
}

enum key_coverage validity_key_coverage(const struct snapshot_authorities *authorities, const char *node_id,
					const struct key_table *keys)
{
	const Pb__Journal *journal = validity_journal(authorities, node_id);
	bool any_x509 = false, any_jwt = false, newest_x509 = false, newest_jwt = true;

	for (size_t i = 0; journal != NULL && i < journal->n_x509; i++) {
		const Pb__Journal__X509Authority *ca = journal->x509[i];

		if (!x509_counts(authorities, journal, i))
			continue;
		newest_x509 = has_key(keys, X509_KEY, ca->slot, key_of_cert(&ca->certificate));
		any_x509 |= newest_x509;
	}
	for (size_t i = 0; journal != NULL && i < journal->n_jwt; i++) {
		const Pb__Journal__JWTAuthority *jwt = journal->jwt[i];

		if (!jwt_counts(authorities, journal, i) || jwt->not_after <= authorities->head->taken_at)
			continue;
		newest_jwt = has_key(keys, JWT_KEY, jwt->slot, key_of_public(&jwt->public_key));
		any_jwt |= newest_jwt;
	}
	if (newest_x509 && newest_jwt)
		return COVERS_NEWEST;
	return any_x509 ? COVERS_A_CA : any_jwt ? COVERS_ONLY_JWT : COVERS_NOTHING;
}

enum code validity_verify_chain(const struct snapshot_authorities *authorities, const struct certs *chain,
				int64_t now_s, struct err *err)
{
	const Pb__Bundle *bundle = authorities->bundle;
	const struct certs intermediates = { chain->list + 1, chain->n - 1 };
	OWN_CERTS roots = { 0 };
	OWN_CERTS issuers = { 0 };

	for (size_t i = 0; bundle != NULL && i < bundle->n_x509_authorities; i++) {
		const ProtobufCBinaryData *der = &bundle->x509_authorities[i]->asn1;

		TRY(certs_parse(&(struct span){ der->data, der->len }, 1, &roots, err));
	}
	return chain_verify(chain->list[0], &intermediates, &roots, now_s, &issuers, err);
}

struct key_table validity_public_keys(struct key_manager *manager)
{
	struct key_table table = { 0 };

	for (size_t i = 0; i < KEY_SLOTS; i++) {
		OWN_STRUCT(key) key = NULL;

		if (key_manager_get(manager, key_slot_name(i), &key, NULL) == CODE_OK)
			key_table_put(&table, key_slot_name(i), key_public(key), true);
	}
	return table;
}
