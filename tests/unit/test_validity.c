/* SPDX-License-Identifier: Apache-2.0 */
/* Until when a snapshot restores without disturbing agents, and which keys belong to it. */
#include "authority/slots.h"
#include "backup/validity.h"
#include "ca/x509.h"
#include "lib/test.h"
#include "proto/pb.h"

#define T0 INT64_C(1800000000)
#define AT(hours) (T0 + (int64_t)(hours) * 3600)

static struct err err;

/* A snapshot with the members n1 and n2, whose names are also their node IDs. */
struct fixture {
	struct arena *arena;
	Pb__SnapshotHead *head;
	Pb__Bundle *bundle;
	Pb__Journal *journals[2];
	struct snapshot_authorities a;
	struct key_table keys; /* of n1 */
};

static void fixture_done(struct fixture *f)
{
	key_table_done(&f->keys);
	arena_free(f->arena);
}
#define OWN_FIXTURE __attribute__((cleanup(fixture_done))) struct fixture

#define APPEND(f, list, n, item) ((list) = arena_grow((f)->arena, list, n, sizeof(void *)), (list)[(n)++] = (item))

static struct fixture taken_at(int hours)
{
	struct fixture f = { arena_new() };

	f.a.head = f.head = pb_new(&pb__snapshot_head__descriptor, f.arena);
	f.a.bundle = f.bundle = pb_new(&pb__bundle__descriptor, f.arena);
	f.head->taken_at = AT(hours);
	for (int i = 0; i < 2; i++) {
		Pb__SnapshotJournal *journal = pb_new(&pb__snapshot_journal__descriptor, f.arena);
		Pb__Member *member = pb_new(&pb__member__descriptor, f.arena);

		journal->node = member->node_id = member->name = i == 0 ? "n1" : "n2";
		journal->journal = f.journals[i] = pb_new(&pb__journal__descriptor, f.arena);
		APPEND(&f, f.a.members, f.a.n_members, member);
		APPEND(&f, f.a.journals, f.a.n_journals, journal);
	}
	return f;
}

static struct key *new_key(struct fixture *f, const char *id)
{
	OWN(EVP_PKEY) pair = NULL;
	enum key_type type;
	struct key *key;

	CHECK_CODE(key_type_parse("ec-p256", &type, &err), CODE_OK);
	CHECK_CODE(key_generate(type, &pair, &err), CODE_OK);
	CHECK_CODE(key_of_pair(pair, &key, &err), CODE_OK);
	if (id != NULL)
		key_table_put(&f->keys, id, pair, true);
	return key;
}

static ProtobufCBinaryData add_root(struct fixture *f, const struct key *key, int from, int hours)
{
	Pb__X509Certificate *root = pb_new(&pb__x509_certificate__descriptor, f->arena);
	struct x509_svid made;

	CHECK_CODE(x509_self_sign(key, &(struct x509_ca_subject){ .common_name = "root" }, "example.org",
				  AT(hours) - T0, AT(from), f->arena, &made, &err),
		   CODE_OK);
	root->asn1 = (ProtobufCBinaryData){ made.cert.len, (uint8_t *)made.cert.data };
	APPEND(f, f->bundle->x509_authorities, f->bundle->n_x509_authorities, root);
	return root->asn1;
}

static Pb__Journal__X509Authority *add_entry(struct fixture *f, int node, const char *slot, enum slot_status status,
					     int from, int hours)
{
	Pb__Journal__X509Authority *ca = pb_new(&pb__journal__x509_authority__descriptor, f->arena);

	ca->slot = slot;
	ca->authority_id = arena_printf(f->arena, "ca-%d", from);
	ca->status = (Pb__Journal__Status)status;
	ca->issued_at = AT(from);
	ca->not_after = AT(from + hours);
	APPEND(f, f->journals[node]->x509, f->journals[node]->n_x509, ca);
	return ca;
}

static void add_ca(struct fixture *f, int node, const char *slot, enum slot_status status, int from, int hours)
{
	OWN_STRUCT(key) key = new_key(f, node == 0 ? arena_printf(f->arena, X509_KEY "-%s", slot) : NULL);

	add_entry(f, node, slot, status, from, hours)->certificate = add_root(f, key, from, hours);
}

static void add_jwt(struct fixture *f, const char *slot, enum slot_status status, int from)
{
	Pb__Journal__JWTAuthority *jwt = pb_new(&pb__journal__jwtauthority__descriptor, f->arena);
	OWN_STRUCT(key) key = new_key(f, arena_printf(f->arena, JWT_KEY "-%s", slot));
	Pb__JWTKey *published = pb_new(&pb__jwtkey__descriptor, f->arena);
	OWN_BUF der = { 0 };

	CHECK_CODE(key_public_der(key_public(key), &der, &err), CODE_OK);
	jwt->slot = slot;
	jwt->authority_id = published->key_id = arena_printf(f->arena, "jwt-%d", from);
	jwt->status = (Pb__Journal__Status)status;
	jwt->not_after = AT(from + 24);
	jwt->public_key = (ProtobufCBinaryData){ der.len, arena_memdup(f->arena, der.data, der.len) };
	APPEND(f, f->journals[0]->jwt, f->journals[0]->n_jwt, jwt);
	APPEND(f, f->bundle->jwt_authorities, f->bundle->n_jwt_authorities, published);
}

#define CHECK_TIMES(validity, usable_until, expires)                                                                   \
	do {                                                                                                           \
		CHECK_NUM((validity).usable_until_s, AT(usable_until));                                                \
		CHECK_NUM((validity).expires_s, AT(expires));                                                          \
	} while (0)

/* --- times --- */

TEST(a_prepared_ca_extends_both_times)
{
	OWN_FIXTURE f = taken_at(11);

	CHECK_NUM(validity_of(&f.a, "n1").expires_s, 0);
	CHECK_NUM(validity_of(&f.a, "n1").usable_until_s, 0);
	add_ca(&f, 0, "A", SLOT_ACTIVE, 0, 24);
	CHECK_TIMES(validity_of(&f.a, "n1"), 20, 24);
	f.head->taken_at = AT(13);
	add_ca(&f, 0, "B", SLOT_PREPARED, 12, 24);
	CHECK_TIMES(validity_of(&f.a, "n1"), 32, 36);
	CHECK_NUM(validity_of(&f.a, "n1").begins_s, AT(0));
	CHECK_NUM(validity_of(&f.a, "unknown").expires_s, 0);
}

TEST(the_first_member_to_activate_an_unknown_ca_sets_the_limit)
{
	OWN_FIXTURE f = taken_at(13);

	add_ca(&f, 0, "A", SLOT_ACTIVE, 0, 24);
	add_ca(&f, 0, "B", SLOT_PREPARED, 12, 24);
	add_ca(&f, 1, "A", SLOT_ACTIVE, 2, 24);
	CHECK_TIMES(validity_of(&f.a, "n1"), 22, 36);
	CHECK_TIMES(validity_of(&f.a, "n2"), 22, 26);
	f.head->taken_at = AT(15); /* n2 is an hour late with its next CA, so it is down */
	CHECK_TIMES(validity_of(&f.a, "n1"), 32, 36);
	f.head->taken_at = AT(13);
	((Pb__Member *)f.a.members[1])->removed = true;
	CHECK_TIMES(validity_of(&f.a, "n1"), 32, 36);
}

TEST(a_ca_that_was_prepared_by_hand_does_not_make_its_node_late)
{
	OWN_FIXTURE f = taken_at(15);

	add_ca(&f, 0, "A", SLOT_ACTIVE, 0, 24);
	add_ca(&f, 0, "B", SLOT_PREPARED, 1, 24);
	CHECK_TIMES(validity_of(&f.a, "n1"), 21, 25);
}

TEST(the_active_ca_counts_if_it_outlives_the_prepared_one)
{
	OWN_FIXTURE f = taken_at(1);

	add_ca(&f, 0, "A", SLOT_ACTIVE, 0, 24);
	add_ca(&f, 0, "B", SLOT_PREPARED, 1, 6);
	CHECK_NUM(validity_of(&f.a, "n1").expires_s, AT(24));
}

TEST(old_and_unpublished_authorities_do_not_count)
{
	OWN_FIXTURE f = taken_at(2);

	add_ca(&f, 0, "A", SLOT_OLD, 0, 48);
	add_ca(&f, 0, "B", SLOT_ACTIVE, 1, 24);
	CHECK_TIMES(validity_of(&f.a, "n1"), 21, 25);
	add_ca(&f, 0, "A", SLOT_PREPARED, 2, 24);
	add_jwt(&f, "A", SLOT_ACTIVE, 0);
	add_jwt(&f, "B", SLOT_PREPARED, 2);
	f.bundle->n_x509_authorities--;
	f.bundle->n_jwt_authorities--;
	CHECK_TIMES(validity_of(&f.a, "n1"), 21, 25);
	CHECK_NUM(validity_of(&f.a, "n1").jwt_expires_s, AT(24));
}

TEST(with_an_upstream_ca_the_issuing_root_sets_both_times)
{
	OWN_FIXTURE f = taken_at(1);
	OWN_STRUCT(key) other = new_key(&f, NULL);
	OWN_STRUCT(key) root_key = new_key(&f, NULL);
	OWN_STRUCT(key) key = new_key(&f, X509_KEY "-A");
	Pb__Journal__X509Authority *ca = add_entry(&f, 0, "A", SLOT_ACTIVE, 0, 24);
	OWN_CERTS chain = { 0 };
	OWN_BUF spki = { 0 };
	ProtobufCBinaryData root;
	struct x509_svid made;

	add_root(&f, other, 0, 100);
	root = add_root(&f, root_key, 0, 1000);
	CHECK_CODE(key_public_der(key_public(key), &spki, &err), CODE_OK);
	CHECK_CODE(x509_sign_intermediate(root_key, (struct span){ root.data, root.len }, x509_default_subject,
					  buf_span(&spki), "spiffe://example.org", AT(24) - T0, T0, f.arena, &made,
					  &err),
		   CODE_OK);
	ca->certificate = (ProtobufCBinaryData){ made.cert.len, (uint8_t *)made.cert.data };
	ca->upstream_chain = &ca->certificate;
	ca->n_upstream_chain = 1;
	CHECK(validity_of(&f.a, "n1").upstream);
	CHECK_TIMES(validity_of(&f.a, "n1"), 1000, 1000);
	CHECK_NUM(validity_of(&f.a, "n1").ca_expires_s, AT(24));
	CHECK(!validity_without_upstream(&f.a, "n1").upstream);
	CHECK_TIMES(validity_without_upstream(&f.a, "n1"), 20, 24);

	CHECK_CODE(certs_parse(&made.cert, 1, &chain, &err), CODE_OK);
	CHECK_CODE(validity_verify_chain(&f.a, &chain, AT(1), &err), CODE_OK);
	CHECK_CODE(validity_verify_chain(&f.a, &chain, AT(25), &err), CODE_PERMISSION_DENIED);
	f.bundle->n_x509_authorities--;
	CHECK_CODE(validity_verify_chain(&f.a, &chain, AT(1), &err), CODE_PERMISSION_DENIED);
}

TEST(a_nested_server_keeps_the_limit_of_its_own_schedule)
{
	OWN_FIXTURE f = taken_at(1);
	OWN_STRUCT(key) root_key = new_key(&f, NULL);
	Pb__Journal__X509Authority *ca = add_entry(&f, 0, "A", SLOT_ACTIVE, 0, 24);
	ProtobufCBinaryData root = add_root(&f, root_key, 0, 1000);
	struct x509_authority *parent;
	OWN_BUF spki = { 0 };
	struct x509_svid made;

	CHECK_CODE(x509_authority_new(root_key, (struct span){ root.data, root.len }, NULL, 0, &parent, &err), CODE_OK);
	CHECK_CODE(key_public_der(key_public(root_key), &spki, &err), CODE_OK);
	CHECK_CODE(x509_issue_downstream(parent, "example.org", buf_span(&spki), AT(24) - T0, T0, NULL, f.arena, &made,
					 &err),
		   CODE_OK);
	x509_authority_free(parent);
	ca->certificate = (ProtobufCBinaryData){ made.cert.len, (uint8_t *)made.cert.data };
	ca->upstream_chain = &ca->certificate;
	ca->n_upstream_chain = 1;
	CHECK(validity_of(&f.a, "n1").upstream);
	CHECK_TIMES(validity_of(&f.a, "n1"), 20, 1000);
}

/* --- keys --- */

static struct fixture in_mid_rotation(void)
{
	struct fixture f = taken_at(13);

	add_ca(&f, 0, "A", SLOT_ACTIVE, 0, 24);
	add_ca(&f, 0, "B", SLOT_PREPARED, 12, 24);
	add_ca(&f, 1, "A", SLOT_ACTIVE, 2, 24);
	add_jwt(&f, "A", SLOT_ACTIVE, 0);
	add_jwt(&f, "B", SLOT_PREPARED, 12);
	return f;
}

TEST(each_replaced_key_is_named)
{
	static const struct {
		const char *id, *text;
		enum key_coverage coverage;
	} rows[] = {
		{ X509_KEY "-A", "the key of the active CA ca-0 is missing", COVERS_NEWEST },
		{ X509_KEY "-B", "the key of the prepared CA ca-12 is missing", COVERS_A_CA },
		{ JWT_KEY "-A", "the key of the active JWT authority jwt-0 is missing", COVERS_NEWEST },
		{ JWT_KEY "-B", "the key of the prepared JWT authority jwt-12 is missing", COVERS_A_CA },
	};

	for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
		OWN_FIXTURE f = in_mid_rotation();

		CHECK_CODE(validity_check_keys(&f.a, "n1", &f.keys, &err), CODE_OK);
		key_unref(new_key(&f, rows[i].id));
		CHECK_CODE(validity_check_keys(&f.a, "n1", &f.keys, &err), CODE_FAILED_PRECONDITION);
		CHECK_STR(err.text, rows[i].text);
		CHECK_NUM(validity_key_coverage(&f.a, "n1", &f.keys), rows[i].coverage);
	}
}

TEST(keys_belong_to_one_node)
{
	OWN_FIXTURE f = in_mid_rotation();

	CHECK_NUM(validity_key_coverage(&f.a, "n1", &f.keys), COVERS_NEWEST);
	CHECK_NUM(validity_key_coverage(&f.a, "n2", &f.keys), COVERS_NOTHING);
	CHECK_NUM(validity_key_coverage(&f.a, "unknown", &f.keys), COVERS_NOTHING);
	CHECK_CODE(validity_check_keys(&f.a, "n2", &f.keys, &err), CODE_FAILED_PRECONDITION);
	CHECK_CODE(validity_check_keys(&f.a, "unknown", &f.keys, &err), CODE_FAILED_PRECONDITION);
	CHECK_CODE(validity_check_keys(&f.a, "n1", &(struct key_table){ 0 }, &err), CODE_NOT_FOUND);
	key_table_drop(&f.keys, X509_KEY "-A");
	key_table_drop(&f.keys, X509_KEY "-B");
	CHECK_NUM(validity_key_coverage(&f.a, "n1", &f.keys), COVERS_ONLY_JWT);
}

TEST(a_key_is_found_under_the_names_of_its_own_slot_only)
{
	OWN_FIXTURE f = in_mid_rotation();

	key_table_put(&f.keys, X509_KEY "-B.new", key_table_find(&f.keys, X509_KEY "-B")->key, true);
	key_table_drop(&f.keys, X509_KEY "-B");
	CHECK_CODE(validity_check_keys(&f.a, "n1", &f.keys, &err), CODE_OK);
	key_table_put(&f.keys, X509_KEY "-A.new", key_table_find(&f.keys, X509_KEY "-B.new")->key, true);
	key_table_drop(&f.keys, X509_KEY "-B.new");
	CHECK_CODE(validity_check_keys(&f.a, "n1", &f.keys, &err), CODE_FAILED_PRECONDITION);
}

/* As with disable_jwt_svids, which leaves the last JWT authority active. */
TEST(an_authority_that_had_expired_needs_no_key)
{
	OWN_FIXTURE f = taken_at(30);

	add_ca(&f, 0, "A", SLOT_ACTIVE, 24, 24);
	add_jwt(&f, "A", SLOT_ACTIVE, 0);
	key_table_drop(&f.keys, JWT_KEY "-A");
	CHECK_CODE(validity_check_keys(&f.a, "n1", &f.keys, &err), CODE_OK);
	CHECK_NUM(validity_key_coverage(&f.a, "n1", &f.keys), COVERS_NEWEST);
}
