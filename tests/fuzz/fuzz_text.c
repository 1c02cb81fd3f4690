/* SPDX-License-Identifier: Apache-2.0 */
/* The input is a file that a user provides. Its clean text does not depend on the pieces in which it arrives, every
 * refusal names the file, and a PEM block is either read or reported. */
#include "base/json_file.h"
#include "base/text_file.h"
#include "base/text_stream.h"
#include "ca/pem_file.h"

#include "input.h"

enum { MAX = 1 << 16 };

static void check_pem(struct span text)
{
	OWN_PEM_FILE file = { 0 };

	if (pem_file_parse(text, "NAME", &file, NULL) != CODE_OK)
		return;
	assert(strstr(pem_file_explain(&file), "NAME") != NULL);
	assert(file.skipped.n == 0 || (file.skipped.line > 0 && file.skipped.cause[0] != '\0'));
	if (!text_is_der(file.text) && strstr((const char *)file.text.data, "-----BEGIN CERTIFICATE-----\n") != NULL)
		assert(file.n + file.skipped.n > 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct input_stream stream = input_stream((struct span){ data, size }, 7);
	struct span whole, pieces;
	struct err err = { 0 };
	const struct json *doc;
	const char *token;
	enum code rc = text_decode((struct span){ data, size }, "NAME", MAX, arena, &whole, &err);

	assert(text_read_all((struct io_reader){ input_stream_read, &stream }, "NAME", MAX, arena, &pieces, NULL) ==
	       rc);
	if (rc != CODE_OK) {
		assert(strstr(err.text, "NAME") != NULL);
		return 0;
	}
	assert(input_equal(whole, pieces));
	assert(json_file_parse(whole, "NAME", arena, &doc, &err) == CODE_OK || strstr(err.text, "NAME, line") != NULL);
	input_write("text", "NAME", (struct span){ data, size });
	rc = text_file_read_token(arena_printf(arena, "%s/text/NAME", test_dir()), arena, &token, &err);
	assert(rc == CODE_OK || strstr(err.text, "NAME") != NULL);
	check_pem(whole);
	return 0;
}
