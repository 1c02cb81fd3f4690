/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_PEM_TEXT_H
#define BASE_PEM_TEXT_H

#include "base/arena.h"
#include "base/buf.h"

#include <stdbool.h>
#include <stddef.h>

/* The blocks of a PEM text (RFC 7468), in linear time. Files go through ca/pem_file.h, which knows more formats.
 *
 * A block may be indented, quoted as in a mail, joined to another block, or on one line with spaces or a literal \n for
 * its line endings. Text between blocks is ignored. A block that is damaged, commented out with #, or has other text
 * before its BEGIN marker is skipped and counted. So is encoded or binary data between blocks. */

enum { PEM_CAUSE_MAX = 192 };

struct pem_skipped {
	size_t n;
	bool damaged; /* false: all were disabled on purpose */
	size_t line;  /* where the first damaged block starts, or else the first block */
	char cause[PEM_CAUSE_MAX];
};

struct pem_text {
	const char *at, *end;
	size_t line; /* of `at`, from 1 */
	char prefix; /* the first character of the line that is neither indentation nor in a block, or 0 */
	struct pem_skipped skipped;
};

struct pem_block {
	const char *type; /* "CERTIFICATE"; in the arena, like `der` */
	struct span der;
	size_t line;
	bool encrypted; /* as its headers say (RFC 1421) */
	bool irregular; /* a strict parser would not have found it */
};

struct pem_text pem_text(struct span text);
bool pem_next(struct pem_text *text, struct arena *arena, struct pem_block *out); /* false: at the end */

/* Counts a skipped block. */
void pem_skip(struct pem_skipped *skipped, size_t line, bool damaged, const char *fmt, ...)
	__attribute__((format(printf, 4, 5)));

/* Decodes base64 with the same leniency as the body of a block. */
bool pem_decode_base64(struct span text, struct arena *arena, struct span *out);

/* Appends one block, with lines of 64 characters. */
void pem_write(struct buf *out, const char *type, struct span der);

#endif
