/* SPDX-License-Identifier: Apache-2.0 */
/* The input is read as an age file, as an identity file and as a recipient. A refusal has a reason,
 * and the sizes of the reads do not change the result. */
#include "input.h"
#include "lib/age_file.h"

static bool decrypts(struct span file, size_t longest, const struct age_identities *key, struct buf *plain)
{
	struct input_stream stream = input_stream(file, longest);
	struct err err = { 0 };
	enum code rc = age_file_decrypt((struct io_reader){ input_stream_read, &stream }, key, plain, &err);

	assert(rc == CODE_OK || (rc != CODE_INTERNAL && err.text[0] != '\0'));
	return rc == CODE_OK;
}

static void parse_keys(struct span input)
{
	OWN_AGE_IDENTITIES parsed = { 0 };
	struct age_recipient recipient;
	char again[AGE_KEY_TEXT];
	struct err err = { 0 };
	OWN_BUF text = { 0 };

	if (age_identities_parse(input, "f", &parsed, &err) == CODE_OK)
		assert(parsed.n > 0 && parsed.n <= AGE_IDENTITIES_MAX);
	else
		assert(err.text[0] != '\0');
	buf_append(&text, input.data, input.len);
	if (age_recipient_parse(buf_text(&text), &recipient, &err) == CODE_OK)
		assert(strcasecmp(age_recipient_text(&recipient, again), buf_text(&text)) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct age_identities key;
	struct span input = { data, size };
	OWN_BUF whole = { 0 };
	OWN_BUF in_pieces = { 0 };
	bool valid;

	if (key.n == 0)
		key = age_file_identity(1);
	valid = decrypts(input, 0, &key, &whole);
	if (decrypts(input, 9, &key, &in_pieces) != valid ||
	    (valid && !input_equal(buf_span(&whole), buf_span(&in_pieces))))
		abort();
	parse_keys(input);
	return 0;
}
