/* SPDX-License-Identifier: Apache-2.0 */
#include "bundle/pem.h"

#include "base/gotext.h"
#include "base/own.h"
#include "base/pem_text.h"

#include <openssl/err.h>
#include <openssl/x509.h>
#include <stdbool.h>
#include <string.h>

OWNABLE(X509, X509_free)

enum code pem_check_cert(struct span der, struct err *err)
{
	const uint8_t *at = der.data;
	OWN(X509) cert = d2i_X509(NULL, &at, (long)der.len);

	ERR_clear_error();
	if (cert == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "x509: malformed certificate");
	if (at != der.data + der.len)
		return err_set(err, CODE_INVALID_ARGUMENT, "x509: trailing data");
	return CODE_OK;
}

static enum code check_block(const struct pem_block *block, size_t number, struct err *err)
{
	static const char want[] = "CERTIFICATE";
	OWN_BUF quoted = { 0 };

	if (strcmp(block->type, want) != 0) {
		go_quote(&quoted, block->type);
		return err_set(err, CODE_INVALID_ARGUMENT, "expected block type \"%s\"; got %s", want,
			       buf_text(&quoted));
	}
	if (pem_check_cert(block->der, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse \"%s\" PEM block %zu", want, number);
	return CODE_OK;
}

enum code pem_read_certs(const char *text, size_t len, struct arena *arena, struct span **out, size_t *n,
			 size_t *damaged_line, struct err *err)
{
	struct err own = { 0 };
	struct pem_text rest = pem_text((struct span){ (const uint8_t *)text, len });
	struct span *certs = NULL;
	size_t count = 0;
	struct pem_block block;

	if (err == NULL)
		err = &own;
	while (pem_next(&rest, arena, &block)) {
		TRY(check_block(&block, count + 1, err));
		certs = arena_grow(arena, certs, count, sizeof *certs);
		certs[count++] = block.der;
	}
	if (count == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "no PEM blocks");
	*out = certs;
	*n = count;
	*damaged_line = rest.damaged_line;
	return CODE_OK;
}

enum code pem_read_bundle(const char *text, size_t len, const char *td, struct arena *arena, Pb__Bundle **out,
			  size_t *damaged_line, struct err *err)
{
	Pb__Bundle *bundle = arena_alloc(arena, sizeof *bundle);
	struct span *certs;
	size_t n;

	TRY(pem_read_certs(text, len, arena, &certs, &n, damaged_line, err));
	pb__bundle__init(bundle);
	bundle->trust_domain = td;
	bundle->x509_authorities = arena_alloc(arena, n * sizeof *bundle->x509_authorities);
	for (size_t i = 0; i < n; i++) {
		Pb__X509Certificate *cert = arena_alloc(arena, sizeof *cert);

		pb__x509_certificate__init(cert);
		cert->asn1.data = (uint8_t *)certs[i].data;
		cert->asn1.len = certs[i].len;
		bundle->x509_authorities[bundle->n_x509_authorities++] = cert;
	}
	*out = bundle;
	return CODE_OK;
}

void pem_write(struct buf *out, const char *type, struct span der)
{
	enum { LINE = 48 }; /* bytes: 64 characters */

	buf_printf(out, "-----BEGIN %s-----\n", type);
	for (size_t at = 0; at < der.len; at += LINE) {
		buf_base64(out, der.data + at, der.len - at < LINE ? der.len - at : LINE, 0);
		buf_put(out, '\n');
	}
	buf_printf(out, "-----END %s-----\n", type);
}
