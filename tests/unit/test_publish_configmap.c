/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "k8s_configmap": its keys, and what is applied. What it sends, and to whom: t_configmap.py. */
#include "publish/publish_configmap.c" /* first: what is in it has names that the tests have, too */

#include "lib/load_config.h"

#define MAPS(clusters) MEMORY "BundlePublisher k8s_configmap { plugin_data { clusters = { " clusters " } } }"
#define MAP(more) "configmap_name = \"n\" configmap_key = \"k\" namespace = \"s\" " more
#define WRONG_DATA "failed to configure plugin \"k8s_configmap\": rpc error: code = InvalidArgument desc = "

TEST(a_bundle_goes_to_several_clusters)
{
	const struct publish_place *place;
	const struct map *map;

	check_plugins(MAPS("\"one\" = { " MAP("kubeconfig_path = \"/k\" format = \"PEM\"") " },\n"
			   "\"two\" = { " MAP("format = \"spiffe\" refresh_hint = \"1m\"") " }"),
		      NULL);
	place = config.places;
	map = place->at;
	CHECK_STR(place->plugin, "k8s_configmap");
	CHECK_STR(map->cluster, "one");
	CHECK_STR(map->name, "n");
	CHECK_STR(map->key, "k");
	CHECK_STR(map->namespace, "s");
	CHECK_STR(map->kubeconfig_path, "/k");
	CHECK_NUM(place->format, PUBLISH_PEM);
	place = place->next;
	map = place->at;
	CHECK_STR(map->cluster, "two");
	CHECK(map->kubeconfig_path == NULL);
	CHECK_NUM(place->refresh_hint_s, 60);
	CHECK(place->next == NULL);
	check_plugins(MAPS(""), NULL);
	CHECK(config.places == NULL);
	CHECK_STR(pair_of(find_note("No clusters configured, bundle will not be published"), "plugin"), "k8s_configmap");
}

TEST(mistakes_are_told)
{
	static const struct {
		const char *plugins, *error;
	} cases[] = {
		{ MAPS("a = {}"), WRONG_DATA "missing bundle format in cluster \"a\"" },
		{ MAPS("a = { format = \"pem\" }"), WRONG_DATA "missing namespace in cluster \"a\"" },
		{ MAPS("a = { format = \"pem\" namespace = \"s\" }"), WRONG_DATA "missing configmap name in cluster \"a\"" },
		{ MAPS("a = { format = \"pem\" namespace = \"s\" configmap_name = \"n\" }"),
		  WRONG_DATA "missing configmap key in cluster \"a\"" },
		{ MAPS("a = { " MAP("format = \"x\"") " }"),
		  WRONG_DATA "could not parse bundle format from cluster \"a\": unknown bundle format: \"x\"" },
		{ MAPS("a = { " MAP("format = \"pem\" refresh_hint = \"x\"") " }"),
		  WRONG_DATA "could not parse refresh_hint from cluster \"a\": time: invalid duration \"x\"" },
		{ MAPS("a = { " MAP("format = \"pem\"") " } a = { " MAP("format = \"pem\"") " }"),
		  WRONG_DATA "cluster \"a\" is configured twice; give each cluster a unique name" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_plugins(cases[i].plugins, cases[i].error);
}

TEST(a_configmap_has_the_one_key)
{
	const struct map map = { .name = "n", .namespace = "s", .key = "bundle.json" };
	OWN_BUF out = { 0 };

	write_body(&map, "{\"keys\":[]}\n", NULL, &out);
	CHECK_STR(buf_text(&out), "{\"kind\":\"ConfigMap\",\"apiVersion\":\"v1\",\"metadata\":{\"name\":\"n\","
				  "\"namespace\":\"s\"},\"data\":{\"bundle.json\":\"{\\\"keys\\\":[]}\\n\"}}");
}
