/* SPDX-License-Identifier: Apache-2.0 */
/* Bundles, as people and other trust domains hand them over: a refusal has a reason, and what is taken can be written
 * and comes back the same. */
#include "bundle/jwks.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum code read_as(enum jwks_rules rules, const uint8_t *data, size_t size, struct arena *arena, Pb__Bundle **out,
			 struct err *err)
{
	struct jwks_passed passed;

	return jwks_read((struct span){ data, size }, "f", rules, "example.org", arena, out, &passed, err);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const enum jwks_rules rules[] = { JWKS_GO_SPIFFE, JWKS_SPIRE, JWKS_FETCHED };

	for (size_t i = 0; i < sizeof rules / sizeof rules[0]; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		OWN_BUF once = { 0 };
		OWN_BUF twice = { 0 };
		struct err err = { 0 };
		Pb__Bundle *bundle;

		if (read_as(rules[i], data, size, arena, &bundle, &err) != CODE_OK) {
			if (err.text[0] == '\0')
				abort();
			continue;
		}
		if (bundle->n_x509_authorities + bundle->n_jwt_authorities == 0)
			continue; /* the commands refuse a document without a key */
		if (jwks_write(bundle, rules[i], &once, &err) != CODE_OK)
			continue; /* a key that no JWK can carry */
		if (read_as(rules[i], once.data, once.len, arena, &bundle, &err) != CODE_OK ||
		    jwks_write(bundle, rules[i], &twice, &err) != CODE_OK || once.len != twice.len ||
		    memcmp(once.data, twice.data, once.len) != 0)
			abort();
	}
	return 0;
}
