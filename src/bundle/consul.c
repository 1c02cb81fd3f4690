/* SPDX-License-Identifier: Apache-2.0 */
#include "bundle/consul.h"

#include "base/buf.h"
#include "base/gotext.h"
#include "bundle/pem.h"

#include <string.h>

bool consul_is_roots(const struct json *doc)
{
	return json_get(doc, "keys") == NULL && json_get(doc, "TrustDomain") != NULL && json_get(doc, "Roots") != NULL;
}

static enum code check_trust_domain(const struct json *doc, const char *td, struct err *err)
{
	const struct json *name = json_get(doc, "TrustDomain");
	OWN_BUF quoted = { 0 };

	if (name->kind == JSON_STRING && strcmp(name->text, td) == 0)
		return CODE_OK;
	go_quote(&quoted, name->kind == JSON_STRING ? name->text : "");
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "the endpoint serves the roots of Consul trust domain %s, not \"%s\"; use Consul's trust domain "
		       "in the federation relationship",
		       buf_text(&quoted), td);
}

/* A root may come with the certificates above it. */
static enum code put_root(struct buf *pem, const struct json *root, size_t index, struct err *err)
{
	const struct json *cert = json_get(root, "RootCert");

	if (cert == NULL || cert->kind != JSON_STRING)
		return err_set(err, CODE_INVALID_ARGUMENT, "Consul root %zu has no RootCert", index);
	if (strstr(cert->text, "-----BEGIN") == NULL) /* base64 could hold gzip data far above the response's limit */
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "cannot parse the Consul roots: no PEM blocks in the RootCert of root %zu", index);
	buf_puts(pem, cert->text);
	buf_put(pem, '\n');
	return CODE_OK;
}

enum code consul_read(const struct json *doc, const char *td, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	const struct json *roots = json_get(doc, "Roots");
	struct pem_input in = { .name = "RootCert" };
	size_t index = 0;
	OWN_BUF pem = { 0 };

	TRY(check_trust_domain(doc, td, err));
	if (roots->kind != JSON_ARRAY || roots->n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "Consul returned no roots: its CA is not initialized yet");
	for (const struct json *root = roots->first; root != NULL; root = root->next)
		TRY(put_root(&pem, root, index++, err));
	in.bytes = buf_span(&pem);
	if (pem_read_bundle(&in, td, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot parse the Consul roots");
	if (in.skipped.n > 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "cannot parse the Consul roots: malformed PEM block (%s)",
			       pem_skipped_text(&in, arena));
	return CODE_OK;
}
