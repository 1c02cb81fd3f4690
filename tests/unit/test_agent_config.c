/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's configuration file and flags. */
#include "agent/attest/workload.h"

#include "lib/agent_fixture.h"

#define PLUGIN_BLOCK(type, name, data) type " \"" name "\" { plugin_data { " data " } } "
#define NO_PUBLIC_API "disable_workload_api = true disable_sds_api = true "
#define WITH_ATTESTOR(name, data) KEYS_MEMORY JOIN_TOKEN PLUGIN_BLOCK("WorkloadAttestor", name, data)

AGENT_TEST(the_defaults_are_those_of_spire_agent)
{
	CHECK_CODE(load_config(INSECURE, PLUGINS), CODE_OK);
	CHECK_STR(config.socket_path, "/tmp/spire-agent/public/api.sock");
	CHECK(config.agent->agent_key_type == NULL && config.agent->workload_key_type == NULL);
	CHECK_NUM(config.agent->sync_interval_ms, 5000);
	CHECK_NUM(config.agent->x509_cache_max, 1000);
	CHECK_NUM(config.agent->jwt_cache_max, 1000);
	CHECK_NUM(config.agent->rebootstrap, REBOOTSTRAP_NEVER);
	CHECK_NUM(config.agent->rebootstrap_delay_s, 600);
	CHECK_STR(config.agent->sds.bundle, "ROOTCA");
	CHECK(config.agent->admin_socket_path == NULL && config.agent->keys_path == NULL);
	CHECK(!config.agent->allow_unauthenticated_verifiers && !config.agent->syncs_whole);
}

AGENT_TEST(keys_replace_the_defaults)
{
	CHECK_CODE(load_config("trust_bundle_path = \"/b\" trust_bundle_format = \"spiffe\" "
			       "rebootstrap_mode = \"auto\" rebootstrap_delay = \"90s\" availability_target = \"48h\" "
			       "workload_x509_svid_key_type = \"RSA-2048\" agent_svid_key_type = \"rsa-4096\" "
			       "x509_svid_cache_max_size = 7 jwt_svid_cache_max_size = 8 "
			       "socket_path = \"/run/a/api.sock\" admin_socket_path = \"/run/admin/api.sock\" "
			       "authorized_delegates = [\"spiffe://example.org/d\"] "
			       "experimental { sync_interval = \"250ms\" use_sync_authorized_entries = false }",
			       plugins_with_disk_keys()),
		   CODE_OK);
	CHECK(config.agent->trust_bundle_is_spiffe && config.agent->syncs_whole);
	CHECK_NUM(config.agent->rebootstrap, REBOOTSTRAP_AUTO);
	CHECK_NUM(config.agent->rebootstrap_delay_s, 90);
	CHECK_NUM(config.agent->availability_target_s, 48 * HOUR_S);
	CHECK_STR(config.agent->workload_key_type, "rsa-2048");
	CHECK_STR(config.agent->agent_key_type, "rsa-4096");
	CHECK_NUM(config.agent->x509_cache_max, 7);
	CHECK_NUM(config.agent->jwt_cache_max, 8);
	CHECK_STR(config.agent->admin_socket_path, "/run/admin/api.sock");
	CHECK_STR(config.agent->delegates.items[0], "spiffe://example.org/d");
	CHECK_NUM(config.agent->sync_interval_ms, 250);
	CHECK_STR(config.agent->keys_path, path_of("keys/keys.json"));
}

AGENT_TEST(flags_override_the_file)
{
	struct config_agent_flags flags = no_flags();

	flags.server_address = "a.example.org, [::1],127.0.0.2";
	flags.server_port = 443;
	flags.trust_domain = "other.org";
	flags.join_token = "from-flag";
	flags.insecure_bootstrap = true;
	CHECK_CODE(load_file(config_text("join_token = \"from-file\" socket_path = \"/s\"", PLUGINS), flags), CODE_OK);
	CHECK_NUM(config.agent->servers.n, 3);
	CHECK_STR(config.agent->servers.items[0], "a.example.org");
	CHECK_STR(config.agent->servers.items[1], "::1");
	CHECK_NUM(config.agent->server_port, 443);
	CHECK_STR(config.trust_domain, "other.org");
	CHECK_STR(config.agent->join_token, "from-flag");
	CHECK_STR(config.socket_path, "/s");
}

AGENT_TEST(the_server_and_the_trust_domain_are_checked)
{
	static const char *const cases[][2] = {
		{ "server_port = 1 trust_domain = \"a\"", "server_address must be configured" },
		{ "server_address = \"s\" trust_domain = \"a\"", "server_port must be configured" },
		{ "server_address = \"s\" server_port = 1", "trust_domain must be configured" },
		{ "server_address = \"s:8081\" server_port = 1 trust_domain = \"a\"", "put the port in server_port" },
		{ "server_address = \"s\" server_port = 65536 trust_domain = \"a\"", "from 1 to 65535" },
		{ "server_address = \"s\" server_port = 1 trust_domain = \"A b\"", "could not parse trust_domain" },
	};

	for (size_t i = 0; i < LENGTH(cases); i++)
		CHECK_ERROR(
			load_file(FORMAT("agent { " INSECURE "%s } plugins { " PLUGINS "}", cases[i][0]), no_flags()),
			CODE_INVALID_ARGUMENT, cases[i][1]);
}

AGENT_TEST(invalid_keys_are_rejected)
{
	static const char *const cases[][2] = {
		{ "", "trust_bundle_path or trust_bundle_url must be configured" },
		{ INSECURE "trust_bundle_path = \"/b\"", "only one of insecure_bootstrap or trust_bundle_path" },
		{ "trust_bundle_path = \"/b\" trust_bundle_url = \"https://b\"", "only one of trust_bundle_url or" },
		{ "trust_bundle_url = \"http://b\"", "must start with https://" },
		{ "trust_bundle_url = \"https://b\" trust_bundle_unix_socket = \"/s\"", "must start with http://" },
		{ "trust_bundle_url = \"http://b?a&spire-x\" trust_bundle_unix_socket = \"/s\"", "start with spire-" },
		{ INSECURE "trust_bundle_format = \"der\"", "invalid value for trust_bundle_format" },
		{ INSECURE "rebootstrap_mode = \"auto\"", "can not be used with rebootstrapping" },
		{ INSECURE "rebootstrap_mode = \"often\"", "unknown rebootstrap mode" },
		{ INSECURE "join_token = \"t\" join_token_file = \"/t\"", "only one of join_token or join_token_file" },
		{ INSECURE "socket_path = \"/a/s\" admin_socket_path = \"/a/t\"", "admin socket cannot be in" },
		{ INSECURE "socket_path = \"/a/s\" admin_socket_path = \"/a/b/t\"", "admin socket cannot be in" },
		{ INSECURE "socket_path = \"/a/s\" admin_socket_path = \"/b/../a/t\"", "admin socket cannot be in" },
		{ INSECURE "authorized_delegates = [\"spiffe://other.org/d\"]",
		  "error validating authorized delegate" },
		{ INSECURE "availability_target = \"23h\"", "must be at least 24h" },
		{ INSECURE "x509_svid_cache_max_size = -1", "x509_svid_cache_max_size should not be negative" },
		{ INSECURE "workload_x509_svid_key_type = \"rsa-1024\"", "is unknown" },
		{ INSECURE "agent_svid_key_type = \"ec-p521\"",
		  "agent_svid_key_type: key type \"ec-p521\" is unknown" },
		{ INSECURE "agent_svid_key_type = \"ml-dsa-65\"", "ML-DSA" },
		{ INSECURE "workload_x509_svid_key_type = \"ML-DSA-44\"", "ML-DSA" },
		{ INSECURE NO_PUBLIC_API, "the agent would serve nothing" },
		{ "trust_bundle_configmap {}", "agent.trust_bundle_configmap = {...} (line 1) is not supported" },
		{ INSECURE "no_such_key = 1", "unknown configuration detected" },
	};

	for (size_t i = 0; i < LENGTH(cases); i++)
		CHECK_ERROR(load_config(cases[i][0], PLUGINS), CODE_INVALID_ARGUMENT, cases[i][1]);
}

AGENT_TEST(an_agent_without_public_apis_needs_another_consumer)
{
	CHECK_CODE(load_config(INSECURE NO_PUBLIC_API "admin_socket_path = \"/run/admin.sock\"", PLUGINS), CODE_OK);
	CHECK_CODE(load_config(INSECURE NO_PUBLIC_API, PLUGINS " SVIDStore \"x\" { plugin_cmd = \"/x\" }"), CODE_OK);
	CHECK_ERROR(
		load_config(INSECURE NO_PUBLIC_API, PLUGINS " SVIDStore \"x\" { plugin_cmd = \"/x\" enabled = false }"),
		CODE_INVALID_ARGUMENT, "the agent would serve nothing");
}

AGENT_TEST(invalid_plugins_are_rejected)
{
	static const char *const cases[][2] = {
		{ JOIN_TOKEN UNIX_ATTESTOR, "\"KeyManager\" constraint not satisfied" },
		{ KEYS_MEMORY UNIX_ATTESTOR, "\"NodeAttestor\" constraint not satisfied" },
		{ KEYS_MEMORY JOIN_TOKEN, "\"WorkloadAttestor\" constraint not satisfied" },
		{ PLUGIN_BLOCK("KeyManager", "disk", "") JOIN_TOKEN UNIX_ATTESTOR, "directory is required" },
		{ "KeyManager \"x\" { plugin_cmd = \"/x\" } " JOIN_TOKEN UNIX_ATTESTOR, "external KeyManagers" },
		{ KEYS_MEMORY PLUGIN_BLOCK("NodeAttestor", "k8s_psat", "") UNIX_ATTESTOR, "cluster is required" },
		{ WITH_ATTESTOR("k8s", "sigstore {}"), "sigstore = {...} (line 1) is not supported" },
		{ WITH_ATTESTOR("docker", "experimental { sigstore {} }"),
		  "sigstore = {...} (line 1) is not supported" },
		{ WITH_ATTESTOR("k8s", "kubelet_read_only_port = 1 kubelet_secure_port = 2"), "cannot use both" },
		{ WITH_ATTESTOR("k8s", "certificate_path = \"/c\""), "must be set together" },
		{ WITH_ATTESTOR("docker", "docker_socket_path = \"/s\""), "must start with unix:// or tcp://" },
		{ WITH_ATTESTOR("docker", "podman_socket_path_template = \"unix:///s\""), "must contain %d" },
		{ WITH_ATTESTOR("docker", "podman_socket_path_template = \"unix:///%d\""),
		  "needs use_rootless_podman" },
		{ WITH_ATTESTOR("docker", "container_id_cgroup_matchers = [\"/<id>\"]"), "use_new_container_locator" },
		{ WITH_ATTESTOR("docker", "use_new_container_locator = false container_id_cgroup_matchers = [\"/*\"]"),
		  "exactly once" },
	};

	for (size_t i = 0; i < LENGTH(cases); i++)
		CHECK_ERROR(load_config(INSECURE, cases[i][0]), CODE_INVALID_ARGUMENT, cases[i][1]);
}

AGENT_TEST(a_join_token_overrides_the_configured_node_attestor)
{
	const char *plugins = KEYS_MEMORY PLUGIN_BLOCK("NodeAttestor", "k8s_psat", "cluster = \"c\"") UNIX_ATTESTOR;

	CHECK_CODE(load_config(INSECURE, plugins), CODE_OK);
	CHECK_STR(node_attestor_of(&config).name, "k8s_psat");
	CHECK_CODE(load_config(INSECURE "join_token = \"t\"", plugins), CODE_OK);
	CHECK_STR(node_attestor_of(&config).name, "join_token");
}

AGENT_TEST(a_disabled_workload_attestor_is_not_used)
{
	CHECK_CODE(load_config(INSECURE, "WorkloadAttestor \"docker\" { enabled = false } " PLUGINS), CODE_OK);
	CHECK_STR(config.agent->workload_attestors->name, "unix");
	CHECK(config.agent->workload_attestors->next == NULL);
}
