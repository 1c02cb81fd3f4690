/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_PEM_H
#define BUNDLE_PEM_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/pem_text.h"

#include "types.pb-c.h"

#include <stddef.h>

/* Certificates in any form that ca/pem_file.h reads. */

struct pem_input {
	struct span bytes;
	const char *name;
	bool spire_texts;           /* adds no cause to an error of a kind that the golden cases record */
	struct pem_skipped skipped; /* result: the caller must report these blocks */
};

/* Every block must be a certificate; `out` is DER from the arena. INVALID_ARGUMENT with SPIRE's texts: `no PEM blocks`,
 * `expected block type "CERTIFICATE"; got "PUBLIC KEY"`, `unable to parse "CERTIFICATE" PEM block 1: x509: malformed
 * certificate`. The file, the line and the cause follow in parentheses. */
enum code pem_read_certs(struct pem_input *in, struct arena *arena, struct span **out, size_t *n, struct err *err);

/* The same as a bundle, which takes `td` over as it is. */
enum code pem_read_bundle(struct pem_input *in, const char *td, struct arena *arena, Pb__Bundle **out, struct err *err);

/* "NAME, line 3: CAUSE" for the skipped blocks, or NULL if there are none. */
const char *pem_skipped_text(const struct pem_input *in, struct arena *arena);

/* Whether `der` is one certificate and nothing else; INVALID_ARGUMENT `x509: malformed certificate`, `x509: trailing
 * data`. */
enum code pem_check_cert(struct span der, struct err *err);

#endif
