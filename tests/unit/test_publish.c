/* SPDX-License-Identifier: Apache-2.0 */
/* What all BundlePublishers share: the documents, and what AWS answers. Each one: test_publish_*.c. */
#include "base/url.h"
#include "bundle/jwks.h"
#include "publish/aws.h"
#include "publish/publish.h"

#include "lib/test.h"

#define X "TeKnCHtnhk8r4L4H1AV2EUgasg44cTNXU-32UK3DAOA"
#define Y "8I2YFetGFfuBPRtCMTKvR6Ljn25HVLPMQxsOsKGJ8K0"
#define KEY "\"kty\":\"EC\",\"kid\":\"a \\\"key\\\" 1\",\"crv\":\"P-256\",\"x\":\"" X "\",\"y\":\"" Y "\""

static void check_document(const Pb__Bundle *bundle, enum publish_format format, int64_t hint, const char *want)
{
	OWN_BUF out = { 0 };
	struct err err = { 0 };

	CHECK_CODE(publish_document(bundle, format, hint, &out, &err), CODE_OK);
	CHECK_STR(buf_text(&out), want);
}

TEST(documents_are_compact)
{
	static const char text[] = "{\"keys\": [ {\"use\": \"jwt-svid\", " KEY "}], \"spiffe_sequence\": 7, "
				   "\"spiffe_refresh_hint\": 600}";
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	Pb__Bundle *bundle;

	CHECK_CODE(jwks_read((struct span){ (const uint8_t *)text, sizeof text - 1 }, NULL, JWKS_GO_SPIFFE, "a.test",
			     arena, &bundle, &(struct jwks_passed){ 0 }, &err),
		   CODE_OK);
	check_document(bundle, PUBLISH_SPIFFE, 0,
		       "{\"keys\":[{\"use\":\"jwt-svid\"," KEY "}],\"spiffe_sequence\":7,\"spiffe_refresh_hint\":600}");
	check_document(bundle, PUBLISH_SPIFFE, 5,
		       "{\"keys\":[{\"use\":\"jwt-svid\"," KEY "}],\"spiffe_sequence\":7,\"spiffe_refresh_hint\":5}");
	check_document(bundle, PUBLISH_JWKS, 5, "{\"keys\":[{" KEY "}]}");
	check_document(bundle, PUBLISH_OIDC_JWKS, 5, "{\"keys\":[{\"use\":\"sig\"," KEY ",\"alg\":\"ES256\"}]}");
	check_document(bundle, PUBLISH_PEM, 5, "");
	bundle->n_jwt_authorities = 0;
	check_document(bundle, PUBLISH_JWKS, 0, "{\"keys\":[]}");
}

TEST(oidc_jwks_names_no_algorithm_for_other_keys)
{
#define OTHER "\"kty\":\"OKP\",\"kid\":\"k\",\"crv\":\"Ed25519\",\"x\":\"" X "\""
	static const char text[] = "{\"keys\": [{\"use\": \"jwt-svid\", " OTHER "}]}";
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	Pb__Bundle *bundle;

	CHECK_CODE(jwks_read((struct span){ (const uint8_t *)text, sizeof text - 1 }, NULL, JWKS_GO_SPIFFE, "a.test",
			     arena, &bundle, &(struct jwks_passed){ 0 }, &err),
		   CODE_OK);
	check_document(bundle, PUBLISH_OIDC_JWKS, 0, "{\"keys\":[{\"use\":\"sig\"," OTHER "}]}");
}

TEST(aws_has_partitions)
{
	CHECK_STR(aws_domain("us-gov-west-1"), "amazonaws.com");
	CHECK_STR(aws_domain("eusc-de-east-1"), "amazonaws.eu");
	CHECK_STR(aws_domain("us-iso-east-1"), "c2s.ic.gov");
	CHECK_STR(aws_domain("us-isob-east-1"), "sc2s.sgov.gov");
	CHECK_STR(aws_domain("us-isof-south-1"), "csp.hci.ic.gov");
	CHECK_STR(aws_domain("eu-isoe-west-1"), "cloud.adc-e.uk");
}

TEST(answers_in_xml)
{
	OWN_STRUCT(arena) arena = arena_new();

	CHECK_STR(aws_xml_text("<E><Code>x</Code><Message></Message></E>", "Code", arena), "x");
	CHECK_STR(aws_xml_text("<E><Code>x</Code><Message></Message></E>", "Message", arena), "");
	CHECK(aws_xml_text("<E><Code>x</E>", "Code", arena) == NULL);
	CHECK(aws_xml_text("", "Code", arena) == NULL);
}
