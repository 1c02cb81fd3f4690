/* SPDX-License-Identifier: Apache-2.0 */
/* What the serial number of an SVID says. */
#include "ca/serial.h"

#include "base/clock.h"
#include "ca/key.h"
#include "ca/keyring.h"
#include "ca/x509.h"
#include "lib/pki.h"
#include "lib/test.h"

static const struct span one = { (const uint8_t *)"one key", 7 }, other = { (const uint8_t *)"another", 7 };

static const char *decimal(const uint8_t serial[SERIAL_LEN])
{
	static char text[64];
	unsigned __int128 number = 0;
	int at = sizeof text - 1;

	for (int i = 0; i < SERIAL_LEN; i++)
		number = number << 8 | serial[i];
	for (text[at] = '\0'; number > 0; number /= 10)
		text[--at] = (char)('0' + (int)(number % 10));
	return text + at;
}

TEST(a_serial_number_is_of_one_key_and_one_time)
{
	uint8_t serial[SERIAL_LEN], again[SERIAL_LEN];
	const char *text;

	serial_make("04a3ff", 0, 1000, one, serial);
	text = decimal(serial);
	CHECK(serial_is_for(text, 1000, one));
	CHECK(!serial_is_for(text, 1001, one));
	CHECK(!serial_is_for(text, 1000, other));
	CHECK(serial_is_by(text, "04a3000000"));
	CHECK(!serial_is_by(text, "14a3ff"));
	for (int i = 0; i < 65535; i++) { /* the same key in the same second: another certificate */
		serial_make("04a3ff", 0, 1000, one, again);
		CHECK(memcmp(serial, again, SERIAL_LEN) != 0);
	}
}

TEST(numbers_of_others_say_nothing)
{
	static const char *const bad[] = { "",
					   "0",
					   "1",
					   "x",
					   "12a",
					   "-1",
					   "340282366920938463463374607431768211456",
					   "340282366920938463463374607431768211455",
					   "730750818665451459101842416358141509827966271487" };

	for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
		CHECK(!serial_is_for(bad[i], 1000, one));
		CHECK(!serial_is_by(bad[i], "04a3"));
	}
	CHECK(serial_is_by("340282366920938463463374607431768211455", "ffff")); /* 2^128 - 1 */
}

TEST(svids_have_them)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF spki = { 0 };
	struct x509_request request = { .spiffe_id = "spiffe://example.org/a", .ttl_s = 60, .now_s = clock_wall_s() };
	struct x509_authority *authority;
	struct x509_svid ca, svid;
	struct err err = { 0 };

	CHECK_CODE(key_generate(KEY_EC_P256, &key, &err), CODE_OK);
	CHECK_CODE(key_public_der(key, &spki, &err), CODE_OK);
	CHECK_CODE(x509_self_sign(pki_signer(key), &(struct x509_ca_subject){ 0 }, "example.org", 600, clock_wall_s(), arena, &ca,
				  &err),
		   CODE_OK);
	CHECK_CODE(x509_authority_new(pki_signer(key), ca.cert, NULL, 0, &authority, &err), CODE_OK);
	request.spki = (struct span){ spki.data, spki.len };
	CHECK_CODE(x509_issue(authority, &request, arena, &svid, &err), CODE_OK);
	CHECK(serial_is_for(svid.serial, svid.not_before_s, request.spki));
	CHECK(serial_is_by(svid.serial, authority->id));
	x509_authority_free(authority);
}
