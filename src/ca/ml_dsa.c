/* SPDX-License-Identifier: Apache-2.0 */
/* A parameter set has one valid SubjectPublicKeyInfo header, and any bytes of the right length are a key. */
#include "ca/ml_dsa.h"

#include "ca/der.h"
#include "ca/x509.h"

#include <string.h>

enum { HEADER_LEN = 22, OID_AT = 8, OID_LEN = 9 };

#define LENGTH(n) 0x82, (n) >> 8, (n) & 0xff
#define SET(name, last_arc, len)                                                                                       \
	{ name,                                                                                                        \
	  len,                                                                                                         \
	  { DER_SEQUENCE, LENGTH((len) + HEADER_LEN - 4), DER_SEQUENCE, OID_LEN + 2, DER_OID, OID_LEN, 0x60, 0x86,     \
	    0x48, 0x01, 0x65, 0x03, 0x04, 0x03, last_arc, DER_BIT_STRING, LENGTH((len) + 1), 0 } }

static const struct parameter_set {
	char name[10];
	size_t len;
	uint8_t header[HEADER_LEN];
} sets[] = { SET("ML-DSA-44", 17, 1312), SET("ML-DSA-65", 18, 1952), SET("ML-DSA-87", 19, 2592) };

bool ml_dsa_of_key(struct span spki, struct ml_dsa_key *out)
{
	for (size_t i = 0; i < sizeof sets / sizeof *sets; i++) {
		if (spki.len != HEADER_LEN + sets[i].len || memcmp(spki.data, sets[i].header, HEADER_LEN) != 0)
			continue;
		if (out != NULL)
			*out = (struct ml_dsa_key){ sets[i].name, { spki.data + HEADER_LEN, sets[i].len } };
		return true;
	}
	return false;
}

bool ml_dsa_of_cert(struct span cert, struct ml_dsa_key *out)
{
	struct span spki;

	return x509_find_key(cert, &spki, NULL) == CODE_OK && ml_dsa_of_key(spki, out);
}

bool ml_dsa_is_oid(struct span oid)
{
	for (size_t i = 0; i < sizeof sets / sizeof *sets; i++)
		if (span_is(oid, sets[i].header + OID_AT, OID_LEN))
			return true;
	return false;
}
