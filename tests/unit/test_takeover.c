/* SPDX-License-Identifier: Apache-2.0 */
/* The decisions of a migration from SPIRE: which authorities continue to sign, and what a datastore contains. */
#include "authority/upstream.h"
#include "base/clock.h"
#include "lib/pki.h"
#include "proto/pb.h"
#include "store/view.h"
#include "takeover/succession.h"
#include "takeover/survey.h"

#include <openssl/x509v3.h>

#include "lib/fixture.h"

#define TD "example.org"
#define ACTIVE PB__JOURNAL__STATUS__ACTIVE
#define PREPARED PB__JOURNAL__STATUS__PREPARED
#define HOUR_S INT64_C(3600)

enum { ITEMS_MAX = 4 };

static struct config config;
static struct keys keys;
static struct spire *datastore;
static Pb__Bundle *bundle;
static int64_t now_s;

static Pb__Bundle *new_bundle(const char *trust_domain)
{
	Pb__Bundle *made = pb_new(&pb__bundle__descriptor, arena);

	made->trust_domain = trust_domain;
	made->x509_authorities = arena_alloc(arena, ITEMS_MAX * sizeof *made->x509_authorities);
	return made;
}

static void setup(void)
{
	fixture_open();
	now_s = clock_wall_s();
	config = (struct config){
		.trust_domain = TD, .data_dir = dir, .agent_ttl_s = 4000, .default_x509_svid_ttl_s = 2000
	};
	keys = (struct keys){ .place = "keys.json" };
	bundle = new_bundle(TD);
	CHECK_CODE(spire_create("", &datastore, &err), CODE_OK);
}

static void teardown(void)
{
	spire_close(datastore);
	keys_done(&keys);
	fixture_close();
}

#define TAKEOVER_TEST(name) TEST_WITH(setup, teardown, name)

static ProtobufCBinaryData copy_of(const struct buf *bytes)
{
	return (ProtobufCBinaryData){ bytes->len, arena_memdup(arena, bytes->data, bytes->len) };
}

static Pb__Journal *new_journal(void)
{
	Pb__Journal *journal = pb_new(&pb__journal__descriptor, arena);

	journal->x509 = arena_alloc(arena, ITEMS_MAX * sizeof *journal->x509);
	journal->jwt = arena_alloc(arena, ITEMS_MAX * sizeof *journal->jwt);
	return journal;
}

/* Adds a CA and a JWT key with 24 hours of lifetime. The CA joins the bundle; the keys replace those in `slot`. */
static Pb__Journal__X509Authority *add_expiring(Pb__Journal *journal, const char *slot, Pb__Journal__Status status,
						int64_t left_s)
{
	Pb__Journal__X509Authority *ca = pb_new(&pb__journal__x509_authority__descriptor, arena);
	Pb__Journal__JWTAuthority *jwt = pb_new(&pb__journal__jwtauthority__descriptor, arena);
	Pb__X509Certificate *root = pb_new(&pb__x509_certificate__descriptor, arena);
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(X509) cert = pki_ca("/CN=ca", key, NULL, NULL);
	OWN_BUF der = { 0 }, id = { 0 };

	ASN1_TIME_set(X509_getm_notAfter(cert), now_s + left_s);
	CHECK(X509_sign(cert, key, EVP_sha256()) > 0);
	buf_hex(&id, ASN1_STRING_get0_data(X509_get0_subject_key_id(cert)),
		(size_t)ASN1_STRING_length(X509_get0_subject_key_id(cert)));
	pki_der(&der, cert);
	root->asn1 = ca->certificate = copy_of(&der);
	der.len = 0;
	CHECK_CODE(key_public_der(key, &der, &err), CODE_OK);
	jwt->public_key = copy_of(&der);
	ca->slot = jwt->slot = slot;
	ca->authority_id = jwt->authority_id = FORMAT("%s", buf_text(&id));
	ca->status = jwt->status = status;
	ca->issued_at = jwt->issued_at = now_s + left_s - 24 * HOUR_S;
	ca->not_after = jwt->not_after = now_s + left_s;
	key_table_put(&keys.spires, FORMAT("x509-CA-%s", slot), key, true);
	key_table_put(&keys.spires, FORMAT("JWT-Signer-%s", slot), key, true);
	bundle->x509_authorities[bundle->n_x509_authorities++] = root;
	journal->jwt[journal->n_jwt++] = jwt;
	return journal->x509[journal->n_x509++] = ca;
}

static Pb__Journal__X509Authority *add_authority(Pb__Journal *journal, const char *slot, Pb__Journal__Status status)
{
	return add_expiring(journal, slot, status, 23 * HOUR_S);
}

static void add_upstream_chain(Pb__Journal__X509Authority *ca)
{
	ca->upstream_chain = &ca->certificate;
	ca->n_upstream_chain = 1;
}

/* --- signers --- */

static struct signers signers(const Pb__Journal *journal)
{
	return signers_of(journal, &keys.spires, bundle);
}

TAKEOVER_TEST(the_active_authority_signs_until_its_successor_is_due)
{
	Pb__Journal *journal = new_journal();
	Pb__Journal__X509Authority *active = add_authority(journal, "A", ACTIVE);

	add_authority(journal, "B", PREPARED);
	CHECK(signers(journal).ca == active && signers(journal).jwt == journal->jwt[0]);
	active->issued_at = now_s - 21 * HOUR_S; /* less than a sixth of the lifetime is left */
	active->not_after = now_s + 3 * HOUR_S;
	CHECK(signers(journal).ca == journal->x509[1] && signers(journal).jwt == journal->jwt[0]);
	journal->x509[1]->status = journal->jwt[0]->status = PB__JOURNAL__STATUS__OLD;
	CHECK(signers(journal).ca == NULL && signers(journal).jwt == journal->jwt[1]);
}

TAKEOVER_TEST(an_authority_needs_its_own_key_in_its_slot)
{
	Pb__Journal *journal = new_journal();

	add_authority(journal, "A", ACTIVE);
	add_authority(new_journal(), "A", ACTIVE);
	CHECK(signers(journal).ca == NULL && signers(journal).jwt == NULL);
}

TAKEOVER_TEST(a_self_signed_ca_must_be_in_the_bundle)
{
	Pb__Journal *journal = new_journal();
	Pb__Journal__X509Authority *ca = add_authority(journal, "A", ACTIVE);

	bundle->n_x509_authorities = 0;
	CHECK(signers(journal).ca == NULL);
	add_upstream_chain(ca);
	CHECK(signers(journal).ca == ca);
}

/* --- succession --- */

static void put_journal(const Pb__Journal *journal)
{
	CHECK_CODE(spire_put_journal(datastore, journal, &err), CODE_OK);
}

static struct succession succession(void)
{
	struct succession found;

	CHECK_CODE(succession_find(&config, datastore, bundle, &keys, arena, &found, &err), CODE_OK);
	return found;
}

TAKEOVER_TEST(the_keys_select_one_of_several_spire_servers)
{
	Pb__Journal *live = new_journal(), *expired = new_journal(), *own = new_journal();
	struct succession found;

	add_authority(live, "A", ACTIVE);
	add_expiring(expired, "A", ACTIVE, -1);
	add_authority(own, "A", ACTIVE);
	put_journal(live);
	put_journal(own);
	put_journal(expired);
	found = succession();
	CHECK_NUM(found.by, SUCCESSION_KEYS);
	CHECK_STR(found.signers.ca->authority_id, own->x509[0]->authority_id);
	CHECK(found.signers.ca->ripe && found.signers.jwt->ripe);
	CHECK_NUM(found.n_others, 2);
	CHECK_NUM(found.others.n_x509, 1);
	CHECK_STR(found.others.x509[0]->authority_id, live->x509[0]->authority_id);
	CHECK_NUM(found.others.n_jwt, 1);
	CHECK_STR(found.others.jwt[0]->authority_id, live->jwt[0]->authority_id);
}

static void check_no_succession(const char *reason)
{
	CHECK_NUM(succession().by, SUCCESSION_NONE);
	CHECK_HAS(succession().why_none, reason);
}

TAKEOVER_TEST(a_failed_succession_says_why)
{
	Pb__Journal *journal = new_journal();

	check_no_succession("there are no keys in keys.json");
	add_expiring(journal, "A", ACTIVE, HOUR_S);
	check_no_succession("no row in ca_journals matches");
	put_journal(journal);
	check_no_succession("expired, about to expire or not in the bundle");
}

TAKEOVER_TEST(an_upstream_authority_replaces_the_keys_only_if_spire_used_one)
{
	Pb__Journal *self_signed = new_journal(), *intermediate = new_journal();

	add_authority(self_signed, "A", ACTIVE);
	add_upstream_chain(add_authority(intermediate, "A", ACTIVE));
	keys_done(&keys);
	config.upstream = &(struct upstream){ 0 }; /* only its presence matters */
	put_journal(self_signed);
	CHECK_NUM(succession().by, SUCCESSION_NONE);
	put_journal(intermediate);
	CHECK_NUM(succession().by, SUCCESSION_UPSTREAM);
	config.upstream = NULL;
	CHECK_NUM(succession().by, SUCCESSION_NONE);
}

/* --- keys --- */

TAKEOVER_TEST(installing_keys_keeps_a_copy_of_each_replaced_file)
{
	const char *versions[3];

	config.key_manager = &(struct key_manager_plugin){ .name = "disk", .file = path_of("keys.json") };
	for (size_t i = 0; i < LENGTH(versions); i++) {
		add_authority(new_journal(), "A", ACTIVE);
		CHECK_CODE(keys_install(&config, &keys.spires, &err), CODE_OK);
		versions[i] = read_text("keys.json");
	}
	assert_string_not_equal(versions[1], versions[2]);
	CHECK_STR(read_text("keys.json.spire"), versions[0]);
	CHECK_STR(read_text("keys.json.spire.2"), versions[1]);
}

/* --- the survey --- */

static struct survey survey;

/* Rejects the agents whose name ends in "-PROBLEM". */
static const char *problem_in_name(const void *ctx, const Pb__SnapshotAgent *agent, struct arena *scratch)
{
	(void)ctx, (void)scratch;
	return strchr(agent->id, '-');
}

static enum code take_survey(void)
{
	return survey_take(&config, datastore, "datastore", &(struct attestation_test){ problem_in_name }, arena,
			   &survey, &err);
}

static void put_bundle(const char *trust_domain)
{
	CHECK_CODE(spire_put_bundle(datastore, new_bundle(trust_domain), &err), CODE_OK);
}

static void put_agent(const char *name, const char *attestor, const char *serial, int64_t left_s)
{
	const struct agent_record agent = { .id = FORMAT("spiffe://" TD "/spire/agent/%s", name),
					    .attestation_type = attestor,
					    .serial = serial,
					    .new_serial = "",
					    .not_before = now_s + left_s - 2 * HOUR_S,
					    .not_after = now_s + left_s,
					    .can_reattest = strcmp(attestor, "join_token") != 0 };

	CHECK_CODE(spire_put_agent(datastore, &agent, NULL, 0, &err), CODE_OK);
}

TAKEOVER_TEST(a_datastore_of_another_trust_domain_is_rejected)
{
	CHECK_ERROR(take_survey(), CODE_FAILED_PRECONDITION, "contains no bundle");
	put_bundle("other.org");
	CHECK_ERROR(take_survey(), CODE_FAILED_PRECONDITION, "belongs to trust domain other.org");
	put_bundle(TD); /* other.org only federates with it */
	CHECK_ERROR(take_survey(), CODE_FAILED_PRECONDITION, "belongs to trust domain other.org");
}

TAKEOVER_TEST(the_survey_finds_live_agents_whose_attestor_is_missing)
{
	config.plugins = &(struct config_plugin){ .type = "NodeAttestor", .name = "x509pop", .enabled = true };
	config.n_plugins = 1;
	put_bundle(TD);
	put_agent("token", "join_token", "1", HOUR_S);
	put_agent("configured", "x509pop", "2", HOUR_S);
	put_agent("later", "aws_iid", "3", 2 * HOUR_S);
	put_agent("sooner", "aws_iid", "4", HOUR_S);
	put_agent("expired", "aws_iid", "5", -1);
	put_agent("banned", "aws_iid", "", HOUR_S);
	CHECK_CODE(take_survey(), CODE_OK);
	CHECK(survey.agents == 6 && survey.expired == 1 && survey.banned == 1);
	CHECK(survey.stranded != NULL && survey.stranded->next == NULL);
	CHECK_STR(survey.stranded->attestor, "aws_iid");
	CHECK_NUM(survey.stranded->agents, 2);
	CHECK_NUM(survey.stranded->first_due_s, now_s);
	CHECK_NUM(survey.gap_s, config.agent_ttl_s * 45 / 100);
}

TAKEOVER_TEST(the_survey_groups_rejected_agents_by_cause)
{
	config.plugins = &(struct config_plugin){ .type = "NodeAttestor", .name = "x509pop", .enabled = true };
	config.n_plugins = 1;
	put_bundle(TD);
	put_agent("a-first", "x509pop", "1", HOUR_S);
	put_agent("b-second", "x509pop", "2", HOUR_S);
	put_agent("c-first", "x509pop", "3", HOUR_S);
	put_agent("accepted", "x509pop", "4", HOUR_S);
	put_agent("banned-first", "x509pop", "", HOUR_S);
	CHECK_CODE(take_survey(), CODE_OK);
	CHECK(survey.stranded != NULL && survey.stranded->next != NULL && survey.stranded->next->next == NULL);
	CHECK_STR(survey.stranded->cause, "-first");
	CHECK_NUM(survey.stranded->agents, 2);
	CHECK_STR(survey.stranded->next->cause, "-second");
}
