/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_PEM_FILE_H
#define CA_PEM_FILE_H

#include "base/err.h"
#include "base/pem_text.h"

/* The reader for every file of certificates or keys. It reads PEM as base/text_stream.h and base/pem_text.h describe,
 * DER, and either of them in base64. The result is a list of PEM blocks, whose content the caller parses.
 *
 * The certificates of a PKCS #7 container, and blocks labeled X509 CERTIFICATE or TRUSTED CERTIFICATE, become
 * CERTIFICATE blocks. A TRUSTED CERTIFICATE whose settings exclude TLS is skipped. */
struct pem_file {
	struct arena *arena;
	const char *name;
	struct pem_block *blocks;
	size_t n;
	struct pem_skipped skipped;
	struct span text; /* the file, after any decoding of base64 */
};

/* Wipes and frees the content. */
void pem_file_done(struct pem_file *file);
#define OWN_PEM_FILE __attribute__((cleanup(pem_file_done))) struct pem_file

/* Fails only as text_decode does; a file without blocks is not an error. `name` must outlive `out`. */
enum code pem_file_parse(struct span bytes, const char *name, struct pem_file *out, struct err *err);

bool pem_is_cert(const struct pem_block *block);
bool pem_is_private_key(const struct pem_block *block); /* also an encrypted one, and OpenSSH's */

/* "NAME, line 3: ...": what a block is, and how to convert it. The text belongs to `file`. */
const char *pem_file_describe(const struct pem_file *file, const struct pem_block *block);

/* The same for a file that lacks what the caller needs: its damage, its first block, or its format. */
const char *pem_file_explain(const struct pem_file *file);

/* Logs a warning if blocks were skipped. `n_used` is the number of certificates that remain. */
void pem_file_warn(const struct pem_file *file, size_t n_used);

#endif
