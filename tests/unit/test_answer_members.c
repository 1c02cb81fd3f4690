/* SPDX-License-Identifier: Apache-2.0 */
/* Signing for another member (availability.md V8): what is decided there is kept, what is wrong is refused, and nothing
 * lives longer than the authority that has signed it. */
#include "authority/members/answer_members.c" /* for signer_lacks */
#include "base/clock.h"
#include "ca/x509.h"
#include "lib/harness.h"
#include "lib/test.h"
#include "peer.pb-c.h"
#include "proto/pb.h"

static struct err err;

/* A public key of the caller's. */
static ProtobufCBinaryData some_spki(struct harness *h)
{
	EVP_PKEY *key;
	OWN_BUF der = { 0 };

	CHECK_CODE(key_generate(KEY_EC_P256, &key, &err), CODE_OK);
	CHECK_CODE(key_public_der(key, &der, &err), CODE_OK);
	EVP_PKEY_free(key);
	return (ProtobufCBinaryData){ der.len, arena_memdup(h->arena, der.data, der.len) };
}

static enum code ask(struct harness *h, const Pb__SignRequest *request, Pb__SignAnswer **out)
{
	OWN_BUF body = { 0 }, answer = { 0 };
	enum code rc;

	err = (struct err){ 0 };
	pb_encode(request, &body);
	rc = deputy_sign(h->server, (struct span){ body.data, body.len }, h->arena, &answer, &err);
	if (rc == CODE_OK && out != NULL)
		CHECK_CODE(pb_parse(&pb__sign_answer__descriptor,
				    (struct span){ arena_memdup(h->arena, answer.data, answer.len), answer.len }, h->arena,
				    (void **)out, &err),
			   CODE_OK);
	return rc;
}

static Pb__SignRequest x509_request(struct harness *h, Pb__SignRequest__X509 *x509, const char *id)
{
	Pb__SignRequest request = PB__SIGN_REQUEST__INIT;

	*x509 = (Pb__SignRequest__X509)PB__SIGN_REQUEST__X509__INIT;
	x509->spiffe_id = id;
	x509->spki = some_spki(h);
	x509->ttl_s = 600;
	request.what_case = PB__SIGN_REQUEST__WHAT_X509;
	request.x509 = x509;
	return request;
}

TEST(v8_a_member_signs_what_another_has_decided)
{
	struct harness *h = harness_open();
	Pb__SignRequest__X509 x509;
	Pb__SignRequest request = x509_request(h, &x509, "spiffe://example.org/web");
	const char *names[] = { "web.example.org" };
	struct keyring *keyring;
	struct x509_facts facts;
	Pb__SignAnswer *answer;

	CHECK_CODE(ask(h, &request, NULL), CODE_FAILED_PRECONDITION); /* it has no authority: ask another */
	harness_authorities(h);
	x509.dns_names = names;
	x509.n_dns_names = 1;
	CHECK_CODE(ask(h, &request, &answer), CODE_OK);
	CHECK_CODE(x509_read((struct span){ answer->cert.data, answer->cert.len }, h->arena, &facts, &err), CODE_OK);
	keyring = keyring_current(h->server->keyring);
	CHECK_STR(facts.uri, "spiffe://example.org/web");
	CHECK_STR(facts.serial, answer->serial);
	CHECK_STR(facts.authority_key_id, keyring->x509->id);
	CHECK_NUM(facts.not_after_s, answer->not_after);
	CHECK(answer->not_after <= clock_wall_s() + 600 && answer->not_before <= clock_wall_s() - 10);
	x509.ttl_s = INT32_MAX;
	CHECK_CODE(ask(h, &request, &answer), CODE_OK);
	CHECK_NUM(answer->not_after, keyring->x509->not_after_s); /* no longer than the authority */
	keyring_unref(keyring);
	harness_close(h);
}

TEST(v8_what_makes_no_sense_is_signed_by_nobody)
{
	struct harness *h = harness_open();
	Pb__SignRequest__X509 x509;
	Pb__SignRequest__Downstream downstream = PB__SIGN_REQUEST__DOWNSTREAM__INIT;
	Pb__SignRequest request = x509_request(h, &x509, "spiffe://example.org/web"), nothing = PB__SIGN_REQUEST__INIT;
	OWN_BUF answer = { 0 };
	static const char *const ids[] = { "", "spiffe://other.org/web", "http://example.org/web", "spiffe://example.org//a" };

	harness_authorities(h);
	for (size_t i = 0; i < sizeof ids / sizeof ids[0]; i++) {
		x509.spiffe_id = ids[i];
		CHECK_CODE(ask(h, &request, NULL), CODE_INVALID_ARGUMENT);
	}
	x509.spiffe_id = "spiffe://example.org/web";
	for (int64_t ttl_s = -1; ttl_s <= 0; ttl_s++) {
		x509.ttl_s = ttl_s;
		CHECK_CODE(ask(h, &request, NULL), CODE_INVALID_ARGUMENT);
	}
	x509.ttl_s = INT64_MAX;
	CHECK_CODE(ask(h, &request, NULL), CODE_INVALID_ARGUMENT);
	x509.ttl_s = 600;
	x509.subject = (ProtobufCBinaryData){ 3, (uint8_t *)"abc" };
	CHECK(ask(h, &request, NULL) != CODE_OK);
	x509.subject = (ProtobufCBinaryData){ 0 };
	x509.spki.len--;
	CHECK(ask(h, &request, NULL) != CODE_OK);
	x509.spki = (ProtobufCBinaryData){ 0 };
	CHECK(ask(h, &request, NULL) != CODE_OK);
	downstream.ttl_s = 600;
	request.what_case = PB__SIGN_REQUEST__WHAT_DOWNSTREAM;
	request.downstream = &downstream;
	CHECK(ask(h, &request, NULL) != CODE_OK);
	CHECK_CODE(ask(h, &nothing, NULL), CODE_UNIMPLEMENTED);
	CHECK(deputy_sign(h->server, (struct span){ (const uint8_t *)"\xff\xff\xff", 3 }, h->arena, &answer, &err) != CODE_OK);
	harness_close(h);
}

TEST(v8_jwts_and_downstream_cas_are_signed_too)
{
	struct harness *h = harness_open();
	Pb__SignRequest__JWT jwt = PB__SIGN_REQUEST__JWT__INIT;
	Pb__SignRequest__Downstream downstream = PB__SIGN_REQUEST__DOWNSTREAM__INIT;
	Pb__SignRequest request = PB__SIGN_REQUEST__INIT;
	const char *audience[] = { "a" };
	struct x509_facts facts;
	Pb__SignAnswer *answer;

	harness_authorities(h);
	jwt.spiffe_id = "spiffe://example.org/web";
	jwt.ttl_s = 300;
	request.what_case = PB__SIGN_REQUEST__WHAT_JWT;
	request.jwt = &jwt;
	CHECK_CODE(ask(h, &request, NULL), CODE_INTERNAL); /* no audience */
	jwt.audience = audience;
	jwt.n_audience = 1;
	CHECK_CODE(ask(h, &request, &answer), CODE_OK);
	CHECK(strlen(answer->token) > 100 && answer->not_after == answer->not_before + 300);
	jwt.spiffe_id = "spiffe://other.org/web";
	CHECK_CODE(ask(h, &request, NULL), CODE_INVALID_ARGUMENT);
	downstream.spki = some_spki(h);
	downstream.ttl_s = 600;
	request.what_case = PB__SIGN_REQUEST__WHAT_DOWNSTREAM;
	request.downstream = &downstream;
	CHECK_CODE(ask(h, &request, &answer), CODE_OK);
	CHECK_CODE(x509_read((struct span){ answer->cert.data, answer->cert.len }, h->arena, &facts, &err), CODE_OK);
	CHECK(facts.is_ca);
	CHECK_STR(facts.uri, "spiffe://example.org");
	harness_close(h);
}

TEST(a_member_that_is_not_in_the_census_has_no_permissions)
{
	struct harness *h = harness_open();
	struct replica_member *members;

	CHECK_NUM(replica_members(h->server->replica, h->arena, &members), 1);
	CHECK(!signer_lacks(h->server, members[0].id, CONFIG_SIGNER_AUTHORITIES));
	CHECK(signer_lacks(h->server, members[0].id + 1, CONFIG_SIGNER_AUTHORITIES));
	CHECK(signer_lacks(h->server, members[0].id + 1, CONFIG_SIGNER_ENTRIES));
	harness_close(h);
}
