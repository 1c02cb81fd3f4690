/* SPDX-License-Identifier: Apache-2.0 */
/* The files in the agent's data directory. The parts of the input (see input_part) are agent-data.json and keys.json.
 * If the first part is "DER", the others are a private key, an SVID and a root certificate, which the target encodes.
 * This lets mutations get past two layers of base64.
 *
 * The agent starts with an SVID only if the SVID is of its trust domain and the agent has the key. After the agent has
 * rewritten the files, it reads the same SVID and bundle from them. */
#include "agent/sync/inside.h"
#include "base/log.h"
#include "bundle/pem.h"
#include "fuzz/input.h"

static void put_certificate(struct buf *out, const char *before, struct span der)
{
	OWN_BUF pem = { 0 };

	pem_write(&pem, "CERTIFICATE", der);
	buf_puts(out, before);
	buf_base64(out, pem.data, pem.len, 0);
}

static void write_files(struct span rest)
{
	struct span first = input_part(&rest), second = input_part(&rest);
	OWN_BUF data = { 0 }, keys = { 0 };

	if (input_equal(first, input_text("DER"))) {
		buf_puts(&keys, "{\"keys\":{\"agent-svid-A\":\"");
		buf_base64(&keys, second.data, second.len, 0);
		buf_puts(&keys, "\"}}");
		put_certificate(&data, "{\"svid\":[\"", input_part(&rest));
		put_certificate(&data, "\"],\"bundle\":[\"", rest);
		buf_puts(&data, "\"]}");
		first = buf_span(&data);
		second = buf_span(&keys);
	}
	input_write("data", "agent-data.json", first);
	input_write("data", "keys.json", second.len > 0 ? second : input_text("{}"));
}

static void check_svid(const struct agent *agent)
{
	const uint8_t *der = agent->own.chain[0].data;
	X509 *leaf = d2i_X509(NULL, &der, (long)agent->own.chain[0].len);
	const struct key_entry *key = key_table_find(&agent->keys, agent->own.key_id);
	const char *path = agent->own.spiffe_id + strlen("spiffe://example.org");

	assert(strncmp(agent->own.spiffe_id, "spiffe://example.org", strlen("spiffe://example.org")) == 0);
	assert(path[0] == '/' || path[0] == '\0');
	assert(leaf != NULL && key != NULL && X509_check_private_key(leaf, key->key) == 1);
	X509_free(leaf);
}

/* Starts an agent on the files, and appends its SVID and bundle to `state`. */
static enum code start(const struct config *config, bool rewrite, struct buf *state)
{
	static struct conn_pool *pool;
	static struct agent agent;
	struct err err = { 0 };
	enum code rc;

	if (pool == NULL)
		pool = conn_pool_new(loop_new("fuzz"));
	agent = (struct agent){ .config = config, .pool = pool };
	rc = agent_open(&agent, &err);
	assert(rc == CODE_OK || err.text[0] != '\0');
	if (rc == CODE_OK && agent.own.n_chain > 0) {
		check_svid(&agent);
		buf_printf(state, "%s %d ", agent.own.spiffe_id, agent.own.can_reattest);
	}
	for (size_t i = 0; rc == CODE_OK && i < agent.own.n_chain; i++)
		buf_append(state, agent.own.chain[i].data, agent.own.chain[i].len);
	for (size_t i = 0; rc == CODE_OK && agent.has_cached_bundle && i < agent.trusted->n_x509_authorities; i++)
		buf_append(state, agent.trusted->x509_authorities[i]->asn1.data,
			   agent.trusted->x509_authorities[i]->asn1.len);
	if (rewrite && state->len > 0) {
		assert(data_dir_store(&agent, &err) == CODE_OK);
		assert(key_file_write(config->agent->keys_path, &agent.keys, &err) == CODE_OK);
	}
	agent_close(&agent);
	return rc;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const char *servers[] = { "127.0.0.1" };
	static struct config_agent agent = { .servers = { .items = servers, .n = 1 }, .jwt_cache_max = 1 };
	static struct config config = { .trust_domain = "example.org", .agent = &agent };
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF first = { 0 }, second = { 0 };

	setenv("RUNTIME_DIRECTORY", test_dir(), 1);
	log_set_level(LOG_FATAL);
	config.data_dir = arena_printf(arena, "%s/data", test_dir());
	agent.keys_path = arena_printf(arena, "%s/keys.json", config.data_dir);
	write_files((struct span){ data, size });
	if (start(&config, true, &first) != CODE_OK || first.len == 0)
		return 0;
	assert(start(&config, false, &second) == CODE_OK && input_equal(buf_span(&first), buf_span(&second)));
	return 0;
}
