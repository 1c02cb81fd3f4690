/* SPDX-License-Identifier: Apache-2.0 */
#include "bundle/pem.h"

#include "base/gotext.h"
#include "base/own.h"
#include "ca/cert_decode.h"
#include "ca/pem_file.h"

#include <openssl/err.h>
#include <openssl/x509.h>
#include <stdbool.h>

OWNABLE(X509, X509_free)

enum code pem_check_cert(struct span der, struct err *err)
{
	OWN(X509) cert = cert_decode_keyless(&der);

	ERR_clear_error();
	if (cert == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "x509: malformed certificate");
	if (der.len > 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "x509: trailing data");
	return CODE_OK;
}

static enum code add_cause(const char *cause, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "%s (%s)", err->text, cause);
}

static enum code check_type(const struct pem_input *in, const struct pem_file *file, const struct pem_block *block,
			    struct err *err)
{
	if (pem_is_cert(block))
		return CODE_OK;
	err_set(err, CODE_INVALID_ARGUMENT, "expected block type \"CERTIFICATE\"; got %s",
		go_quoted(file->arena, block->type));
	return in->spire_texts ? CODE_INVALID_ARGUMENT : add_cause(pem_file_describe(file, block), err);
}

enum code pem_read_certs(struct pem_input *in, struct arena *arena, struct span **out, size_t *n, struct err *err)
{
	OWN_PEM_FILE file = { 0 };
	struct span *certs;
	size_t count = 0;

	TRY(pem_file_parse(in->bytes, in->name, &file, err));
	certs = arena_alloc(arena, file.n * sizeof *certs);
	for (size_t i = 0; i < file.n; i++) {
		const struct pem_block *block = &file.blocks[i];
		struct err why = { 0 };

		TRY(check_type(in, &file, block, err));
		if (pem_check_cert(block->der, &why) == CODE_OK)
			certs[count++] =
				(struct span){ arena_memdup(arena, block->der.data, block->der.len), block->der.len };
		else if (block->irregular) /* SPIRE does not see this block, and continues */
			pem_skip(&file.skipped, block->line, true, "%s", why.text);
		else
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "unable to parse \"CERTIFICATE\" PEM block %zu: %s (%s, line %zu)", i + 1,
				       why.text, in->name, block->line);
	}
	if (count == 0) {
		err_set(err, CODE_INVALID_ARGUMENT, "no PEM blocks");
		return in->spire_texts ? CODE_INVALID_ARGUMENT : add_cause(pem_file_explain(&file), err);
	}
	*out = certs;
	*n = count;
	in->skipped = file.skipped;
	return CODE_OK;
}

const char *pem_skipped_text(const struct pem_input *in, struct arena *arena)
{
	const struct pem_skipped *skipped = &in->skipped;

	if (skipped->n == 0)
		return NULL;
	return arena_printf(arena, "%s, line %zu: %s%s", in->name, skipped->line, skipped->cause,
			    skipped->n > 1 ? arena_printf(arena, " (%zu blocks are unusable)", skipped->n) : "");
}

enum code pem_read_bundle(struct pem_input *in, const char *td, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	Pb__Bundle *bundle = arena_alloc(arena, sizeof *bundle);
	struct span *certs;
	size_t n;

	TRY(pem_read_certs(in, arena, &certs, &n, err));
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
