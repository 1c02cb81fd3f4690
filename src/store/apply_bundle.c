/* SPDX-License-Identifier: Apache-2.0 */
/* Bundles: the own one (append, prune, taint, revoke: each raises its sequence number by one) and federated ones (kept
 * as they were given, without taint marks). One table; the row's version is the index of its last change. */
#include "proto/pb.h"
#include "store/history.h"
#include "store/revocations.h"
#include "store/state.h"

#include <search.h>
#include <string.h>

enum code bundle_get(struct db *db, const char *td, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	return query_message(db, SQL_BUNDLE_GET, TEXT(td), &pb__bundle__descriptor, "the bundle of", arena, out, err);
}

/* `new` is NULL for a deletion. The local bundle changes with each rotation, and is not recorded. */
static enum code record_bundle(struct store *store, const char *td, const Pb__Bundle *new, struct err *err)
{
	Pb__Bundle *old;

	if (!history_is_recording(store) || strcmp(td, store->trust_domain) == 0)
		return CODE_OK;
	TRY(bundle_get(store->db, td, store->arena, &old, err));
	return history_record(store, PB__OBJECT_KIND__BUNDLE, td, old, new, err);
}

enum code bundle_drop(struct store *store, const char *td, struct err *err)
{
	TRY(record_bundle(store, td, NULL, err));
	return row_drop(store, TABLE_BUNDLE, CELLS(TEXT(td)), NULL, err);
}

enum code bundle_put(struct store *store, Pb__Bundle *bundle, struct err *err)
{
	uint64_t seq;
	bool found;
	OWN_QUERY q = { 0 };
	struct span blob = message_pack_arena(bundle, store->arena);

	TRY(record_bundle(store, bundle->trust_domain, bundle, err));
	TRY(query_first(store->db, SQL_BUNDLE_GET, CELLS(TEXT(bundle->trust_domain)), &q, &found, err));
	seq = found ? (uint64_t)column_int(&q, 1) : ++store->numbers[SEQ_BUNDLE];
	query_done(&q);
	return row_replace(store, TABLE_BUNDLE,
			   CELLS(TEXT(bundle->trust_domain), INT(seq), INT(store->index), BLOB(blob)), err);
}

static enum code changed(struct apply *a, Pb__Bundle *bundle, struct err *err)
{
	a->out->changed = true;
	a->out->bundle = bundle;
	return bundle_put(a->store, bundle, err);
}

static Pb__Bundle *bundle_new(struct apply *a, const char *td)
{
	Pb__Bundle *bundle = arena_alloc(a->arena, sizeof *bundle);

	*bundle = (Pb__Bundle)PB__BUNDLE__INIT;
	bundle->trust_domain = td;
	return bundle;
}

static int compare_bytes(ProtobufCBinaryData a, ProtobufCBinaryData b)
{
	if (a.len != b.len || a.len == 0)
		return (a.len > b.len) - (a.len < b.len);
	return memcmp(a.data, b.data, a.len);
}

static int compare_certs(const void *left, const void *right)
{
	const Pb__X509Certificate *a = left, *b = right;

	return a->tainted != b->tainted ? a->tainted - b->tainted : compare_bytes(a->asn1, b->asn1);
}

static int compare_keys(const void *left, const void *right)
{
	const Pb__JWTKey *a = left, *b = right;
	int order = strcmp(a->key_id, b->key_id);

	if (order != 0)
		return order;
	if (a->expires_at != b->expires_at)
		return a->expires_at > b->expires_at ? 1 : -1;
	return a->tainted != b->tainted ? a->tainted - b->tainted : compare_bytes(a->public_key, b->public_key);
}

static Pb__X509Certificate *untainted_cert(const Pb__X509Certificate *cert, struct arena *arena)
{
	Pb__X509Certificate *copy = arena_memdup(arena, cert, sizeof *cert);

	copy->tainted = false;
	return copy;
}

static Pb__JWTKey *untainted_key(const Pb__JWTKey *key, struct arena *arena)
{
	Pb__JWTKey *copy = arena_memdup(arena, key, sizeof *key);

	copy->tainted = false;
	return copy;
}

/* Adds `item` to a search tree. False: the tree has an equal item. One command can append tens of thousands of
 * authorities, and every member's apply thread waits for it, so the bundle is not scanned for each of them. */
static bool insert(void **tree, const void *item, int (*compare)(const void *, const void *))
{
	const void **found = tsearch(item, tree, compare);

	if (found == NULL)
		out_of_memory(0);
	return *found == item;
}

static void keep_item(void *item __attribute__((unused)))
{
}

/* Appends the authorities that the bundle lacks, in their order. Returns whether there were any. */
static bool add_missing(Pb__Bundle *bundle, const Pb__BundleAppend *in, struct arena *arena)
{
	size_t before = bundle->n_x509_authorities + bundle->n_jwt_authorities;
	void *certs = NULL, *keys = NULL;

	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		insert(&certs, bundle->x509_authorities[i], compare_certs);
	for (size_t i = 0; i < in->n_x509_authorities; i++) {
		Pb__X509Certificate *cert = untainted_cert(in->x509_authorities[i], arena);

		if (insert(&certs, cert, compare_certs))
			bundle->x509_authorities[bundle->n_x509_authorities++] = cert;
	}
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		insert(&keys, bundle->jwt_authorities[i], compare_keys);
	for (size_t i = 0; i < in->n_jwt_authorities; i++) {
		Pb__JWTKey *key = untainted_key(in->jwt_authorities[i], arena);

		if (insert(&keys, key, compare_keys))
			bundle->jwt_authorities[bundle->n_jwt_authorities++] = key;
	}
	tdestroy(certs, keep_item);
	tdestroy(keys, keep_item);
	return bundle->n_x509_authorities + bundle->n_jwt_authorities > before;
}

/* Room for `certs` and `keys` more. */
static void bundle_grow(Pb__Bundle *bundle, size_t certs, size_t keys, struct arena *arena)
{
	Pb__X509Certificate **x509 = arena_alloc(arena, (bundle->n_x509_authorities + certs) * sizeof(void *));
	Pb__JWTKey **jwt = arena_alloc(arena, (bundle->n_jwt_authorities + keys) * sizeof(void *));

	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		x509[i] = bundle->x509_authorities[i];
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		jwt[i] = bundle->jwt_authorities[i];
	bundle->x509_authorities = x509;
	bundle->jwt_authorities = jwt;
}

/* Records the authorities from these positions on. Only an administrator's command has an author, so the history omits
 * the authorities of rotations and of nested servers. */
static enum code record_appended(struct apply *a, const Pb__Bundle *bundle, size_t certs, size_t keys, struct err *err)
{
	if (!a->command->records_trust || !history_is_recording(a->store))
		return CODE_OK;
	for (size_t i = certs; i < bundle->n_x509_authorities; i++)
		TRY(history_event(a->store, PB__OBJECT_KIND__AUTHORITY, PB__HISTORY_ACTION__CREATED,
				  cert_subject_key_id(pb_span(bundle->x509_authorities[i]->asn1), a->arena), err));
	for (size_t i = keys; i < bundle->n_jwt_authorities; i++)
		TRY(history_event(a->store, PB__OBJECT_KIND__AUTHORITY, PB__HISTORY_ACTION__CREATED,
				  bundle->jwt_authorities[i]->key_id, err));
	return CODE_OK;
}

enum code apply_bundle_append(struct apply *a, struct err *err)
{
	Pb__BundleAppend *in = arena_memdup(a->arena, a->command->bundle_append, sizeof *in);
	Pb__Bundle *bundle;
	size_t had_certs, had_keys, given = in->n_x509_authorities + in->n_jwt_authorities;
	bool is_new, added;

	if (in->trust_domain[0] == '\0')
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "trust domain is missing");
	TRY(bundle_get(a->store->db, in->trust_domain, a->arena, &bundle, err));
	is_new = bundle == NULL;
	if (is_new)
		bundle = bundle_new(a, in->trust_domain);
	TRY(revocations_filter(a, in, err));
	if (a->command->records_trust)
		a->out->count = (uint32_t)(given - in->n_x509_authorities - in->n_jwt_authorities);
	had_certs = bundle->n_x509_authorities;
	had_keys = bundle->n_jwt_authorities;
	bundle_grow(bundle, in->n_x509_authorities, in->n_jwt_authorities, a->arena);
	added = add_missing(bundle, in, a->arena);
	a->out->bundle = bundle;
	if (!is_new && !added)
		return CODE_OK;
	if (!is_new)
		bundle->sequence_number++;
	TRY(record_appended(a, bundle, had_certs, had_keys, err));
	return changed(a, bundle, err);
}

/* A federated bundle as it is kept: a copy without taint marks. */
Pb__Bundle *bundle_untainted(const Pb__Bundle *given, struct arena *arena)
{
	Pb__Bundle *bundle = arena_memdup(arena, given, sizeof *given);

	bundle_grow(bundle, 0, 0, arena);
	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		bundle->x509_authorities[i] = untainted_cert(bundle->x509_authorities[i], arena);
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		bundle->jwt_authorities[i] = untainted_key(bundle->jwt_authorities[i], arena);
	return bundle;
}

/* The bundle of a command about federated ones; NULL: refused. The own bundle is no federated one (SPIRE's words; the
 * edge says so first). */
static Pb__Bundle *given_bundle(struct apply *a, const Pb__Bundle *given, const char *doing)
{
	if (given == NULL || given->trust_domain[0] == '\0')
		outcome_refuse(a, CODE_INVALID_ARGUMENT, "trust domain is missing");
	else if (strcmp(given->trust_domain, a->store->trust_domain) == 0)
		outcome_refuse(a, CODE_INVALID_ARGUMENT,
			       "%s a federated bundle for the server's own trust domain is not allowed", doing);
	else
		return bundle_untainted(given, a->arena);
	return NULL;
}

enum code apply_bundle_create(struct apply *a, struct err *err)
{
	Pb__Bundle *bundle = given_bundle(a, a->command->bundle_create->bundle, "creating"), *old;

	if (bundle == NULL)
		return CODE_OK;
	TRY(bundle_get(a->store->db, bundle->trust_domain, a->arena, &old, err));
	if (old != NULL)
		return outcome_refuse(a, CODE_ALREADY_EXISTS, "bundle already exists");
	return changed(a, bundle, err);
}

enum code apply_bundle_set(struct apply *a, struct err *err)
{
	Pb__Bundle *bundle = given_bundle(a, a->command->bundle_set->bundle, "setting");

	return bundle == NULL ? CODE_OK : changed(a, bundle, err);
}

enum code apply_bundle_update(struct apply *a, struct err *err)
{
	Pb__Bundle *in = given_bundle(a, a->command->bundle_update->bundle, "updating"), *bundle;

	if (in == NULL)
		return CODE_OK;
	TRY(bundle_get(a->store->db, in->trust_domain, a->arena, &bundle, err));
	if (bundle == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "bundle not found");
	mask_merge(bundle, in, mask_of_bundle(a->command->bundle_update->mask));
	return changed(a, bundle, err);
}

static enum code federated_count(struct apply *a, const char *td, uint32_t *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(a->store->db, SQL_FEDERATES_COUNT, CELLS(TEXT(td)), &q, &row, err));
	*out = (uint32_t)column_int(&q, 0);
	return CODE_OK;
}

/* The next federated entry: *key becomes it, or 0 at the end. */
static enum code federated_next(struct apply *a, const char *td, int64_t *key, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(a->store->db, SQL_FEDERATES_NEXT, CELLS(TEXT(td), INT(*key)), &q, &row, err));
	*key = row ? column_int(&q, 0) : 0;
	return CODE_OK;
}

static enum code entries_let_go(struct apply *a, const char *td, bool delete, struct err *err)
{
	int64_t key = 0;

	for (;;) {
		TRY(federated_next(a, td, &key, err));
		if (key == 0)
			return CODE_OK;
		TRY(delete ? entry_drop_by_key(a->store, key, err) : entry_dissociate(a->store, key, td, err));
	}
}

enum code apply_bundle_delete(struct apply *a, struct err *err)
{
	const Pb__BundleDelete *in = a->command->bundle_delete;

	if (strcmp(in->trust_domain, a->store->trust_domain) == 0)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT,
				      "removing the bundle for the server trust domain is not allowed");
	TRY(federated_count(a, in->trust_domain, &a->out->count, err));
	if (in->mode == PB__BUNDLE_DELETE__MODE__RESTRICT || a->out->count == 0) {
		Pb__Bundle *bundle;

		TRY(bundle_get(a->store->db, in->trust_domain, a->arena, &bundle, err));
		if (bundle == NULL)
			return outcome_refuse(a, CODE_NOT_FOUND, "bundle not found");
		if (a->out->count > 0)
			return outcome_refuse(
				a, CODE_FAILED_PRECONDITION,
				"datastore-sql: cannot delete bundle; federated with %u registration entries",
				a->out->count);
	}
	TRY(entries_let_go(a, in->trust_domain, in->mode == PB__BUNDLE_DELETE__MODE__DELETE, err));
	TRY(bundle_drop(a->store, in->trust_domain, err));
	a->out->changed = true;
	return CODE_OK;
}

/* The stored refresh hint stays (in SPIRE it is lost here). */
enum code apply_bundle_prune(struct apply *a, struct err *err)
{
	const Pb__BundlePrune *in = a->command->bundle_prune;
	Pb__Bundle *bundle;
	size_t certs = 0, keys = 0, had_certs, had_keys;

	TRY(bundle_get(a->store->db, in->trust_domain, a->arena, &bundle, err));
	if (bundle == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "bundle not found");
	had_certs = bundle->n_x509_authorities;
	had_keys = bundle->n_jwt_authorities;
	for (size_t i = 0; i < had_certs; i++) {
		Pb__X509Certificate *cert = bundle->x509_authorities[i];

		if (cert_all_active((struct span){ cert->asn1.data, cert->asn1.len }, in->before))
			bundle->x509_authorities[certs++] = cert;
	}
	for (size_t i = 0; i < had_keys; i++)
		if (bundle->jwt_authorities[i]->expires_at > in->before)
			bundle->jwt_authorities[keys++] = bundle->jwt_authorities[i];
	if (had_certs > 0 && certs == 0)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION, "would prune all certificates");
	if (had_keys > 0 && keys == 0)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION, "would prune all JWT signing keys");
	a->out->count = (uint32_t)(had_certs - certs + had_keys - keys);
	if (a->out->count == 0)
		return CODE_OK;
	bundle->n_x509_authorities = certs;
	bundle->n_jwt_authorities = keys;
	bundle->sequence_number++;
	return changed(a, bundle, err);
}

static Pb__X509Certificate *cert_of(const Pb__Bundle *bundle, const char *subject_key_id, size_t *at)
{
	for (*at = 0; *at < bundle->n_x509_authorities; (*at)++) {
		ProtobufCBinaryData der = bundle->x509_authorities[*at]->asn1;

		if (cert_has_subject_key_id((struct span){ der.data, der.len }, subject_key_id))
			return bundle->x509_authorities[*at];
	}
	return NULL;
}

static Pb__JWTKey *key_of(const Pb__Bundle *bundle, const char *key_id, size_t *at)
{
	for (*at = 0; *at < bundle->n_jwt_authorities; (*at)++)
		if (strcmp(bundle->jwt_authorities[*at]->key_id, key_id) == 0)
			return bundle->jwt_authorities[*at];
	return NULL;
}

enum code apply_authority_taint(struct apply *a, struct err *err)
{
	const Pb__AuthorityTaint *in = a->command->authority_taint;
	Pb__Bundle *bundle;
	size_t at;

	TRY(bundle_get(a->store->db, in->trust_domain, a->arena, &bundle, err));
	if (bundle == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "bundle not found");
	if (in->x509_subject_key_id[0] != '\0') {
		Pb__X509Certificate *cert = cert_of(bundle, in->x509_subject_key_id, &at);

		if (cert == NULL)
			return outcome_refuse(a, CODE_NOT_FOUND, "no ca found with provided subject key ID");
		if (cert->tainted)
			return outcome_refuse(a, CODE_INVALID_ARGUMENT, "root CA is already tainted");
		cert->tainted = true;
	} else {
		Pb__JWTKey *key = key_of(bundle, in->jwt_key_id, &at);

		if (key == NULL)
			return outcome_refuse(a, CODE_NOT_FOUND, "no JWT Key found with provided key ID");
		if (key->tainted)
			return outcome_refuse(a, CODE_INVALID_ARGUMENT, "key is already tainted");
		key->tainted = true;
	}
	bundle->sequence_number++;
	return changed(a, bundle, err);
}

/* Removes the authority at this index. A renewed root has the same key and the same ID, so it must go too. */
static enum code remove_revoked(struct apply *a, Pb__Bundle *bundle, size_t at, struct err *err)
{
	const Pb__AuthorityRevoke *in = a->command->authority_revoke;
	bool is_x509 = in->x509_subject_key_id[0] != '\0', remembers = a->command->remembers_revocation;

	do {
		if (remembers)
			TRY(revocations_add(a, is_x509 ? bundle->x509_authorities[at] : NULL,
					    is_x509 ? NULL : bundle->jwt_authorities[at], err));
		if (is_x509)
			memmove(&bundle->x509_authorities[at], &bundle->x509_authorities[at + 1],
				(--bundle->n_x509_authorities - at) * sizeof(void *));
		else
			memmove(&bundle->jwt_authorities[at], &bundle->jwt_authorities[at + 1],
				(--bundle->n_jwt_authorities - at) * sizeof(void *));
	} while (remembers && (is_x509 ? cert_of(bundle, in->x509_subject_key_id, &at) != NULL
				       : key_of(bundle, in->jwt_key_id, &at) != NULL));
	return CODE_OK;
}

enum code apply_authority_revoke(struct apply *a, struct err *err)
{
	const Pb__AuthorityRevoke *in = a->command->authority_revoke;
	Pb__Bundle *bundle;
	size_t at;

	TRY(bundle_get(a->store->db, in->trust_domain, a->arena, &bundle, err));
	if (bundle == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "bundle not found");
	if (in->x509_subject_key_id[0] != '\0') {
		const Pb__X509Certificate *cert = cert_of(bundle, in->x509_subject_key_id, &at);

		if (cert == NULL)
			return outcome_refuse(a, CODE_NOT_FOUND, "no root CA found with provided subject key ID");
		if (!cert->tainted)
			return outcome_refuse(a, CODE_INVALID_ARGUMENT,
					      "it is not possible to revoke an untainted root CA");
	} else {
		const Pb__JWTKey *key = key_of(bundle, in->jwt_key_id, &at);

		if (key == NULL)
			return outcome_refuse(a, CODE_NOT_FOUND, "no JWT Key found with provided key ID");
		if (!key->tainted)
			return outcome_refuse(a, CODE_INVALID_ARGUMENT,
					      "it is not possible to revoke an untainted key");
	}
	TRY(remove_revoked(a, bundle, at, err));
	bundle->sequence_number++;
	return changed(a, bundle, err);
}

enum code bundle_take_out(struct apply *a, const char *td, struct span cert, const char *kid, bool *gone, struct err *err)
{
	size_t certs = 0, keys = 0, n_certs, n_keys;
	Pb__Bundle *bundle;

	*gone = false;
	TRY(bundle_get(a->store->db, td, a->arena, &bundle, err));
	if (bundle == NULL)
		return CODE_OK;
	n_certs = bundle->n_x509_authorities;
	n_keys = bundle->n_jwt_authorities;
	for (size_t i = 0; i < n_certs; i++) {
		const ProtobufCBinaryData *der = &bundle->x509_authorities[i]->asn1;

		if (der->len != cert.len || memcmp(der->data, cert.data, cert.len) != 0)
			bundle->x509_authorities[certs++] = bundle->x509_authorities[i];
	}
	for (size_t i = 0; i < n_keys; i++)
		if (kid[0] == '\0' || strcmp(bundle->jwt_authorities[i]->key_id, kid) != 0)
			bundle->jwt_authorities[keys++] = bundle->jwt_authorities[i];
	if ((certs == n_certs && keys == n_keys) || (n_certs > 0 && certs == 0) || (n_keys > 0 && keys == 0))
		return CODE_OK;
	bundle->n_x509_authorities = certs;
	bundle->n_jwt_authorities = keys;
	bundle->sequence_number++;
	*gone = true;
	return changed(a, bundle, err);
}
