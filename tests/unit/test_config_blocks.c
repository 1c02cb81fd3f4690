/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration's blocks with rules of their own: federation, cluster, plugins. */
#include "authority/upstream.h"
#include "ca/key_manager.h"
#include "config/kubernetes.h"
#include "lib/load_config.h"

#define ENDPOINT(body) SERVER("federation { bundle_endpoint { " body " } }")
#define OTHER(label, body) SERVER("federation { federates_with \"" label "\" { " body " } }")
#define URL "bundle_endpoint_url = \"https://x/\" "

#define SERVES(profile) config.bundle_endpoint.ports[ENDPOINT_HTTPS_##profile].is_served
#define WEB_FILES "serving_cert_file { cert_file_path = \"c\" key_file_path = \"k\" }"

TEST(each_profile_has_its_own_port)
{
	const struct config_endpoint_port *ports = config.bundle_endpoint.ports;

	CHECK_CODE(
		load(ENDPOINT("port = 1 profile \"https_spiffe\" {} profile \"https_web\" { port = 2 " WEB_FILES " }")),
		CODE_OK);
	CHECK(SERVES(SPIFFE) && SERVES(WEB) && notes.n == 0);
	CHECK(ports[ENDPOINT_HTTPS_SPIFFE].number == 1 && ports[ENDPOINT_HTTPS_WEB].number == 2);
	CHECK_CODE(load(ENDPOINT("port = 1 profile { https_web { " WEB_FILES " } https_spiffe { port = 3 } }")),
		   CODE_OK);
	CHECK(ports[ENDPOINT_HTTPS_SPIFFE].number == 3 && ports[ENDPOINT_HTTPS_WEB].number == 1);
}

TEST(the_bundle_endpoint)
{
	CHECK_CODE(load(ENDPOINT(
			   "address = \"127.0.0.1\" port = 8443 refresh_hint = \"10m\" profile \"https_spiffe\" {}")),
		   CODE_OK);
	CHECK(config.bundle_endpoint.enabled && !config.bundle_endpoint.acme);
	CHECK_STR(config.bundle_endpoint.address, "127.0.0.1");
	CHECK_NUM(config.bundle_endpoint.ports[ENDPOINT_HTTPS_SPIFFE].number, 8443);
	CHECK_NUM(config.bundle_endpoint.refresh_hint_s, 600);
	CHECK(SERVES(SPIFFE) && !SERVES(WEB));
	CHECK_NUM(notes.n, 0);
	CHECK_CODE(load(ENDPOINT("port = \"8443\"")), CODE_OK);
	CHECK(config.bundle_endpoint.address == NULL);
	CHECK_NUM(config.bundle_endpoint.refresh_hint_s, 300);
	CHECK(find_note("has no profile set, using https_spiffe as default") != NULL);
	CHECK_CODE(load(ENDPOINT("address = \"here\" refresh_hint = \"24h\" profile { https_web { acme { domain_name = "
				 "\"d\" email = "
				 "\"e\" tos_accepted = true } } }")),
		   CODE_OK);
	CHECK(config.bundle_endpoint.address == NULL && config.bundle_endpoint.acme &&
	      config.bundle_endpoint.acme_tos_accepted);
	CHECK(SERVES(WEB) && !SERVES(SPIFFE));
	CHECK_STR(config.bundle_endpoint.acme_domain_name, "d");
	CHECK_STR(config.bundle_endpoint.acme_directory_url, "https://acme-v02.api.letsencrypt.org/directory");
	CHECK(find_note("refresh hint set to a high value") != NULL && find_note("not an IP address") != NULL);
	CHECK_CODE(load(ENDPOINT("profile \"https_web\" { serving_cert_file { cert_file_path = \"c\" key_file_path = "
				 "\"k\" } }")),
		   CODE_OK);
	CHECK_STR(config.bundle_endpoint.cert_file_path, "c");
	CHECK_NUM(config.bundle_endpoint.file_sync_interval_s, 3600);
	CHECK_CODE(load(ENDPOINT("acme { domain_name = \"d\" email = \"e\" }")), CODE_OK);
	CHECK(config.bundle_endpoint.acme &&
	      find_note("ACME configuration within the bundle_endpoint is deprecated.") != NULL);
}

TEST(mistakes_of_the_bundle_endpoint)
{
	static const struct {
		const char *text, *error;
	} cases[] = {
		{ ENDPOINT("acme { email = \"e\" }"),
		  "federation.bundle_endpoint.acme.domain_name must be configured" },
		{ ENDPOINT("acme { domain_name = \"e\" }"),
		  "federation.bundle_endpoint.acme.email must be configured" },
		{ ENDPOINT("acme { domain_name = \"d\" email = \"e\" } profile \"https_spiffe\" {}"),
		  "either bundle endpoint 'acme' or 'profile' can be set, but not both" },
		{ ENDPOINT("port = 1 profile \"https_spiffe\" {} profile \"https_web\" { " WEB_FILES " }"),
		  "the profiles https_spiffe and https_web cannot both use port 1" },
		{ ENDPOINT("profile \"https_spiffe\" {} profile \"https_spiffe\" {}"),
		  "exactly one bundle endpoint profile is expected" },
		{ ENDPOINT("profile \"https_spiffe\" { port = -1 }"), "https_spiffe.port: expected a port from 0" },
		{ ENDPOINT("profile {}"), "exactly one bundle endpoint profile is expected" },
		{ ENDPOINT("profile = 1"), "malformed configuration" },
		{ ENDPOINT("profile \"x\" {}"),
		  "unknown bundle endpoint profile configured; current supported profiles are " },
		{ ENDPOINT("profile \"https_web\" {}"),
		  "malformed https_web profile configuration: 'acme' or 'serving_cert_file' is required" },
		{ ENDPOINT("profile \"https_web\" { serving_cert_file {} }"),
		  "serving_cert_file needs cert_file_path and key_file_path" },
		{ ENDPOINT("refresh_hint = \"x\""),
		  "could not parse refresh_hint \"x\": time: invalid duration \"x\"" },
		{ ENDPOINT("port = 70000"),
		  "federation.bundle_endpoint.port: expected a port from 0 to 65535, got 70000" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_refused(cases[i].text, cases[i].error);
	check_refused(ENDPOINT("colour = 1 acme { domain_name = \"d\" email = \"e\" shape = 2 }"),
		      "unknown configuration detected");
	CHECK_STR(pair_of(&notes.items[notes.n - 2], "section"), "bundle endpoint");
	CHECK_STR(pair_of(&notes.items[notes.n - 1], "section"), "bundle endpoint ACME");
}

TEST(static_relationships)
{
	CHECK_CODE(
		load(SERVER(
			"federation {\n"
			"federates_with \"z.org\" { " URL "bundle_endpoint_profile \"https_web\" {} }\n"
			"federates_with { \"spiffe://b.org\" = { bundle_endpoint_url = \"HTTPS://b\"\n"
			"bundle_endpoint_profile \"https_spiffe\" { endpoint_spiffe_id = \"spiffe://b.org/s\" } } }\n"
			"federates_with \"c.org\" { " URL "}\n"
			"federates_with \"c.org\" { bundle_endpoint_profile { https_web {} } } }")),
		CODE_OK);
	CHECK(config.n_federates_with > 0 && !config.bundle_endpoint.enabled);
	CHECK_NUM(config.n_federates_with, 3);
	CHECK_STR(config.federates_with[0].trust_domain, "b.org");
	CHECK_STR(config.federates_with[0].bundle_endpoint_url, "HTTPS://b");
	CHECK_STR(config.federates_with[0].endpoint_spiffe_id, "spiffe://b.org/s");
	CHECK_NUM(config.federates_with[0].profile, ENDPOINT_HTTPS_SPIFFE);
	CHECK_STR(config.federates_with[1].trust_domain, "c.org");
	CHECK_NUM(config.federates_with[1].profile, ENDPOINT_HTTPS_WEB);
	CHECK_STR(config.federates_with[2].trust_domain, "z.org");
	static const struct {
		const char *text, *error;
	} cases[] = {
		{ OTHER("a", ""), "federation.federates_with[\"a\"].bundle_endpoint_url must be configured" },
		{ OTHER("a", "bundle_endpoint_url = \"http://x\""),
		  "federation.federates_with[\"a\"].bundle_endpoint_url must use the HTTPS protocol; URL found: "
		  "\"http://x\"" },
		{ OTHER("a", URL),
		  "federation configuration for trust domain \"a\": missing bundle endpoint configuration" },
		{ OTHER("A", URL), "trust domain characters are limited" },
		{ OTHER("a", URL "bundle_endpoint_profile \"x\" {}"),
		  "error parsing federation relationship for trust domain \"a\": no bundle endpoint profile "
		  "defined; " },
		{ OTHER("a", URL "bundle_endpoint_profile \"https_spiffe\" {}"),
		  "error parsing federation relationship for trust domain \"a\": could not get endpoint SPIFFE ID: " },
		{ SERVER("federation { federates_with \"a\" { " URL "bundle_endpoint_profile \"https_web\" {} }\n"
			 "federates_with \"spiffe://a\" { " URL "bundle_endpoint_profile \"https_web\" {} } }"),
		  "federation configuration for trust domain \"a\": duplicate federates_with block" },
		{ SERVER("federation { federates_with = 5 }"),
		  ": server.federation.federates_with: expected a block, got a number" },
	};
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_refused(cases[i].text, cases[i].error);
}

TEST(the_autopilot_block)
{
	static const char *const wrong[][2] = {
		{ "zone = \"eu 1\"", "cluster.zone: expected 1 to 63" },
		{ "autopilot { voters = 4 }", "cluster.autopilot.voters: expected 3, 5 or 7, got 4" },
		{ "autopilot { replace_after = \"5\" }", "cluster.autopilot.replace_after" },
		{ "autopilot { stable_for = \"-1s\" }", "must not be negative" },
		{ "autopilot { replace = \"1m\" }", "unknown configuration" },
	};

	CHECK_CODE(load(SERVER("") " cluster { name = \"n1\" }"), CODE_OK);
	CHECK(config.cluster.zone == NULL);
	CHECK_NUM(config.cluster.autopilot.voters, 0);
	CHECK_NUM(config.cluster.autopilot.replace_after_ms, 60000);
	CHECK_NUM(config.cluster.autopilot.stable_for_ms, 10000);
	CHECK_NUM(config.cluster.autopilot.remove_after_ms, 0);
	CHECK_CODE(load(SERVER("") " cluster { name = \"n1\" zone = \"eu-1a\" "
				   "autopilot { voters = 5 replace_after = \"0\" remove_after = \"1h\" } }"), CODE_OK);
	CHECK_STR(config.cluster.zone, "eu-1a");
	CHECK_NUM(config.cluster.autopilot.voters, 5);
	CHECK_NUM(config.cluster.autopilot.replace_after_ms, 0);
	CHECK_NUM(config.cluster.autopilot.remove_after_ms, 3600000);
	for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
		CHECK(load(printed(SERVER("") " cluster { name = \"n1\" %s }", wrong[i][0])) != CODE_OK);
		CHECK(strstr(err.text, wrong[i][1]) != NULL);
	}
}

TEST(the_cluster_block)
{
	char host[256];

	CHECK(gethostname(host, sizeof host) == 0);
	CHECK_CODE(load(SERVER("") " cluster { name = \"n1\" }"), CODE_OK);
	CHECK(config.cluster.enabled && config.cluster.join_token_file == NULL);
	CHECK_STR(config.cluster.bind_address, "0.0.0.0");
	CHECK_NUM(config.cluster.bind_port, 8082);
	CHECK_STR(config.cluster.advertise, printed("%s:8082", host));
	CHECK_STR(config.cluster.api_advertise, printed("%s:8081", host));
	CHECK_NUM(config.cluster.authority_spread_s, 600);
	CHECK_NUM(config.cluster.drain_s, 5);
	CHECK_NUM(config.cluster.max_staleness_s, 3600);
	CHECK_NUM(config.cluster.election_timeout_ms, 300);
	CHECK_CODE(
		load(SERVER("bind_address = \"127.0.0.1\"") " cluster { name = \"n2\" bind_address = \"[::1]\" "
							    "bind_port = 9 api_advertise = "
							    "\"h:1\" known_members = [\"a:1\", \"[::1]:2\"] admin_ids "
							    "= [\"spiffe://example.org/a\"] authority_spread = \"0s\" "
							    "drain = "
							    "\"1m\" fail_closed = [\"/ns/x\"] max_staleness = \"0s\" "
							    "election_timeout = \"1s\" join_token_file = \"/t\" }"),
		CODE_OK);
	CHECK_STR(config.cluster.bind_address, "::1");
	CHECK_STR(config.cluster.advertise, "[::1]:9");
	CHECK_STR(config.cluster.api_advertise, "h:1");
	CHECK_STR(config.cluster.known_members.items[1], "[::1]:2");
	CHECK_STR(config.cluster.fail_closed.items[0], "/ns/x");
	CHECK_NUM(config.cluster.max_staleness_s, 0);
	CHECK_NUM(config.cluster.election_timeout_ms, 1000);
	CHECK_STR(config.cluster.join_token_file, "/t");
	CHECK_NUM(config.cluster.signer_permissions, 0);
	CHECK_CODE(load(SERVER("") " cluster { name = \"n1\" signer_permissions = [\"entries\", \"authorities\"] }"), CODE_OK);
	CHECK_NUM(config.cluster.signer_permissions, CONFIG_SIGNER_ENTRIES | CONFIG_SIGNER_AUTHORITIES);
	CHECK_CODE(load(SERVER("ca_ttl = \"30m\"") " cluster { name = \"n1\" }"), CODE_OK); /* V9 */
	CHECK_NUM(config.cluster.authority_spread_s, 540);
	CHECK_NUM(config.cluster.max_staleness_s, 210);
	CHECK_STR(pair_of(find_note("max_staleness is too long"), "max_staleness"), "3m30s");
	CHECK_CODE(load(SERVER("ca_ttl = \"4320h\"") " cluster { name = \"n1\" max_staleness = \"552h\" }"), CODE_OK);
	CHECK_NUM(config.cluster.max_staleness_s, 23 * 24 * 3600);
	static const struct {
		const char *body, *error;
	} cases[] = {
		{ "name = \"N1\"", "cluster.name: expected 1 to 63 characters from a-z, 0-9 and '-', got \"N1\"" },
		{ "bind_port = 70000", "cluster.bind_port: expected a port from 1 to 65535, got 70000" },
		{ "bind_port = 8081", "cluster.bind_port: must differ from server.bind_port, but both are 8081" },
		{ "advertise = \"0.0.0.0:8082\"",
		  "cluster.advertise: expected an address that other machines can connect to, got \"0.0.0.0:8082\"" },
		{ "advertise = \"[::]:8082\"",
		  "cluster.advertise: expected an address that other machines can connect to, got \"[::]:8082\"" },
		{ "advertise = \"x\"", "cluster.advertise: expected HOST:PORT, got \"x\"" },
		{ "advertise = \"::1:5\"", "cluster.advertise: expected HOST:PORT, got \"::1:5\"" },
		{ "api_advertise = \":5\"", "cluster.api_advertise: expected HOST:PORT, got \":5\"" },
		{ "known_members = [\"a:0\"]", "cluster.known_members: expected HOST:PORT, got \"a:0\"" },
		{ "admin_ids = [\"spiffe://other/a\"]", "cluster.admin_ids: \"spiffe://other/a\": \"spiffe://other/a\" "
							"is not a member of trust domain \"example.org\"" },
		{ "fail_closed = [\"ns\"]",
		  "cluster.fail_closed: expected a SPIFFE ID path, such as \"/ns/payments/\", got \"ns\"" },
		{ "signer_permissions = [\"members\"]", "cluster.signer_permissions: expected \"entries\", \"agents\", "
							"\"federation\" or \"authorities\", got \"members\"" },
		{ "drain = \"5\"", "cluster.drain: \"5\": time: missing unit in duration \"5\"" },
		{ "max_staleness = \"-1s\"", "cluster.max_staleness: \"-1s\": must not be negative" },
		{ "election_timeout = \"5ms\"", "cluster.election_timeout: expected 60ms to 1m, got \"5ms\"" },
		{ "drain = \"5\" advertise = \"x\"", "cluster.advertise: expected HOST:PORT, got \"x\"; cluster.drain: "
						     "\"5\": time: missing unit in duration \"5\"" },
		{ "}\ncluster { bind_port = 9", "cluster: duplicate block on line 2; merge the two blocks" },
	};
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_refused(printed("%s cluster { %s %s }", SERVER(""), i == 0 ? "" : "name = \"n\"", cases[i].body),
			      cases[i].error);
}

TEST(the_kubernetes_block)
{
	const struct config_kubernetes *pods;

	CHECK_CODE(load(SERVER("") " cluster { name = \"t-0\" kubernetes { object = \"roll\" } }"), CODE_OK);
	pods = config.cluster.kubernetes;
	CHECK(pods != NULL && pods->namespace == NULL && pods->kube_config_file == NULL);
	CHECK_STR(pods->object, "roll");
	CHECK_STR(pods->token_path, "/var/run/secrets/tokens/trefoil");
	CHECK_NUM(pods->remove_after_s, 300);
	CHECK_CODE(load(SERVER("") " cluster { name = \"t-0\" kubernetes { object = \"roll\" namespace = \"spire\" remove_after = \"0\" } }"), CODE_OK);
	CHECK_STR(config.cluster.kubernetes->namespace, "spire");
	CHECK_NUM(config.cluster.kubernetes->remove_after_s, 0);
	static const struct {
		const char *body, *error;
	} cases[] = {
		{ "kubernetes {}", "cluster.kubernetes.object: expected the name of a ConfigMap, got \"\"" },
		{ "kubernetes { object = \"A b\" }",
		  "cluster.kubernetes.object: expected the name of a ConfigMap, got \"A b\"" },
		{ "kubernetes = \"yes\"", "cluster.kubernetes: expected a block" },
		{ "join_token_file = \"/t\" kubernetes { object = \"a\" }",
		  "cluster.join_token_file: nodes join without a cluster token when cluster.kubernetes is set; remove "
		  "the key" },
		{ "kubernetes { object = \"a\" remove_after = \"5\" }",
		  "cluster.kubernetes.remove_after: \"5\": time: missing unit in duration \"5\"" },
	};
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_refused(printed("%s cluster { name = \"n\" %s }", SERVER(""), cases[i].body), cases[i].error);
}

#define SQL "DataStore \"sql\" { plugin_data { database_type = \"sqlite3\" connection_string = \"x.db?a\" } } "

TEST(the_naming_block)
{
	CHECK_CODE(load(SERVER("")), CODE_OK);
	CHECK_NUM(config.naming.mode, NAMING_OFF);
	CHECK_CODE(load(SERVER("") " naming {}"), CODE_OK);
	CHECK_NUM(config.naming.mode, NAMING_WARN);
	CHECK_NUM(config.naming.environments.n, 3);
	CHECK_STR(pair_of(find_note("Name violates the naming policy"), "key"), "server.trust_domain");
	CHECK_CODE(load(SERVER("") " naming { mode = \"off\" across_environments = true environments = [\"a\"] }"), CODE_OK);
	CHECK_NUM(config.naming.mode, NAMING_OFF);
	CHECK(config.naming.across_environments);
	CHECK_STR(config.naming.environments.items[0], "a");
	check_refused(SERVER("") " naming { mode = \"no\" }", "naming.mode: expected warn, enforce or off, got \"no\"");
	check_refused(SERVER("") " naming { environments = [\"A\"] }",
		      "naming.environments: expected labels with characters from a-z, 0-9 and '-', got \"A\"");
	check_refused(SERVER("") " naming { mode = \"enforce\" }",
		      printed("naming: server.trust_domain: trust domain \"%s\" is not of the form "
			      "{environment}.{organization}.{tld}, where the environment is one of: prod, staging, dev",
			      config.trust_domain));
}

TEST(plugins_that_are_built)
{
	const struct config_note *note;

	check_plugins(SQL "KeyManager disk { plugin_data = { keys_path = \"k\" } } NodeAttestor { join_token {} "
			  "x509pop { plugin_data { colour = 1 } } }",
		      NULL);
	CHECK_STR(config.key_manager->name, "disk");
	CHECK_STR(*(const char *const *)config.key_manager->keys, "k"); /* its only key */
	CHECK(config.attestors != NULL);
	CHECK_STR(config.datastore_path, "x.db");
	note = find_note("DataStore is not used");
	CHECK_NUM(note->level, LOG_INFO);
	CHECK_STR(pair_of(note, "state"), "/d/state.db");
	CHECK_STR(pair_of(find_note("is unknown"), "key"), "plugins.NodeAttestor.x509pop.plugin_data.colour");
	check_plugins(MEMORY "NodeAttestor join_token { enabled = false } Notifier x {}", NULL);
	CHECK_STR(config.key_manager->name, "memory");
	CHECK(config.attestors == NULL && config.datastore_path == NULL);
	check_plugins(MEMORY "DataStore \"sql\" { plugin_data { database_type \"aws_mysql\" { region = \"r\" } "
			     "connection_string = \"x\" } }",
		      NULL);
	check_plugins("KeyManager disk plugin_data { keys_path = \"k\" }", NULL);
	CHECK(config.upstream == NULL);
	check_plugins(MEMORY "UpstreamAuthority disk { plugin_data { cert_file_path = \"c\" key_file_path = \"k\" } }",
		      NULL);
	CHECK_STR(config.upstream->name, "disk");
	CHECK_STR(config.upstream->files.items[0], "c");
	CHECK_STR(config.upstream->files.items[1], "k");
	CHECK(config.upstream->files.items[2] == NULL);
	check_plugins(MEMORY "UpstreamAuthority spire { plugin_data { server_address = \"h\" server_port = 8081 "
			     "workload_api_socket = \"/s\" experimental { require_pq_kem = false } } }",
		      NULL);
	CHECK_STR(config.upstream->name, "spire");
}

static const struct config_plugin *external(const char *text)
{
	CHECK_CODE(load(text), CODE_OK);
	for (size_t i = 0; i < config.n_plugins; i++)
		if (config.plugins[i].cmd != NULL)
			return &config.plugins[i];
	CHECK(!"there is none");
	return NULL;
}

TEST(external_plugins_get_their_data_as_it_is_written)
{
	static const struct {
		const char *block, *text;
	} cases[] = {
		{ "plugin_data {}", NULL },
		{ "", NULL },
		{ "plugin_data { a = 1 # } one\n b { c = \"}\" } }", " a = 1 # } one\n b { c = \"}\" } " },
		{ "plugin_data = { a = <<E\n}\nE\n}", " a = <<E\n}\nE\n" },
		{ "plugin_data { a = 1 # x\n}\nPlugin_Data { b = 2 }", " a = 1 # x\n\n b = 2 " },
		{ "plugin_data { # a comment\n } plugin_data { /* another */ }", NULL },
		{ "plugin_data \"x\" { a = 1 }", "\"x\" {  a = 1  }" },
	};
	const struct config_plugin *plugin;

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		plugin = external(printed("server { trust_domain = \"a\" data_dir = \"/d\" } plugins { KeyManager \"memory\" {} "
					  "NodeAttestor \"x509pop\" { plugin_cmd = \"/x/../y\" plugin_args = [\"a\", \"b\"] %s } }",
					  cases[i].block));
		CHECK_STR(plugin->cmd, "/y");
		CHECK_NUM(plugin->args.n, 2);
		CHECK((plugin->text == NULL) == (cases[i].text == NULL));
		if (plugin->text != NULL)
			CHECK_STR(plugin->text, cases[i].text);
	}
	plugin = external("{\"server\": {\"trust_domain\": \"a\", \"data_dir\": \"/d\"}, \"plugins\": {\"NodeAttestor\": [{\"own\": [{"
			  "\"plugin_cmd\": \"/x\", \"plugin_data\": [{\"a\": [1, 2]}, {}, {\"b\": \"}\"}]}]}]}}");
	CHECK_STR(plugin->text, "{\"a\": [1, 2],\"b\": \"}\"}");
	plugin = external("{\"server\": {\"trust_domain\": \"a\", \"data_dir\": \"/d\"}, \"plugins\": "
			  "{\"NodeAttestor\": {\"own\": {\"plugin_cmd\": \"/x\", \"plugin_data\": { }}}}}");
	CHECK(plugin->text == NULL);
}

TEST(mistakes_of_plugins)
{
	static const struct {
		const char *plugins, *error;
	} cases[] = {
		{ SQL, "plugin type \"KeyManager\" constraint not satisfied: expected exactly 1 but got 0" },
		{ MEMORY "KeyManager disk { plugin_data { keys_path = \"k\" } }",
		  "plugin type \"KeyManager\" constraint not satisfied: expected exactly 1 but got 2" },
		{ MEMORY "Colour red {}", "unsupported plugin type \"Colour\"" },
		{ "KeyManager foo {}",
		  "failed to load plugin \"foo\": no built-in plugin \"foo\" for type \"KeyManager\"" },
		{ "KeyManager disk {}", "failed to configure plugin \"disk\": rpc error: code = InvalidArgument desc = "
					"keys_path is required" },
		{ "KeyManager disk { plugin_data { keys_path = [] } }",
		  "failed to configure plugin \"disk\": rpc error: code = InvalidArgument desc = unable to decode "
		  "configuration: At 1:112: "
		  "plugins.KeyManager.disk.plugin_data.keys_path: expected a string, got a list" },
		{ "KeyManager disk { plugin_data_file = \"/none\" }",
		  "failed to configure plugin \"disk\": failed to load plugin data: open /none: no such file or "
		  "directory" },
		{ "KeyManager memory { plugin_data { a = 1 } }",
		  "failed to configure plugin \"memory\": no supported configuration interface found" },
		{ MEMORY "UpstreamAuthority disk {} UpstreamAuthority spire { plugin_data { server_address = \"h\" "
			 "server_port = 1 workload_api_socket = \"/s\" } }",
		  "plugin type \"UpstreamAuthority\" constraint not satisfied: expected at most 1 but got 2" },
		{ MEMORY "UpstreamAuthority spire { plugin_data { server_port = 1 } }",
		  "failed to configure plugin \"spire\": rpc error: code = InvalidArgument desc = server_address is "
		  "required" },
		{ MEMORY "UpstreamAuthority spire { plugin_data { server_address = \"h\" } }",
		  "failed to configure plugin \"spire\": rpc error: code = InvalidArgument desc = server_port is "
		  "required" },
		{ MEMORY "UpstreamAuthority spire { plugin_data { server_address = \"h\" server_port = 1 } }",
		  "failed to configure plugin \"spire\": rpc error: code = InvalidArgument desc = workload_api_socket "
		  "is required" },
		{ MEMORY "UpstreamAuthority spire { plugin_data { server_address = \"h\" server_port = 65536 "
			 "workload_api_socket = \"/s\" } }",
		  "failed to configure plugin \"spire\": rpc error: code = InvalidArgument desc = server_port "
		  "\"65536\" is not a valid port number" },
		{ SQL MEMORY "DataStore foo {}", "only one DataStore plugin is allowed" },
		{ MEMORY "DataStore foo {}",
		  "pluggability for the DataStore is deprecated; only the built-in \"sql\" plugin is supported" },
		{ MEMORY "DataStore sql {}", "malformed database type configuration" },
		{ MEMORY "DataStore sql { plugin_data { database_type = \"oracle\" connection_string = \"x\" } }",
		  "datastore-sql: unsupported database_type: oracle" },
		{ MEMORY "DataStore sql { plugin_data { database_type = \"\" connection_string = \"x\" } }",
		  "datastore-sql: database_type must be set" },
		{ MEMORY "DataStore sql { plugin_data { database_type = \"mysql\" } }",
		  "datastore-sql: connection_string must be set" },
		{ MEMORY
		  "DataStore sql { plugin_data { database_type = \"sqlite3\" connection_string = \"http://x\" } }",
		  "datastore-sql: datastore-sql: unsupported scheme \"http\"" },
		{ MEMORY "DataStore sql { plugin_data { database_type \"aws_mysql\" {} connection_string = \"x\" } }",
		  "datastore-sql: region must be specified" },
		{ MEMORY "DataStore sql { plugin_data { database_type \"x\" {} connection_string = \"x\" } }",
		  "unknown database type: x" },
		{ MEMORY "DataStore sql { plugin_data { database_type = {} } }",
		  "exactly one database type is expected" },
		{ MEMORY "DataStore sql { plugin_data { database_type \"a\" \"b\" {} } }",
		  "exactly one key is expected" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_plugins(cases[i].plugins, cases[i].error);
}

TEST(plugin_data_may_stand_in_a_file)
{
	const char *path, *text = "keys_path = \"k\"\n";

	path = write_file("keys.conf", text, strlen(text));
	check_plugins(printed("KeyManager disk { plugin_data_file = \"%s\" }", path), NULL);
	CHECK_STR(*(const char *const *)config.key_manager->keys, "k"); /* its only key */
}
