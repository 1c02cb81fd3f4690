/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's data directory, its two KeyManagers and its bootstrap bundle. The files in agent_data were written
 * by the named releases after an attestation to a temporary server, so their keys protect nothing. */
#include "agent/sync/inside.h"
#include "base/pem_text.h"
#include "bundle/jwks.h"
#include "bundle/pem.h"

#include "lib/fake_http.h"

#define DATA_FILE "data/agent-data.json"
#define KEYS_FILE "keys/keys.json"

static enum code start_with_disk_keys(void)
{
	return open_agent(INSECURE, plugins_with_disk_keys());
}

static EVP_PKEY *next_key(void)
{
	EVP_PKEY *key;

	CHECK_CODE(svid_key_next(&agent, &key, &err), CODE_OK);
	return key;
}

/* Does what the agent does with a server's response, and returns the certificate. */
static struct span obtain_svid(const struct test_ca *ca, bool reattestable)
{
	OWN(X509) cert = new_svid(ca, AGENT_ID, next_key(), HOUR_S);
	const struct span chain[] = { der_of(cert), ca->der };

	trust_bundle(&agent, new_bundle(TD, ca));
	agent.has_cached_bundle = true;
	CHECK_CODE(own_svid_set(&agent, chain, LENGTH(chain), reattestable, &err), CODE_OK);
	CHECK_CODE(data_dir_store(&agent, &err), CODE_OK);
	return chain[0];
}

static bool trusts_only(const struct test_ca *ca)
{
	return agent.trusted != NULL && agent.trusted->n_x509_authorities == 1 &&
	       same_bytes(pb_span(agent.trusted->x509_authorities[0]->asn1), ca->der);
}

/* --- the data directory --- */

AGENT_TEST(a_new_agent_creates_its_directories_and_has_no_state)
{
	CHECK_CODE(start_with_disk_keys(), CODE_OK);
	CHECK(exists(path_of("data")) && exists(path_of("keys")));
	CHECK(agent.own.n_chain == 0 && !agent.has_cached_bundle);
}

AGENT_TEST(the_svid_and_the_bundle_survive_a_restart)
{
	const struct test_ca *ca = new_ca("one");

	CHECK_CODE(start_with_disk_keys(), CODE_OK);
	for (int reattestable = 0; reattestable < 2; reattestable++) {
		struct span svid = obtain_svid(ca, reattestable);

		CHECK_CODE(start_with_disk_keys(), CODE_OK);
		CHECK_STR(agent.own.spiffe_id, AGENT_ID);
		CHECK_NUM(agent.own.n_chain, 2);
		CHECK(same_bytes(agent.own.chain[0], svid) && same_bytes(agent.own.chain[1], ca->der));
		CHECK_NUM(agent.own.not_after_s, now_s + HOUR_S);
		CHECK_NUM(agent.own.can_reattest, reattestable);
		CHECK(agent.has_cached_bundle && trusts_only(ca));
	}
	CHECK_NUM(mode_of(path_of(KEYS_FILE)), 0600);
	CHECK_NUM(mode_of(path_of(DATA_FILE)), 0600);
}

AGENT_TEST(a_bootstrap_bundle_is_not_stored)
{
	CHECK_CODE(start_with_disk_keys(), CODE_OK);
	trust_bundle(&agent, new_bundle(TD, new_ca("one")));
	CHECK_CODE(data_dir_store(&agent, &err), CODE_OK);
	CHECK_STR(read_text(DATA_FILE), "{\"svid\":[],\"bundle\":[],\"reattestable\":false,\"order_cutoff\":0}");
}

AGENT_TEST(a_corrupt_data_file_is_an_error)
{
	static const char *const texts[] = {
		"", "{\"svid\":[", "{\"svid\":[7]}", "{\"bundle\":[\"not base64\"]}", "{\"bundle\":[\"bm90IFBFTQ==\"]}",
	};

	for (size_t i = 0; i < LENGTH(texts); i++) {
		write_text(DATA_FILE, texts[i]);
		CHECK_ERROR(start_with_disk_keys(), CODE_DATA_LOSS, "agent-data.json is corrupt");
	}
}

/* --- key types --- */

static void store_svid_with_key(enum key_type type)
{
	OWN(EVP_PKEY) key = NULL;

	CHECK_CODE(start_with_disk_keys(), CODE_OK);
	CHECK_CODE(key_generate(type, &key, &err), CODE_OK);
	key_table_put(&agent.keys, "agent-svid-A", key, true);
	obtain_svid(new_ca("one"), true);
}

static void check_key_types(const char *keys, const char *plugins, enum key_type own, enum key_type workload)
{
	CHECK_CODE(open_agent(FORMAT(INSECURE "%s", keys), plugins), CODE_OK);
	CHECK_NUM(agent.own_key_type, own);
	CHECK_NUM(agent.workload_key_type, workload);
}

AGENT_TEST(new_keys_keep_the_stored_type_unless_a_type_is_set)
{
	const char *disk = plugins_with_disk_keys();

	check_key_types("", disk, KEY_EC_P256, KEY_EC_P256);
	check_key_types("agent_svid_key_type = \"ec-p384\"", disk, KEY_EC_P384, KEY_EC_P384);
	store_svid_with_key(KEY_EC_P384);
	check_key_types("", disk, KEY_EC_P384, KEY_EC_P384);
	check_key_types("", PLUGINS, KEY_EC_P384, KEY_EC_P384); /* KeyManager "memory" has only the certificate */
	check_key_types("agent_svid_key_type = \"ec-p256\"", disk, KEY_EC_P256, KEY_EC_P256);
	check_key_types("workload_x509_svid_key_type = \"ec-p256\"", disk, KEY_EC_P384, KEY_EC_P256);
	write_text(DATA_FILE, "{\"svid\":null}"); /* after a denial */
	check_key_types("", disk, KEY_EC_P384, KEY_EC_P384);
}

AGENT_TEST(workloads_do_not_inherit_an_rsa_key_type)
{
	store_svid_with_key(KEY_RSA_2048);
	check_key_types("", plugins_with_disk_keys(), KEY_RSA_2048, KEY_EC_P256);
}

/* --- files of other agents --- */

/* Returns the contents of agent-data.json. */
static const char *copy_files_of(const char *release)
{
	write_bytes(KEYS_FILE, read_path(FORMAT("tests/unit/agent_data/%s/keys.json", release)));
	write_bytes(DATA_FILE, read_path(FORMAT("tests/unit/agent_data/%s/agent-data.json", release)));
	return read_text(DATA_FILE);
}

AGENT_TEST(the_files_of_spire_agent_are_read)
{
	copy_files_of("spire-1.13.3");
	CHECK_CODE(start_with_disk_keys(), CODE_OK);
	CHECK_NUM(agent.own.n_chain, 1);
	CHECK_HAS(agent.own.spiffe_id, "spiffe://example.org/spire/agent/join_token/");
	CHECK(agent.has_cached_bundle && !agent.own.can_reattest);

	/* SPIRE Agent writes null for a deleted SVID. */
	write_text(DATA_FILE, "{\"svid\":null,\"bundle\":null,\"reattestable\":false,\"bootstrap_use\":0}");
	CHECK_CODE(start_with_disk_keys(), CODE_OK);
	CHECK(agent.own.n_chain == 0 && !agent.has_cached_bundle);
}

AGENT_TEST(the_files_of_0_2_0_are_read_and_written_back_unchanged)
{
	const char *data = copy_files_of("trefoil-0.2.0");
	struct config_agent_flags flags = no_flags();

	flags.trust_domain = "prod.example.org";
	CHECK_CODE(load_file(config_text(INSECURE, plugins_with_disk_keys()), flags), CODE_OK);
	CHECK_CODE(config_plugins(&config, arena, &notes, &err), CODE_OK);
	agent = (struct agent){ .config = &config, .pool = pool };
	CHECK_CODE(agent_open(&agent, &err), CODE_OK);
	CHECK_NUM(agent.own.n_chain, 1);
	CHECK_HAS(agent.own.spiffe_id, "spiffe://prod.example.org/spire/agent/join_token/");
	CHECK_NUM(unlink(path_of(DATA_FILE)), 0);
	CHECK_CODE(data_dir_store(&agent, &err), CODE_OK);
	CHECK_STR(read_text(DATA_FILE), data);
}

AGENT_TEST(an_svid_of_another_trust_domain_is_ignored)
{
	copy_files_of("trefoil-0.2.0");
	CHECK_CODE(start_with_disk_keys(), CODE_OK);
	CHECK_NUM(agent.own.n_chain, 0);
}

/* --- KeyManagers --- */

AGENT_TEST(each_svid_gets_a_new_key_in_the_other_slot)
{
	static const char *const slots[] = { "agent-svid-A", "agent-svid-B", "agent-svid-A" };
	const struct test_ca *ca = new_ca("one");
	OWN(EVP_PKEY) first = NULL;

	CHECK_CODE(start_with_disk_keys(), CODE_OK);
	first = EVP_PKEY_dup(next_key());
	for (size_t i = 0; i < LENGTH(slots); i++) {
		CHECK_NUM(EVP_PKEY_eq(next_key(), first), i == 0);
		obtain_svid(ca, false);
		CHECK_STR(agent.own.key_id, slots[i]);
	}
}

AGENT_TEST(a_restart_during_a_renewal_keeps_the_current_svid)
{
	const struct test_ca *ca = new_ca("one");

	CHECK_CODE(start_with_disk_keys(), CODE_OK);
	for (int slot = 0; slot < 2; slot++) {
		struct span svid = obtain_svid(ca, false);

		next_key();
		CHECK_CODE(data_dir_store(&agent, &err), CODE_OK);
		CHECK_CODE(start_with_disk_keys(), CODE_OK);
		CHECK(agent.own.n_chain > 0 && same_bytes(agent.own.chain[0], svid));
	}
}

AGENT_TEST(a_corrupt_key_file_is_an_error)
{
	write_text(KEYS_FILE, "{\"keys\": {\"agent-svid-A\": \"AAAA\"}}");
	CHECK_ERROR(start_with_disk_keys(), CODE_INTERNAL, "unable to parse key \"agent-svid-A\"");
}

AGENT_TEST(with_keys_in_memory_only_the_bundle_survives_a_restart)
{
	const struct test_ca *ca = new_ca("one");

	CHECK_CODE(open_agent(INSECURE, PLUGINS), CODE_OK);
	CHECK(agent.cache->kept == NULL); /* workloads' keys are not saved either */
	obtain_svid(ca, true);
	CHECK(!exists(path_of(KEYS_FILE)) && !exists(path_of("data/keys.json")));
	CHECK_CODE(open_agent(INSECURE, PLUGINS), CODE_OK);
	CHECK(agent.own.n_chain == 0 && trusts_only(ca));
	CHECK(logged("SVID recovered, but no SVID key found"));
}

/* --- the bootstrap bundle --- */

static enum code bootstrap_task(void *arg __attribute__((unused)))
{
	return bootstrap(&agent, &err);
}

static const char *pem_of(const struct test_ca *ca)
{
	OWN_BUF text = { 0 };

	pem_write(&text, "CERTIFICATE", ca->der);
	return FORMAT("%s", buf_text(&text));
}

static enum code bootstrap_from(const char *format, const char *contents)
{
	const char *path = write_text("bundle", contents);
	const char *keys = FORMAT("trust_bundle_path = \"%s\" trust_bundle_format = \"%s\"", path, format);

	CHECK_CODE(open_agent(keys, PLUGINS), CODE_OK);
	return run_task(bootstrap_task, NULL);
}

AGENT_TEST(a_bootstrap_bundle_is_read_in_both_formats)
{
	const struct test_ca *ca = new_ca("one");
	OWN_BUF jwks = { 0 };

	CHECK_CODE(bootstrap_from("pem", pem_of(ca)), CODE_OK);
	CHECK(trusts_only(ca) && !agent.has_cached_bundle);
	CHECK_CODE(jwks_write(new_bundle(TD, ca), JWKS_SPIRE, &jwks, &err), CODE_OK);
	CHECK_CODE(bootstrap_from("spiffe", buf_text(&jwks)), CODE_OK);
	CHECK(trusts_only(ca));

	CHECK_ERROR(bootstrap_from("pem", buf_text(&jwks)), CODE_INVALID_ARGUMENT, "trust_bundle_format is pem");
	CHECK_ERROR(bootstrap_from("spiffe", pem_of(ca)), CODE_INVALID_ARGUMENT, "trust_bundle_format is spiffe");
	CHECK_ERROR(bootstrap_from("spiffe", "{\"keys\": []}"), CODE_INVALID_ARGUMENT, "no certificates found");
}

AGENT_TEST(the_bootstrap_bundle_is_read_again_for_each_attempt)
{
	const struct test_ca *one = new_ca("one"), *two = new_ca("two");

	CHECK_CODE(bootstrap_from("pem", pem_of(one)), CODE_OK);
	CHECK_NUM(unlink(path_of("bundle")), 0);
	CHECK_ERROR(run_task(bootstrap_task, NULL), CODE_INVALID_ARGUMENT, "could not parse trust bundle");
	CHECK(trusts_only(one)); /* an error must not turn verification off */
	write_text("bundle", pem_of(two));
	CHECK_CODE(run_task(bootstrap_task, NULL), CODE_OK);
	CHECK(trusts_only(two));
}

AGENT_TEST(the_bootstrap_bundle_is_downloaded_through_a_unix_socket)
{
	const struct test_ca *ca = new_ca("one");
	const char *keys = FORMAT("trust_bundle_url = \"http://localhost/bundle?key=secret\" "
				  "trust_bundle_unix_socket = \"%s\"",
				  fake_http_start_unix("bundle.sock"));

	CHECK_CODE(open_agent(keys, PLUGINS), CODE_OK);
	fake_http_respond(503, "not ready");
	CHECK_ERROR(run_task(bootstrap_task, NULL), CODE_UNAVAILABLE, "503");
	CHECK(strstr(err.text, "secret") == NULL);

	fake_http_respond(200, pem_of(ca));
	CHECK_CODE(run_task(bootstrap_task, NULL), CODE_OK);
	CHECK(trusts_only(ca));
	CHECK_HAS(http.requests, "GET /bundle?key=secret&spiffe-trust-domain=example.org&spire-attest-mode=bootstrap&");
	CHECK_HAS(http.requests, "&spire-connection-attempts=2&");
}
