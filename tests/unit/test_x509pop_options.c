/* SPDX-License-Identifier: Apache-2.0 */
/* x509pop: mode "spiffe", templates of agent paths, options that contradict each other. */
#include "lib/x509pop_agent.h"

/* ---- mode "spiffe" ---- */

static enum code spiffe_attest(struct world *w, struct x509pop_result *result, struct err *err)
{
	OWN_BUF payload = { 0 }, ca = { 0 };
	struct x509pop_input input = { .now_s = time(NULL), .n_bundle = 1 };
	struct span bundle, challenge;
	struct x509pop_attempt *attempt;
	enum code rc;

	put_payload(&payload, &w->leaf, 1);
	pki_der(&ca, w->ca);
	bundle = (struct span){ ca.data, ca.len };
	input.payload = (struct span){ payload.data, payload.len };
	input.bundle = &bundle;
	rc = x509pop_begin(w->pop, &input, w->arena, &attempt, &challenge, err);
	return rc != CODE_OK ? rc : answer(w, attempt, challenge, result, err);
}

TEST(spiffe_mode_trims_the_path)
{
	static const struct {
		const char *san, *prefix, *id, *text;
	} cases[] = {
		{ "URI:spiffe://example.org/spire-exchange/host/1", NULL,
		  "spiffe://example.org/spire/agent/x509pop/host/1", NULL },
		{ "URI:spiffe://example.org/other/host", NULL, NULL, "x509 cert doesnt match SVID prefix" },
		{ "URI:https://example.org/spire-exchange/x", NULL, NULL, "valid SVID x509 cert not found" },
		{ "URI:spiffe://example.org/a/b/host", "/a/b", "spiffe://example.org/spire/agent/x509pop/host", NULL },
		{ "URI:spiffe://example.org/a/b/host", "/a/b/", "spiffe://example.org/spire/agent/x509pop/host", NULL },
		{ "URI:spiffe://example.org/a/b/host", "", "spiffe://example.org/spire/agent/x509pop/a/b/host", NULL },
	};

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		struct world w = world_new("P-256", cases[i].san);
		struct x509pop_result result;
		struct err err = { 0 };

		world_open(&w, (struct x509pop_options){ .mode = "spiffe", .spiffe_prefix = cases[i].prefix });
		CHECK(x509pop_wants_bundle(w.pop));
		CHECK_CODE(spiffe_attest(&w, &result, &err), cases[i].id != NULL ? CODE_OK : CODE_PERMISSION_DENIED);
		CHECK_STR(cases[i].id != NULL ? result.agent_id : err.text,
			  cases[i].id != NULL ? cases[i].id : cases[i].text);
		world_done(&w);
	}
}

TEST(spiffe_mode_without_a_bundle_trusts_nobody)
{
	struct world w = world_new("P-256", "URI:spiffe://example.org/spire-exchange/host");

	world_open(&w, (struct x509pop_options){ .mode = "spiffe" });
	check_refused(&w, &w.leaf, 1, "certificate verification failed: x509: certificate signed by unknown authority");
	world_done(&w);
}

TEST(sha384_challenge)
{
	static const char *const kinds[] = { "P-256", "P-384", "RSA-2048" };

	for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
		struct world w = world_new(kinds[i], NULL);
		struct x509pop_attempt *attempt;
		struct x509pop_result result;
		struct err err = { 0 };
		struct span challenge;
		char *hash;

		world_open(&w, (struct x509pop_options){ .hash_algorithm = "sha384" });
		CHECK_CODE(begin(&w, &w.leaf, 1, &attempt, &challenge, &err), CODE_OK);
		CHECK_CODE(answer(&w, attempt, challenge, &result, &err), CODE_OK);
		hash = strstr((char *)challenge.data, "\"hash\":\"sha384\"");
		assert_non_null(hash);
		hash[1] = 'x'; /* an agent that does not know the field answers with SHA-256 */
		CHECK_CODE(answer(&w, attempt, challenge, &result, &err), CODE_PERMISSION_DENIED);
		world_done(&w);
	}
}

/* ---- templates ---- */

TEST(agent_path_templates)
{
	static const struct {
		const char *template, *path;
	} cases[] = {
		{ "/{{ .PluginName }}/{{ .SerialNumberHex }}", "/x509pop/00" },
		{ "/cn/{{ .Subject.CommonName | nospace | upper }}", "/cn/SOMECOMMONNAME" },
		{ "/{{.TrustDomain}}/{{ index .Subject.Organization 0 }}", "/example.org/o" },
		{ "/{{- .SerialNumber -}}  /x", "/0/x" },
		{ "/{{ .Issuer.CommonName | replace \" \" \"-\" | lower }}", "/agent-ca" },
		{ "/{{ .URISanSelectors.cluster }}", "/one/two" },
		{ "/{{ trimPrefix \"some \" .Subject.CommonName | trimSuffix ` name` }}", "/common" },
		{ "/{{ trunc 4 .Subject.CommonName }}{{ trunc -4 .Subject.CommonName }}", "/somename" },
		{ "/{{ .Subject.SerialNumber | default \"none\" }}", "/none" },
		{ "/{{ first .DNSNames }}/{{ last .DNSNames }}/{{ join \".\" .DNSNames }}",
		  "/a.org/b.org/a.org.b.org" },
		{ "/{{ sha1sum \"\" }}", "/da39a3ee5e6b4b0d3255bfef95601890afd80709" },
		{ "/{{ sha256sum \"\" | trunc 8 }}", "/e3b0c442" },
		{ "/{{ \"}}\" | trimAll \"}\" }}x{{ 3 }}", "/x3" },
		{ "/{{ dir .URISanSelectors.cluster }}/x{{ dir \"a\" }}x{{ dir \"/a//b/\" }}", "/one/x.x/a/b" },
		{ "/{{ if hasKey .URISanSelectors \"cluster\" }}a{{ else }}b{{ end }}c", "/ac" },
		{ "/{{ if hasKey .URISanSelectors `dc` }}{{ .URISanSelectors.dc }}{{else}}b{{end}}c", "/bc" },
		{ "/{{ if hasKey .URISanSelectors `dc` }}{{ if hasKey .URISanSelectors `cluster` }}a{{ else }}b"
		  "{{ end }}c{{ end }}d",
		  "/d" },
	};
	struct world w = world_new("P-256", "URI:x509pop://example.org/cluster/one/two,DNS:a.org,DNS:b.org");

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		char wanted[256];

		world_open(&w, (struct x509pop_options){ .agent_path_template = cases[i].template });
		snprintf(wanted, sizeof wanted, "spiffe://example.org/spire/agent%s", cases[i].path);
		CHECK_STR(attest(&w, &w.leaf, 1), wanted);
		x509pop_close(w.pop);
	}
	w.pop = NULL;
	world_done(&w);
}

TEST(unsupported_templates_are_refused_at_start)
{
	static const char *const templates[] = {
		"{{ .Nothing }}",
		"{{ .Subject }}",
		"{{ .Subject.Organization }}",
		"{{ . }}",
		"{{ if .Fingerprint }}x{{ end }}",
		"{{ if hasKey .URISanSelectors `a` }}x",
		"{{ if hasKey .URISanSelectors }}x{{ end }}",
		"{{ if hasKey .URISanSelectors `a` `b` }}x{{ end }}",
		"{{ if hasKey .DNSNames `a` }}x{{ end }}",
		"{{ if hasKey .URISanSelectors `a` }}{{ else }}{{ else }}{{ end }}",
		"{{ if hasKey .URISanSelectors `a` }}{{ else if hasKey .URISanSelectors `b` }}{{ end }}",
		"{{ else }}",
		"{{ end }}",
		"{{ range .DNSNames }}x{{ end }}",
		"{{ $x := 1 }}",
		"{{ (.Fingerprint) }}",
		"{{/* comment */}}",
		"{{ }}",
		"{{",
		"{{ .Fingerprint",
		"{{ .Fingerprint | }}",
		"{{ | lower }}",
		"{{ lower }}",
		"{{ lower .Fingerprint .Fingerprint }}",
		"{{ lower 3 }}",
		"{{ lower .DNSNames }}",
		"{{ index .DNSNames .Fingerprint }}",
		"{{ first .Fingerprint }}",
		"{{ unknown .Fingerprint }}",
		"{{ .Fingerprint .Fingerprint }}",
		"{{ .Fingerprint | \"x\" }}",
		"{{ \"x }}",
		"{{ \"\\n\" }}",
		"{{ 12345678901 }}",
		"{{ - }}",
		"{{ .URISanSelectors }}",
		"{{ .URISanSelectors.a.b }}",
		"{{ replace \"a\" \"b\" \"c\" \"d\" }}",
	};
	struct world w = world_new("P-256", NULL);

	for (size_t i = 0; i < sizeof templates / sizeof *templates; i++) {
		struct x509pop_options options = { .trust_domain = "example.org",
						   .ca_bundle_path = w.ca_path,
						   .agent_path_template = templates[i] };
		struct x509pop *pop = NULL;
		struct err err = { 0 };

		if (x509pop_open(&options, &pop, &err) == CODE_OK)
			print_error("accepted: %s\n", templates[i]);
		CHECK(pop == NULL);
		assert_memory_equal(err.text, "failed to parse agent svid template: \"", 38);
		CHECK_NUM(err.code, CODE_INVALID_ARGUMENT);
	}
	world_done(&w);
}

TEST(template_that_gives_no_path)
{
	static const struct {
		const char *template, *text;
	} cases[] = {
		{ "{{ .PluginName }}",
		  "failed to make spiffe id: invalid agent path suffix \"x509pop\": path must have a leading slash" },
		{ "/{{ .Subject.CommonName }}",
		  "failed to make spiffe id: invalid agent path suffix \"/some common name\": "
		  "path segment characters are limited to letters, numbers, dots, dashes, and underscores" },
		{ "/{{ .URISanSelectors.none }}", "failed to make spiffe id: map has no entry for key \"none\"" },
		{ "/{{ index .DNSNames 0 }}", "failed to make spiffe id: error calling index: index out of range: 0" },
	};
	struct world w = world_new("P-256", NULL);

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		struct x509pop_attempt *attempt;
		struct x509pop_result result;
		struct span challenge;
		struct err err = { 0 };

		world_open(&w, (struct x509pop_options){ .agent_path_template = cases[i].template });
		CHECK_CODE(begin(&w, &w.leaf, 1, &attempt, &challenge, &err), CODE_OK);
		CHECK_CODE(answer(&w, attempt, challenge, &result, &err), CODE_INTERNAL);
		CHECK_STR(err.text, cases[i].text);
		x509pop_close(w.pop);
	}
	w.pop = NULL;
	world_done(&w);
}

/* ---- options ---- */

static void check_option(struct x509pop_options options, const char *text)
{
	struct x509pop *pop;
	struct err err = { 0 };

	options.trust_domain = "example.org";
	CHECK_CODE(x509pop_open(&options, &pop, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, text);
}

TEST(contradictory_options_are_refused)
{
	const char *paths[] = { "/nowhere/a.pem" };
	char path[128], text[512];
	FILE *file;

	check_option((struct x509pop_options){ 0 }, "one of ca_bundle_path or ca_bundle_paths must be configured");
	check_option((struct x509pop_options){ .mode = "x" }, "mode can only be either spiffe or external_pki");
	check_option((struct x509pop_options){ .mode = "spiffe", .ca_bundle_path = "x" },
		     "you can not use ca_bundle_path or ca_bundle_paths in spiffe mode");
	check_option(
		(struct x509pop_options){ .ca_bundle_path = "x", .ca_bundle_paths = paths, .n_ca_bundle_paths = 1 },
		"only one of ca_bundle_path or ca_bundle_paths can be configured, not both");
	check_option((struct x509pop_options){ .ca_bundle_paths = paths, .n_ca_bundle_paths = 1 },
		     "unable to load trust bundle \"/nowhere/a.pem\": open /nowhere/a.pem: no such file or directory");
	snprintf(path, sizeof path, "%s/empty.pem", test_dir());
	file = fopen(path, "w");
	fputs("-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n", file);
	fclose(file);
	snprintf(text, sizeof text,
		 "unable to load trust bundle \"%s\": no certificates found in file "
		 "(%s, line 1: found only a public key)",
		 path, path);
	check_option((struct x509pop_options){ .ca_bundle_path = path }, text);
	file = fopen(path, "a");
	fputs("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", file);
	fclose(file);
	{
		struct x509pop_options options = { .trust_domain = "example.org", .ca_bundle_path = path };
		struct x509pop *pop;
		struct err err = { 0 };

		CHECK_CODE(x509pop_open(&options, &pop, &err), CODE_INVALID_ARGUMENT);
		assert_non_null(strstr(err.text, "unable to parse certificate in block 1: "));
	}
}
