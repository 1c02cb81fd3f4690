/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_AGE_KEY_H
#define CA_AGE_KEY_H

#include "base/buf.h"
#include "base/err.h"

#include <stdbool.h>

/* The X25519 keys of the age format (https://age-encryption.org/v1), as `age-keygen` writes them. A recipient is a
 * public key, "age1...". An identity is a private key, "AGE-SECRET-KEY-1...". */

enum { AGE_KEY_LEN = 32, AGE_KEY_TEXT = 75, AGE_IDENTITIES_MAX = 64 };

struct age_recipient {
	uint8_t key[AGE_KEY_LEN];
};

struct age_recipients {
	const struct age_recipient *items;
	size_t n;
};

struct age_identity {
	uint8_t key[AGE_KEY_LEN];
	struct age_recipient recipient;
};

/* The identities of one file. The zero value is empty. */
struct age_identities {
	struct age_identity *items;
	size_t n;
	bool skipped_any, skipped_first; /* the file has an unsupported key; its first key is one */
};
#define AGE_UNSUPPORTED "SSH, PEM, plugin and post-quantum keys are not supported"
void age_identities_done(struct age_identities *identities); /* wipes them */
#define OWN_AGE_IDENTITIES __attribute__((cleanup(age_identities_done))) struct age_identities

/* INVALID_ARGUMENT. The error never quotes a private key that was given by mistake. */
enum code age_recipient_parse(const char *text, struct age_recipient *out, struct err *err);
const char *age_recipient_text(const struct age_recipient *recipient, char out[AGE_KEY_TEXT]);

/* Sets `out` to one new identity. */
enum code age_identities_generate(struct age_identities *out, struct err *err);
/* Appends an identity file: the recipient as a comment, and then the identity. The caller must wipe `out`. */
void age_identity_format(const struct age_identity *identity, struct buf *out);

/* An identity file has one identity on each line, and may have blank lines and # comments. It must have at least one
 * identity. Unsupported keys are skipped, but a damaged identity is an error. Errors name the file and the line.
 * age_identities_load reads as base/text_file.h describes. */
enum code age_identities_parse(struct span text, const char *name, struct age_identities *out, struct err *err);
enum code age_identities_load(const char *path, struct age_identities *out, struct err *err);

/* The X25519 function. False if `peer` is a point of low order, which would make the secret public. */
bool age_agree(const struct age_identity *own, const struct age_recipient *peer, uint8_t secret[AGE_KEY_LEN]);

#endif
