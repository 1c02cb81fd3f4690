/* SPDX-License-Identifier: Apache-2.0 */
/* What Consul answers at /v1/connect/ca/roots; a real one: tests/e2e/federation/t_consul.py. */
#include "base/json_writer.h"
#include "bundle/consul.h"

#include "bundle/pem.h"
#include "lib/pki.h"
#include "lib/test.h"

#include <string.h>

#define TD "0eded0fe-5477-ca91-ece0-0e05b6ffe078.consul"
#define DOC(roots) "{\"ActiveRootID\":\"ae:98\",\"TrustDomain\":\"" TD "\",\"Roots\":" roots "}"

/* Appends a root as a string of JSON. */
static void put_root(struct buf *out, const char *subject)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(X509) cert = pki_ca(subject, key, NULL, NULL);
	OWN_BUF der = { 0 };
	OWN_BUF pem = { 0 };

	pki_der(&der, cert);
	pem_write(&pem, "CERTIFICATE", (struct span){ der.data, der.len });
	json_write(out, J_STR(NULL, buf_text(&pem)));
}

static enum code read_text(const char *text, const char *td, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	const struct json *doc;

	CHECK(json_parse(text, strlen(text), arena, &doc, err) == CODE_OK);
	CHECK(consul_is_roots(doc));
	return consul_read(doc, td, arena, out, err);
}

TEST(all_roots_that_consul_lists_are_trusted)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF doc = { 0 };
	struct err err = { 0 };
	Pb__Bundle *bundle;

	buf_puts(&doc, "{\"TrustDomain\":\"" TD "\",\"Roots\":[{\"Active\":false,\"RootCert\":");
	put_root(&doc, "/CN=old");
	buf_puts(&doc, "},{\"Active\":true,\"IntermediateCerts\":null,\"RootCert\":");
	put_root(&doc, "/CN=new");
	buf_puts(&doc, "}]}");
	CHECK_CODE(read_text(buf_text(&doc), TD, arena, &bundle, &err), CODE_OK);
	CHECK_STR(bundle->trust_domain, TD);
	CHECK_NUM(bundle->n_x509_authorities, 2);
	CHECK_NUM(bundle->n_jwt_authorities, 0);
	CHECK_CODE(read_text(buf_text(&doc), "example.org", arena, &bundle, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "Consul trust domain \"" TD "\", not \"example.org\"") != NULL);
}

TEST(what_is_no_list_of_roots_takes_no_trust_away)
{
	static const struct {
		const char *text, *error;
	} cases[] = {
		{ DOC("null"), "its CA is not initialized yet" },
		{ DOC("[]"), "its CA is not initialized yet" },
		{ DOC("7"), "its CA is not initialized yet" },
		{ DOC("[{}]"), "Consul root 0 has no RootCert" },
		{ DOC("[null]"), "Consul root 0 has no RootCert" },
		{ DOC("[{\"RootCert\":\"\"}]"), "cannot parse the Consul roots: no PEM blocks" },
		{ DOC("[{\"RootCert\":\"H4sIAAAAAAAAAwMAAAAAAAAAAAA=\"}]"), "no PEM blocks in the RootCert of root 0" },
		{ DOC("[{\"RootCert\":\"-----BEGIN CERTIFICATE-----\\nAAAA\\n-----END CERTIFICATE-----\\n\"}]"),
		  "cannot parse the Consul roots: unable to parse \"CERTIFICATE\" PEM block 1" },
		{ "{\"TrustDomain\":null,\"Roots\":[]}", "Consul trust domain \"\"" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct err err = { 0 };
		Pb__Bundle *bundle;

		CHECK_CODE(read_text(cases[i].text, TD, arena, &bundle, &err), CODE_INVALID_ARGUMENT);
		CHECK(strstr(err.text, cases[i].error) != NULL);
	}
}

TEST(a_document_of_spiffe_is_never_taken_for_it)
{
	static const char *const others[] = { "{\"keys\":[]}", "{\"keys\":[],\"TrustDomain\":\"a\",\"Roots\":[]}",
					      "{\"Roots\":[]}", "[]", "null" };

	for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct err err = { 0 };
		const struct json *doc;

		CHECK_CODE(json_parse(others[i], strlen(others[i]), arena, &doc, &err), CODE_OK);
		CHECK(!consul_is_roots(doc));
	}
}
