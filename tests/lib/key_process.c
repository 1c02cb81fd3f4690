/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/key_process.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/io_source.h"
#include "ca/x509.h"
#include "config/settings.h"
#include "lib/test.h"

#include <openssl/x509.h>

#include <stdlib.h>

static struct key_fixture fixture;
static struct arena *arena;
static struct err err;

static void must(enum code rc)
{
	if (rc == CODE_OK)
		return;
	fprintf(stderr, "%s\n", err.text);
	abort();
}

static void write_file(const char *name, struct span bytes)
{
	must(file_replace(arena_printf(arena, "%s/%s", test_dir(), name), bytes, NULL, &err));
}

static void write_upstream_ca(void)
{
	const struct x509_ca_subject subject = { .common_name = "root" };
	OWN_STRUCT(key) key = NULL;
	OWN(EVP_PKEY) pair = NULL;
	struct x509_svid root;
	OWN_BUF der = { 0 };

	must(key_generate(KEY_EC_P256, &pair, &err));
	must(key_of_pair(pair, &key, &err));
	must(x509_self_sign(key, &subject, "example.org", 3650L * 86400, clock_wall_s(), arena, &root, &err));
	must(key_private_der(pair, &der, &err));
	write_file("ca.crt", root.cert);
	write_file("ca.key", buf_span(&der));
}

static void load_config(void)
{
	struct span text;
	const struct io_reader source = io_from_span(&text);
	struct config_flags flags = { "server.conf", false, "", "", "", "", "", "", "", .source = &source };
	struct config_notes notes;
	const char *file;

	file = arena_printf(arena,
			    "server { trust_domain = \"example.org\" data_dir = \"%1$s\" }\n"
			    "plugins { KeyManager \"disk\" { plugin_data { keys_path = \"%1$s/keys.json\" } }\n"
			    "UpstreamAuthority \"disk\" { plugin_data {\n"
			    "cert_file_path = \"%1$s/ca.crt\" key_file_path = \"%1$s/ca.key\" } } }\n",
			    test_dir());
	text = (struct span){ (const uint8_t *)file, strlen(file) };
	flags.settings = "\"server.ca_ttl\" = \"24h\"\n";
	must(config_load(&flags, arena, &fixture.config, &notes, &err));
	must(config_plugins(&fixture.config, arena, &notes, &err));
}

static void create_keys(void)
{
	static const uint8_t node[KEY_NODE_SIZE] = "node";
	struct key_session session = { &fixture.config };
	const struct span none = { node, 0 };
	OWN_BUF reply = { 0 };

	must(key_request_handle(&session, &(struct key_request){ KEY_OP_CLAIM }, (struct span){ node, sizeof node },
				&reply, &err));
	for (uint32_t slot = 0; slot < KEY_SLOTS; slot++) {
		OWN(EVP_PKEY) key = NULL;

		reply.len = 0;
		must(key_request_handle(&session, &(struct key_request){ KEY_OP_PREPARE, slot }, none, &reply, &err));
		key = d2i_PUBKEY(NULL, &(const uint8_t *){ reply.data }, (long)reply.len);
		must(key_subject_key_id(key, fixture.key_ids[slot], &err));
		must(key_request_handle(&session, &(struct key_request){ KEY_OP_NOTED, slot }, none, &reply, &err));
	}
}

const struct key_fixture *key_fixture(void)
{
	if (arena == NULL) {
		arena = arena_new();
		write_upstream_ca();
		write_file(SETTINGS_APPROVED_FILE, (struct span){ (const uint8_t *)"\n", 1 });
		load_config();
		create_keys();
	}
	return &fixture;
}
