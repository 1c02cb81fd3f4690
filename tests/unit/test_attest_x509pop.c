/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestor "x509pop": its keys. What it judges: test_x509pop.c; whole attestations: t_main.py. */
#include "api/attest/attest_x509pop.c" /* first: what is in it has names that the tests have, too */

#include "lib/load_config.h"

#define X509POP(data) MEMORY "NodeAttestor x509pop { plugin_data { " data " } }"

TEST(keys_are_read)
{
	const struct attestor *attestor;
	const struct keys *keys;

	check_plugins(X509POP("mode = \"m\" ca_bundle_path = \"c\" ca_bundle_paths = [\"d\", \"e\"] "
			      "agent_path_template = \"t\" spiffe_prefix = \"/p\" max_intermediates = 3 verify_client_ip = true"),
		      NULL);
	attestor = config.attestors;
	keys = attestor->keys;
	CHECK_STR(attestor->type, "x509pop");
	CHECK(attestor->next == NULL);
	CHECK_NUM(attestor->files.n, 3);
	CHECK_STR(attestor->files.items[0], "c");
	CHECK_STR(attestor->files.items[2], "e");
	CHECK_STR(keys->mode, "m");
	CHECK_STR(keys->agent_path_template, "t");
	CHECK_STR(keys->spiffe_prefix, "/p");
	CHECK_NUM(keys->max_intermediates, 3);
	CHECK_NUM(keys->verify_client_ip, TRI_TRUE);
}

TEST(an_empty_prefix_is_one)
{
	check_plugins(X509POP("spiffe_prefix = \"\" agent_path_template = \"\""), NULL);
	CHECK_STR(((const struct keys *)config.attestors->keys)->spiffe_prefix, "");
	CHECK(((const struct keys *)config.attestors->keys)->agent_path_template == NULL);
}

TEST(mistakes_are_told)
{
	struct attestor *attestor;

	check_plugins(X509POP("max_intermediates = -1"),
		      "failed to configure plugin \"x509pop\": rpc error: code = InvalidArgument desc = max_intermediates and "
		      "max_rsa_key_size must not be negative");
	check_plugins(X509POP("mode = \"m\""), NULL);
	attestor = config.attestors;
	CHECK_CODE(attest_open(&config, attestor, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "failed to configure plugin \"x509pop\": rpc error: code = InvalidArgument desc = mode can only be "
			    "either spiffe or external_pki");
	attest_close(attestor);
}
