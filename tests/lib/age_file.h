/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_AGE_FILE_H
#define TESTS_LIB_AGE_FILE_H

/* Encrypts and decrypts bytes in memory, for the tests of the age format and of backup files. */

#include "base/io_source.h"
#include "ca/age.h"

#include <stdlib.h>
#include <string.h>

/* The identity whose 32 bytes all have this value. The fuzz samples are encrypted for the value 1. */
static inline struct age_identities age_file_identity(uint8_t value)
{
	struct age_identities parsed = { 0 };
	struct age_identity identity = { 0 };
	OWN_BUF text = { 0 };

	memset(identity.key, value, sizeof identity.key);
	age_identity_format(&identity, &text);
	if (age_identities_parse(buf_span(&text), "key", &parsed, NULL) != CODE_OK)
		abort();
	return parsed;
}

static inline void age_file_encrypt(struct age_recipients recipients, struct span plain, struct buf *out)
{
	OWN_STRUCT(age_writer) writer = NULL;

	if (age_writer_new(recipients, io_to_buf(out), &writer, NULL) != CODE_OK ||
	    age_write(writer, plain, NULL) != CODE_OK || age_writer_end(writer, NULL) != CODE_OK)
		abort();
}

static inline struct age_recipients age_file_recipient(const struct age_identities *identities)
{
	return (struct age_recipients){ &identities->items[0].recipient, 1 };
}

/* Errors call the file "f". */
static inline enum code age_file_decrypt(struct io_reader in, const struct age_identities *identities, struct buf *out,
					 struct err *err)
{
	OWN_STRUCT(age_reader) reader = NULL;

	TRY(age_reader_new(&(struct age_input){ in, "f", identities }, &reader, err));
	return io_copy((struct io_reader){ age_read, reader }, io_to_buf(out), err);
}

#endif
