/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_AGE_H
#define CA_AGE_H

#include "base/io.h"
#include "base/own.h"
#include "ca/age_key.h"

/* Encrypted streams in the age v1 format (https://age-encryption.org/v1), for X25519 keys. They need constant memory,
 * and wipe it. All cryptographic primitives are OpenSSL's.
 *
 * age protects a file against reading and changing, but does not prove who wrote it: anyone who knows a recipient can
 * write a file for that recipient. */

/* Whether data that begins with `head` is in the age format, binary or armored. The reader refuses armor. */
bool age_applies(struct span head);

struct age_writer;

/* Writes the header to `out`. There must be at least one recipient. */
enum code age_writer_new(struct age_recipients recipients, struct io_writer out, struct age_writer **writer,
			 struct err *err);
enum code age_write(void *writer, struct span bytes, struct err *err); /* the `write` of a struct io_writer */
enum code age_writer_end(struct age_writer *writer, struct err *err);  /* writes the last chunk */
void age_writer_free(struct age_writer *writer);
OWNABLE_STRUCT(age_writer, age_writer_free)

struct age_input {
	struct io_reader source;
	const char *name; /* for errors; must outlive the reader */
	const struct age_identities *identities;
	/* If the length of the plain text is usually a multiple of this number, errors can tell a truncated file from a
	 * damaged one. 0: nothing is known. */
	size_t block;
};

struct age_reader;

/* Reads and verifies the header. PERMISSION_DENIED: no identity matches. DATA_LOSS: the file is damaged or truncated.
 * INVALID_ARGUMENT: the file has another format, or needs a passphrase. */
enum code age_reader_new(const struct age_input *input, struct age_reader **reader, struct err *err);
/* The `read` of a struct io_reader. It returns only authenticated bytes, but the file is known to be complete only
 * after the end of the stream. DATA_LOSS. */
enum code age_read(void *reader, void *out, size_t room, size_t *got, struct err *err);
/* The position in input->identities of the first identity that matches. */
size_t age_reader_identity(const struct age_reader *reader);
void age_reader_free(struct age_reader *reader);
OWNABLE_STRUCT(age_reader, age_reader_free)

#endif
