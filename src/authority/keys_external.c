/* SPDX-License-Identifier: Apache-2.0 */
/* KeyManagers that are external plugins. Each signature is a call. The public keys are cached here, so everything that
 * needs no signature continues while the plugin is down.
 *
 * In the plugin's key store, a new key destroys the former key of its name. Nodes may share a store, so each node has
 * names of its own, such as "3fa9c2d1-xA". A node whose journal has a key under other names keeps those names. Then no
 * key is left behind, and SPIRE finds the current keys after a rollback. */
#include "authority/slots.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/rand.h"
#include "ca/key_manager.h"
#include "config/plugin.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"

#include <openssl/err.h>
#include <openssl/x509.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { CALL_MS = 30 * 1000 }; /* as in SPIRE */
enum { GENERATE_MS = 2 * 60 * 1000 }; /* an HSM can take more than 30 s for an RSA key */
enum { ID_MAX = 128, NODE_PREFIX_LEN = 8 }; /* gcp_kms leaves room for 12 characters */

struct holder {
	struct key_manager manager; /* first: what the others see */
	const char *name;
	struct external *plugin;
	struct naming {
		char prefix[ID_MAX / 2];
		bool is_short; /* "xA" follows the prefix, instead of SPIRE's "x509-CA-A" */
	} naming;
	pthread_mutex_t lock; /* for the table */
	struct named {
		char *id;
		struct key *key;
	} *keys;
	size_t n;
};

/* What a key knows of its other half. */
struct half {
	struct holder *holder;
	char *id, *fingerprint;
};

static struct holder *holder_of(struct key_manager *manager)
{
	return LIST_ITEM(manager, struct holder, manager);
}

/* --- names --- */

static const char *name_suffix(const char *id, bool is_short)
{
	static const char *const suffixes[KEY_SLOTS] = { "xA", "xB", "jA", "jB" };

	for (size_t i = 0; is_short && i < KEY_SLOTS; i++)
		if (strcmp(key_slot_name(i), id) == 0)
			return suffixes[i];
	return id;
}

static const char *id_there(const struct holder *holder, const char *id, char out[ID_MAX])
{
	snprintf(out, ID_MAX, "%s%s", holder->naming.prefix, name_suffix(id, holder->naming.is_short));
	return out;
}

/* Finds the naming under which the key `id` has that name. */
static bool parse_naming(const char *name, const char *id, struct naming *out)
{
	for (int is_short = 0; is_short < 2; is_short++) {
		size_t len = strlen(name), suffix_len = strlen(name_suffix(id, is_short));

		if (len < suffix_len || len - suffix_len >= sizeof out->prefix ||
		    strcmp(name + len - suffix_len, name_suffix(id, is_short)) != 0)
			continue;
		snprintf(out->prefix, sizeof out->prefix, "%.*s", (int)(len - suffix_len), name);
		out->is_short = is_short;
		return true;
	}
	return false;
}

/* `import spire -publish` creates keys before there is a node. */
static struct naming new_naming(const char *node)
{
	struct naming naming = { .is_short = true };
	uint32_t random;

	if (node[0] != '\0') {
		snprintf(naming.prefix, sizeof naming.prefix, "%.*s-", NODE_PREFIX_LEN, node);
	} else {
		rand_bytes(&random, sizeof random);
		snprintf(naming.prefix, sizeof naming.prefix, "%0*x-", NODE_PREFIX_LEN, random);
	}
	return naming;
}

/* --- one key --- */

static enum code sign(void *ctx, enum digest digest, struct span hashed, uint8_t *out, size_t *out_len, struct err *err)
{
	static const int32_t algorithms[] = { [DIGEST_SHA256] = 5, [DIGEST_SHA384] = 6, [DIGEST_SHA512] = 7 };
	const struct half *half = ctx;
	const char *name = half->holder->name;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__PluginSignRequest request = PB__PLUGIN_SIGN_REQUEST__INIT;
	Pb__PluginSignResponse *answer;

	request.key_id = half->id;
	request.data = (ProtobufCBinaryData){ hashed.len, (uint8_t *)hashed.data };
	request.hash_algorithm = algorithms[digest];
	TRY(external_call(half->holder->plugin, "SignData", &request, &pb__plugin_sign_response__descriptor, arena, (void **)&answer,
			  clock_mono_ms() + CALL_MS, err));
	if (answer->signature.len == 0 || answer->signature.len > SIGNATURE_MAX)
		return err_set(err, CODE_INTERNAL, "keymanager(%s): plugin response missing signature data", name);
	if (strcmp(answer->key_fingerprint, half->fingerprint) != 0)
		return err_set(err, CODE_INTERNAL, "keymanager(%s): fingerprint \"%s\" on key \"%s\" does not match \"%s\"", name,
			       answer->key_fingerprint, half->id, half->fingerprint);
	memcpy(out, answer->signature.data, answer->signature.len);
	*out_len = answer->signature.len;
	return CODE_OK;
}

static void find_state(const struct external_state *state, void *ctx)
{
	struct err *err = ctx;

	if (strcmp(state->type, "KeyManager") == 0 && !state->runs)
		err_set(err, CODE_UNAVAILABLE, "keymanager(%s) is not running: %s", state->name, state->why);
}

static enum code check_key(void *ctx __attribute__((unused)), struct err *err)
{
	struct err found = { 0 };

	external_each(find_state, &found);
	return found.code == CODE_OK ? CODE_OK : err_set(err, found.code, "%s", found.text);
}

static void release(void *ctx)
{
	struct half *half = ctx;

	free(half->id);
	free(half->fingerprint);
	free(half);
}

/* What the plugin says of a key, checked as SPIRE does. */
static enum code take_key(struct holder *holder, const Pb__PluginPublicKey *from, struct key **out, struct err *err)
{
	struct half half = { holder, from == NULL ? NULL : xstrdup(from->id), from == NULL ? NULL : xstrdup(from->fingerprint) };
	struct half *ctx = xmemdup(&half, sizeof half);
	const struct key_holder how = { sign, check_key, release, ctx };
	const uint8_t *at = from == NULL ? NULL : from->pkix_data.data;
	OWN(EVP_PKEY) public_key = NULL;
	enum code rc;

	if (from == NULL || from->id[0] == '\0' || from->pkix_data.len == 0)
		rc = err_set(err, CODE_INTERNAL, "keymanager(%s): plugin response missing %s", holder->name,
			     from == NULL ? "public key" : from->id[0] == '\0' ? "public key ID" : "public key PKIX data");
	else if ((public_key = d2i_PUBKEY(NULL, &at, (long)from->pkix_data.len)) == NULL)
		rc = err_set(err, CODE_INTERNAL, "keymanager(%s): unable to parse public key PKIX data of \"%s\"", holder->name, from->id);
	else
		rc = key_held_elsewhere(public_key, &how, out, err);
	ERR_clear_error();
	if (rc != CODE_OK)
		release(ctx);
	return rc;
}

/* --- the table --- */

static struct named *find(struct holder *holder, const char *id) /* under the lock */
{
	for (size_t i = 0; i < holder->n; i++)
		if (strcmp(holder->keys[i].id, id) == 0)
			return &holder->keys[i];
	return NULL;
}

static void keep(struct holder *holder, const char *id, struct key *key) /* takes the reference */
{
	struct named *named;

	pthread_mutex_lock(&holder->lock);
	named = find(holder, id);
	if (named == NULL) {
		holder->keys = xrealloc(holder->keys, (holder->n + 1) * sizeof *holder->keys);
		named = &holder->keys[holder->n++];
		*named = (struct named){ .id = xstrdup(id) };
	}
	key_unref(named->key);
	named->key = key;
	pthread_mutex_unlock(&holder->lock);
}

/* --- the manager --- */

static struct naming choose_naming(const struct holder *holder, const char *node, const struct key_claim *known,
				   size_t n)
{
	struct naming naming;

	for (size_t k = 0; k < n; k++)
		for (const struct named *named = holder->keys; named < holder->keys + holder->n; named++)
			if (key_claim_matches(&known[k], key_public(named->key)) &&
			    parse_naming(named->id, known[k].id, &naming))
				return naming;
	return new_naming(node);
}

/* Lists all keys of the store. The journal knows which of them are this node's. */
static enum code claim(struct key_manager *manager, const char *node, const struct key_claim *known, size_t n,
		       struct err *err)
{
	struct holder *holder = holder_of(manager);
	OWN_STRUCT(arena) arena = arena_new();
	Pb__PluginPublicKeysRequest request = PB__PLUGIN_PUBLIC_KEYS_REQUEST__INIT;
	Pb__PluginPublicKeysResponse *answer;
	enum code rc =
		external_call(holder->plugin, "GetPublicKeys", &request, &pb__plugin_public_keys_response__descriptor,
			      arena, (void **)&answer, clock_mono_ms() + CALL_MS, err);

	if (rc != CODE_OK)
		return rc == CODE_CANCELLED ? rc : err_wrap(err, CODE_UNAVAILABLE, "cannot list the keys");
	for (size_t i = 0; i < answer->n_public_keys; i++) {
		struct key *key;

		TRY(take_key(holder, answer->public_keys[i], &key, err));
		keep(holder, answer->public_keys[i]->id, key);
	}
	holder->naming = choose_naming(holder, node, known, n);
	return CODE_OK;
}

static enum code get_spires(struct key_manager *manager, const char *id, struct key **out, struct err *err)
{
	struct holder *holder = holder_of(manager);
	const struct named *named;

	pthread_mutex_lock(&holder->lock);
	named = find(holder, id);
	*out = named == NULL ? NULL : key_ref(named->key);
	pthread_mutex_unlock(&holder->lock);
	return *out != NULL ? CODE_OK : err_set(err, CODE_NOT_FOUND, "no such key \"%s\"", id);
}

static enum code get(struct key_manager *manager, const char *id, struct key **out, struct err *err)
{
	char there[ID_MAX];

	return get_spires(manager, id_there(holder_of(manager), id, there), out, err);
}

static enum code prepare(struct key_manager *manager, const char *id, enum key_type type, struct key **out, struct err *err)
{
	struct holder *holder = holder_of(manager);
	OWN_STRUCT(arena) arena = arena_new();
	Pb__PluginGenerateKeyRequest request = PB__PLUGIN_GENERATE_KEY_REQUEST__INIT;
	Pb__PluginGenerateKeyResponse *answer;
	char there[ID_MAX];

	request.key_id = id_there(holder, id, there);
	request.key_type = 1 + (int32_t)type;
	TRY(external_call(holder->plugin, "GenerateKey", &request, &pb__plugin_generate_key_response__descriptor, arena, (void **)&answer,
			  clock_mono_ms() + GENERATE_MS, err));
	if (answer->public_key != NULL && strcmp(answer->public_key->id, there) != 0)
		return err_set(err, CODE_INTERNAL, "keymanager(%s): plugin response has unexpected key ID \"%s\"", holder->name,
			       answer->public_key->id);
	TRY(take_key(holder, answer->public_key, out, err));
	keep(holder, there, key_ref(*out));
	return CODE_OK;
}

static void close_holder(struct key_manager *manager)
{
	struct holder *holder = holder_of(manager);

	for (size_t i = 0; i < holder->n; i++) {
		key_unref(holder->keys[i].key);
		free(holder->keys[i].id);
	}
	free(holder->keys);
	external_close(holder->plugin);
	pthread_mutex_destroy(&holder->lock);
	free(holder);
}

static struct key_manager *holder_new(const struct config_plugin *declared, struct external *plugin)
{
	static const struct key_manager_ops ops = {
		.claim = claim,
		.get = get,
		.get_spires = get_spires,
		.prepare = prepare,
		.close = close_holder,
		.keeps_private = true,
	};
	struct holder *holder = xcalloc(1, sizeof *holder);

	holder->manager.ops = &ops;
	holder->name = declared->name;
	holder->plugin = plugin;
	pthread_mutex_init(&holder->lock, NULL);
	return &holder->manager;
}

static enum code open_holder(const struct config *config, const void *keys, struct key_manager **out, struct err *err)
{
	struct external *plugin;

	TRY(external_open(config, keys, &plugin, err));
	*out = holder_new(keys, plugin);
	return CODE_OK;
}

static enum code open_unreachable(const struct config *config, const void *keys, struct key_manager **out,
				  struct err *err)
{
	struct external *plugin = NULL;
	enum code rc = external_open_unreachable(config, keys, &plugin, err);

	if (plugin == NULL)
		return rc;
	*out = holder_new(keys, plugin);
	return CODE_OK;
}

static enum code look(const struct config *config, const void *keys, const char *node __attribute__((unused)), struct err *err)
{
	return external_validate(config, keys, err);
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct config_plugin *declared = data;
	const struct key_manager_plugin plugin = {
		.name = declared->name,
		.keys = declared,
		.open = open_holder,
		.open_unreachable = open_unreachable,
		.look = look,
		.external = true,
	};

	TRY(external_check(declared, err));
	c->out->key_manager = arena_memdup(c->arena, &plugin, sizeof plugin);
	return CODE_OK;
}

PLUGIN(keys_external) = { .type = "KeyManager", .external = true, .check = check };
