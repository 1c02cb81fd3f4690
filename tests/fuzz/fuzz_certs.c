/* SPDX-License-Identifier: Apache-2.0 */
/* Certificates that strangers show, as PEM or as DER: a refusal has a reason, and what is read of one lies within it. */
#include "bundle/pem.h"
#include "ca/chain.h"
#include "ca/leaf.h"
#include "ca/x509.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_refusal(enum code rc, const struct err *err)
{
	if (rc != CODE_OK && err->text[0] == '\0')
		abort();
}

static void check_within(struct span part, struct span whole)
{
	if (part.len > 0 && (part.data < whole.data || part.data + part.len > whole.data + whole.len))
		abort();
}

/* Who shows it may be anybody, also to the CA that it names itself. */
static void judge(X509 *cert, struct arena *arena)
{
	X509 *roots[] = { cert };
	const struct certs none = { 0 }, itself = { roots, 1 };
	OWN_CERTS issuers = { 0 };
	struct err err = { 0 };
	struct spiffe_id id;

	check_refusal(leaf_id(cert, arena, &id, &err), &err);
	check_refusal(leaf_check(cert, &err), &err);
	check_refusal(chain_verify(cert, &none, &itself, 1800000000, &issuers, &err), &err);
}

static void read_cert(struct span der, struct arena *arena)
{
	struct err err = { 0 };
	struct x509_facts facts;
	struct span subject;
	X509 *cert = NULL;
	bool good = pem_check_cert(der, &err) == CODE_OK;

	check_refusal(good ? CODE_OK : CODE_INVALID_ARGUMENT, &err);
	if (x509_find_subject(der, &subject, &err) == CODE_OK)
		check_within(subject, der);
	check_refusal(x509_read(der, arena, &facts, &err), &err);
	if (cert_parse(der, &cert, &err) == CODE_OK) {
		if (!good)
			abort();
		judge(cert, arena);
	}
	X509_free(cert);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	size_t n = 0;
	struct span *ders;
	enum code rc;

	read_cert((struct span){ data, size }, arena);
	if (x509_split((struct span){ data, size }, arena, &ders, &n, &err) == CODE_OK)
		for (size_t i = 0; i < n; i++)
			check_within(ders[i], (struct span){ data, size });
	rc = pem_read_certs(&(struct pem_input){ { data, size }, "f" }, arena, &ders, &n, &err);
	check_refusal(rc, &err);
	for (size_t i = 0; rc == CODE_OK && i < n; i++)
		read_cert(ders[i], arena);
	return 0;
}
