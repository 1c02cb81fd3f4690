/* SPDX-License-Identifier: Apache-2.0 */
/* istio {}: what is read, and what each mistake is told. */
#include "config/istio.h"
#include "lib/load_config.h"

#define ISTIO(body) SERVER("") " istio { " body " }"
#define NAMES "dns_names = [\"spire-server\"] "
#define CLUSTER "\"Kubernetes\" = { namespaces = [\"production\"] }"
#define GOOD NAMES "clusters = { " CLUSTER " }"

TEST(the_block_is_read_in_all_its_forms)
{
	static const char *const forms[] = {
		ISTIO(NAMES "clusters = { \"Kubernetes\" = { namespaces = [\"production\"] audience = [] kube_config_file = \"/k\" } }"),
		ISTIO(NAMES "clusters \"Kubernetes\" { namespaces = [\"production\"] audience = [] kube_config_file = \"/k\" }"),
		ISTIO(NAMES) " istio { clusters { Kubernetes { namespaces = [\"production\"] audience = [] kube_config_file = \"/k\" } } }",
		"{\"server\": {\"trust_domain\": \"example.org\", \"data_dir\": \"/d\"}, \"plugins\": {\"KeyManager\": [{\"memory\": {\"plugin_data\": {}}}]}, "
		"\"istio\": {\"dns_names\": [\"spire-server\"], \"clusters\": [{\"Kubernetes\": {\"namespaces\": [\"production\"], \"audience\": [], "
		"\"kube_config_file\": \"/k\"}}]}}",
	};

	for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
		const struct config_istio_cluster *cluster;

		CHECK_CODE(load(forms[i]), CODE_OK);
		CHECK_NUM(config.istio->dns_names.n, 1);
		CHECK_STR(config.istio->dns_names.items[0], "spire-server");
		CHECK_NUM(config.istio->clusters.n, 1);
		cluster = config.istio->clusters.items;
		CHECK_STR(cluster->name, "Kubernetes");
		CHECK_STR(cluster->namespaces.items[0], "production");
		CHECK_STR(cluster->kube_config_file, "/k");
		CHECK(cluster->audience.items != NULL && cluster->audience.n == 0);
	}
	CHECK_CODE(load(ISTIO(GOOD)), CODE_OK);
	CHECK(((const struct config_istio_cluster *)config.istio->clusters.items)->audience.items == NULL);
	CHECK(((const struct config_istio_cluster *)config.istio->clusters.items)->kube_config_file == NULL);
	CHECK_CODE(load(SERVER("")), CODE_OK);
	CHECK(config.istio == NULL);
}

TEST(mistakes_are_told_with_their_remedy)
{
	static const char *const cases[][2] = {
		{ ISTIO(""), "istio.dns_names must list the host name of Istio's caAddress" },
		{ ISTIO("dns_names = [\"10.0.0.1\"]"),
		  "istio.dns_names: \"10.0.0.1\" is an IP address; use a DNS name" },
		{ ISTIO("dns_names = [\"::1\"]"), "istio.dns_names: \"::1\" is an IP address" },
		{ ISTIO("dns_names = [\"a\", \"spire-server:8081\"]"),
		  "istio.dns_names: expected a host name without a port, got \"spire-server:8081\"" },
		{ ISTIO("dns_names = [\"a b\"]"), "got \"a b\"" },
		{ ISTIO("dns_names = [\"a.*\"]"), "istio.dns_names: \"a.*\": wildcard must be first label" },
		{ ISTIO(NAMES),
		  "istio.clusters must list at least one cluster, for example clusters = { \"Kubernetes\"" },
		{ ISTIO(NAMES "clusters = { a = {} }"),
		  "istio.clusters: cluster \"a\" must list at least one namespace" },
		{ ISTIO(NAMES "clusters = { a = { namespaces = [] } }"),
		  "istio.clusters: cluster \"a\" must list at least one" },
		{ ISTIO(NAMES "clusters = { a = { namespaces = [\"*\"] } }"),
		  "istio.clusters: cluster \"a\": invalid namespace \"*\": " },
		{ ISTIO(NAMES "clusters = { " CLUSTER " " CLUSTER " }"),
		  "istio.clusters: cluster \"Kubernetes\" is configured twice" },
		{ ISTIO(NAMES "clusters = 5"), "istio.clusters: expected a block, got a number" },
		{ SERVER("") " istio = true", "istio: expected a block, got " },
		{ ISTIO(GOOD " dns_name = \"a\""), "unknown configuration detected" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_refused(cases[i][0], cases[i][1]);
	CHECK_STR(pair_of(find_note("Unknown configuration detected"), "section"), "istio");
	CHECK_STR(pair_of(find_note("Unknown configuration detected"), "keys"), "dns_name");
}

TEST(a_new_authority_waits_for_proxies)
{
	static const char note[] = "Raised authority_spread to default_x509_svid_ttl";
	const char *cluster = "cluster { name = \"n1\" bind_address = \"127.0.0.1\" }";

	CHECK_CODE(load(printed("%s %s", SERVER(""), cluster)), CODE_OK);
	CHECK_NUM(config.cluster.authority_spread_s, 600);
	CHECK_CODE(load(printed("%s %s", ISTIO(GOOD), cluster)), CODE_OK);
	CHECK_NUM(config.cluster.authority_spread_s, 3600);
	CHECK_STR(pair_of(find_note(note), "authority_spread"), "1h");
	CHECK_CODE(load(printed("%s istio { " GOOD " } %s", SERVER("default_x509_svid_ttl = \"5m\""), cluster)), CODE_OK);
	CHECK_NUM(config.cluster.authority_spread_s, 600);
	CHECK(find_note(note) == NULL);
	CHECK_CODE(load(ISTIO(GOOD)), CODE_OK);
	CHECK(find_note(note) == NULL);
}
