/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the key and the certificate signing request for a command that mints an X509-SVID. */
#include "cmd/admin/csr.h"

#include "base/gotext.h"
#include "ca/x509.h"

enum code csr_make(enum key_type type, const char *uri, const struct strings *dns_names, struct buf *csr,
		   struct buf *key, struct err *err)
{
	const struct x509_attributes attributes = { .dns_names = dns_names->items, .n_dns_names = dns_names->n };
	OWN_STRUCT(arena) arena = arena_new();
	OWN(EVP_PKEY) pair = NULL;

	for (size_t i = 0; i < dns_names->n; i++)
		for (const char *c = dns_names->items[i]; *c != '\0'; c++)
			if ((unsigned char)*c >= 0x80)
				return err_set(err, CODE_INVALID_ARGUMENT, "x509: %s cannot be encoded as an IA5String",
					       go_quoted(arena, dns_names->items[i]));
	TRY(key_generate(type, &pair, err));
	TRY(key_private_der(pair, key, err));
	return x509_write_csr(pair, uri, &attributes, csr, err);
}
