/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_PEM_H
#define BUNDLE_PEM_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

#include "types.pb-c.h"

#include <stddef.h>

/* Certificates as PEM, read with the leniency of base/pem_text.h. */

/* Every block must be a certificate; `out` is DER from the arena. INVALID_ARGUMENT with SPIRE's texts: `no PEM blocks`,
 * `expected block type "CERTIFICATE"; got "PUBLIC KEY"`, `unable to parse "CERTIFICATE" PEM block 1: x509: malformed
 * certificate`. *damaged_line: where the first block begins that was passed over, because it is damaged; 0: none. */
enum code pem_read_certs(const char *text, size_t len, struct arena *arena, struct span **out, size_t *n,
			 size_t *damaged_line, struct err *err);

/* The same as a bundle, which takes `td` over as it is. */
enum code pem_read_bundle(const char *text, size_t len, const char *td, struct arena *arena, Pb__Bundle **out,
			  size_t *damaged_line, struct err *err);

/* One block, lines of 64. */
void pem_write(struct buf *out, const char *type, struct span der);

/* Whether `der` is one certificate and nothing else; INVALID_ARGUMENT `x509: malformed certificate`, `x509: trailing
 * data`. */
enum code pem_check_cert(struct span der, struct err *err);

#endif
