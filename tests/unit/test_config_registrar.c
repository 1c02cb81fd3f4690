/* SPDX-License-Identifier: Apache-2.0 */
/* registrar {} as people write it, and what is said of mistakes. */
#include "config/registrar.h"
#include "lib/load_config.h"

#define REGISTRAR(body) SERVER("") " registrar { kubernetes { " body " } }"
#define DEMO "clusters = { \"demo\" = {} } "

TEST(all_forms_of_the_block)
{
	static const char *const texts[] = {
		SERVER("") " registrar { kubernetes { clusters = { \"demo\" = { kube_config_file = \"/k\" }, \"b\" = {} } allow = { \"pay\" = [\"/pay/\", \"/x\"] } } }",
		SERVER("") " registrar { kubernetes { clusters { demo { kube_config_file = \"/k\" } b { kube_config_file = \"\" } } allow { pay = [\"/pay/\"] pay = [\"/x\"] } } }",
		SERVER("") " registrar { kubernetes { clusters \"demo\" { kube_config_file = \"/k\" } clusters \"b\" {} allow { pay = [\"/pay/\", \"/x\"] } } }",
		SERVER("") " registrar \"kubernetes\" { clusters = { demo = { kube_config_file = \"/k\" } b = {} } allow { pay = [\"/pay/\", \"/x\"] } }",
		"{\"server\":{\"trust_domain\":\"example.org\",\"data_dir\":\"/d\"},\"plugins\":{\"KeyManager\":[{\"memory\":{\"plugin_data\":{}}}]},\"registrar\":{\"kubernetes\":{"
		"\"clusters\":[{\"demo\":{\"kube_config_file\":\"/k\"}},{\"b\":{}}],\"allow\":[{\"pay\":[\"/pay/\"]},{\"pay\":[\"/x\"]}],\"disabled_namespaces\":null}}}",
	};

	for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
		const struct config_registrar *r;

		if (load(texts[i]) != CODE_OK)
			print_error("%s\n%s\n", texts[i], err.text);
		r = config.registrar;
		CHECK(r != NULL);
		CHECK_NUM(r->n_clusters, 2);
		CHECK_STR(r->clusters[0].name, "demo");
		CHECK_STR(r->clusters[0].kube_config_file, "/k");
		CHECK(r->clusters[1].kube_config_file == NULL);
		CHECK_NUM(r->n_allow, 1);
		CHECK_STR(r->allow[0].namespace, "pay");
		CHECK_NUM(r->allow[0].paths.n, 2);
		CHECK_STR(r->allow[0].paths.items[1], "/x");
		CHECK_NUM(r->disabled_namespaces.n, 2);
		CHECK_NUM(notes.n, 0);
	}
	CHECK_CODE(load(SERVER("")), CODE_OK);
	CHECK(config.registrar == NULL);
	CHECK_CODE(load(REGISTRAR(DEMO "disabled_namespaces = []")), CODE_OK);
	CHECK_NUM(config.registrar->disabled_namespaces.n, 0);
	CHECK_CODE(load(REGISTRAR(DEMO "disabled_namespaces = [\"a\"] allow = { a = [\"/\"] }")), CODE_OK);
	CHECK(find_note("has no effect for a namespace in disabled_namespaces") != NULL);
}

TEST(mistakes_of_the_block)
{
	static const struct {
		const char *text, *error;
	} cases[] = {
		{ SERVER("") " registrar {}", "registrar: the kubernetes {} block is required" },
		{ SERVER("") " registrar = 1", "registrar: expected a block, got a number" },
		{ REGISTRAR(""), "registrar.kubernetes.clusters: no cluster is configured; add one under its k8s_psat "
				 "name, for example `clusters = { \"demo\" = {} }`" },
		{ REGISTRAR("clusters = {}"), "clusters: no cluster is configured" },
		{ REGISTRAR("clusters = { \"a b\" = {} }"),
		  "\"a b\" cannot be part of a SPIFFE ID: path segment characters" },
		{ REGISTRAR("clusters { a {} a {} }"), "\"a\" is configured twice" },
		{ REGISTRAR("clusters = [\"demo\"]"), "expected a block, got a list" },
		{ REGISTRAR(DEMO "allow = [\"/x\"]"), "allow: expected { \"NAMESPACE\" = [\"/path/\"] }, got a list" },
		{ REGISTRAR(DEMO "allow = { a = \"/x\" }"), "allow.a: expected a list of paths, got a string" },
		{ REGISTRAR(DEMO "allow = { a = [1] }"), "allow.a: expected a path, got a number" },
		{ REGISTRAR(DEMO "allow = { a = [\"x\"] }"), "\"x\" of namespace \"a\" does not begin with \"/\"" },
		{ REGISTRAR(DEMO "allow = { a = [\"/x/*\"] }"),
		  "\"/x/*\" of namespace \"a\": path segment characters are limited" },
		{ REGISTRAR(DEMO "allow = { a = [\"\"] }"), "does not begin with" },
		{ REGISTRAR(DEMO "allow = { a = [\"/spire/\"] }"), "is reserved for servers and agents" },
		{ REGISTRAR(DEMO "identity_namespaces = [\"*\"]"), "\"*\" is not a namespace" },
		{ REGISTRAR(DEMO "identity_namespaces = [\"a,b\"]"), "\"a,b\" is not a namespace" },
		{ REGISTRAR(DEMO "identity_namespaces = [\"kube-system\"]"), "\"kube-system\" is disabled" },
		{ REGISTRAR(DEMO "alow = {}"), "unknown configuration detected" },
		{ REGISTRAR("clusters = { demo = { kubeconfig = \"x\" } }"), "unknown configuration detected" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_refused(cases[i].text, cases[i].error);
}
