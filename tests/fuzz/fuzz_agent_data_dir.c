/* SPDX-License-Identifier: Apache-2.0 */
/* The files in the agent's data directory. The parts of the input (see input_part) are agent-data.json and keys.json.
 * If the first part is "DER", the others are an SVID, a root certificate and a private key, which the target encodes.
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
		put_certificate(&data, "{\"svid\":[\"", second);
		put_certificate(&data, "\"],\"bundle\":[\"", input_part(&rest));
		buf_puts(&data, "\"]}");
		buf_puts(&keys, "{\"keys\":{\"agent-svid-A\":\"");
		buf_base64(&keys, rest.data, rest.len, 0);
		buf_puts(&keys, "\"}}");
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

/* Loads the files, and appends the SVID and the bundle to `state`. */
static enum code load(struct agent *agent, struct buf *state)
{
	struct err err = { 0 };
	enum code rc;

	key_table_done(&agent->keys);
	former_keys_forget(agent);
	arena_free(agent->own.arena);
	agent->own = (struct node_svid){ 0 };
	agent->has_cached_bundle = false;
	rc = data_dir_load(agent, &err);
	assert(rc == CODE_OK || err.text[0] != '\0');
	TRY(rc);
	if (agent->own.n_chain > 0)
		buf_printf(state, "%s %d ", agent->own.spiffe_id, agent->own.can_reattest);
	for (size_t i = 0; i < agent->own.n_chain; i++)
		buf_append(state, agent->own.chain[i].data, agent->own.chain[i].len);
	for (size_t i = 0; agent->has_cached_bundle && i < agent->trusted->n_x509_authorities; i++) {
		const Pb__X509Certificate *root = agent->trusted->x509_authorities[i];

		buf_append(state, root->asn1.data, root->asn1.len);
	}
	return CODE_OK;
}

/* Opening an agent creates TLS contexts, which is too slow to repeat for each input. */
static void open_agent(struct agent *agent)
{
	static const char *servers[] = { "127.0.0.1:1" };
	static char data_dir[128], keys_path[128];
	static struct config_agent keys = { .addresses = { .items = servers, .n = 1 }, .keys_path = keys_path };
	static struct config config = { .trust_domain = "example.org", .data_dir = data_dir, .agent = &keys };
	struct err err;

	setenv("RUNTIME_DIRECTORY", test_dir(), 1);
	log_set_level(LOG_FATAL);
	snprintf(data_dir, sizeof data_dir, "%s/data", test_dir());
	snprintf(keys_path, sizeof keys_path, "%s/data/keys.json", test_dir());
	*agent = (struct agent){ .config = &config, .pool = conn_pool_new(loop_new("fuzz")) };
	assert(agent_open(agent, &err) == CODE_OK);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct agent agent;
	OWN_BUF first = { 0 }, second = { 0 };
	struct err err;

	if (agent.config == NULL)
		open_agent(&agent);
	write_files((struct span){ data, size });
	if (load(&agent, &first) != CODE_OK || first.len == 0)
		return 0;
	if (agent.own.n_chain > 0)
		check_svid(&agent);
	assert(data_dir_store(&agent, &err) == CODE_OK);
	assert(key_file_write(agent.config->agent->keys_path, &agent.keys, &err) == CODE_OK);
	assert(load(&agent, &second) == CODE_OK && input_equal(buf_span(&first), buf_span(&second)));
	return 0;
}
