/* SPDX-License-Identifier: Apache-2.0 */
/* Tokens, as anybody sends them for another's. The sample is the one that this key has ever signed: no other may pass. */
#include "bundle/jws.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const char document[] =
		"{\"keys\":[{\"kty\":\"EC\",\"kid\":\"rsa\",\"crv\":\"P-256\",\"x\":\"8c5AzQRLPZZcrRbCaf3vIYs_gLOngdG0UPmtx5nQR5w\","
		"\"y\":\"MNEVFcm1ZYNbBEeoPk1pp-YdrWI6-KSBYKK7fh8CWmE\"},{\"kty\":\"RSA\",\"kid\":\"rsa\",\"e\":\"AQAB\",\"n\":\""
		"qzgQ_hH8RAL4PAomO4whaL3CMwfe3ZrwgdVbAqhGWkw6PSaTzc0sjMNTmdnU2lUagCGKJBLJJQVW_XKPX5EyqYDoZx"
		"ArMydg3JREq7fknOOCk6cndldWBxCzEQXQsTMpFzlAhv8PAEldGVwWvNUie7D3tPtRJiwMn237UlvA0sAAPK9fNNQn"
		"S6CvqLwH0CVCZduQXcZ_GEM8NzCE_c-2fMnbGBnbO3peHOMh15ZPNXqnkn_6_SWOnbEaeCtTfg8X3mZbXaaimIU3V3"
		"7n2nwXAwqvLs9QgV8t2xxZ1eLBfJawgzqjAifaSXLGm9wd0uTxDwaIHexfSFgpPJEkvdHhTQ"
		"\"}]}";
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *keys, *claims, *who;
	struct err err = { 0 };

	if (json_parse(document, strlen(document), arena, &keys, NULL) != CODE_OK)
		abort();
	if (jws_verify(arena_strndup(arena, (const char *)data, size), keys, arena, &claims, &err) != CODE_OK) {
		if (err.text[0] == '\0')
			abort();
		return 0;
	}
	who = json_get(claims, "sub");
	if (who == NULL || strcmp(who->text, "system:serviceaccount:spire:spire-agent") != 0)
		abort();
	return 0;
}
