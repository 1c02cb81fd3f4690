/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_X509POP_EXTENSIONS_H
#define CA_X509POP_EXTENSIONS_H

#include "base/arena.h"
#include "base/err.h"

#include <openssl/x509.h>

#include <stdbool.h>

/* The selectors that x509pop makes from a certificate's extensions (`extension_oids`). */

/* INVALID_ARGUMENT unless `oid` is in canonical dotted form. Another spelling would match no extension. */
enum code x509pop_check_oid(const char *oid, struct err *err);

struct x509pop_extensions {
	const char **selectors; /* "ext:oid:OID:VALUE" */
	size_t n;
	bool handles_critical; /* each critical extension has a selector, or is known to OpenSSL */
};

/* An extension gets a selector if `oids` lists it, it occurs once, and its value is a short, non-empty string.
 * `oids` must not list an OID twice. */
struct x509pop_extensions x509pop_read_extensions(const X509 *cert, const char *const *oids, size_t n_oids,
						  struct arena *arena);

#endif
