/* SPDX-License-Identifier: Apache-2.0 */
/* KeyManagers that are external plugins. Each signature is a call; the public halves are kept here, so all that needs no signature
 * goes on while the plugin does not run. There a key that is made replaces the former one of its id, so ours have ids of their own: a
 * SPIRE server that had this plugin before finds its keys when it comes back. Unless its state was imported: then its keys are ours, under
 * its ids, and so it finds those that sign by then. */
#include "base/clock.h"
#include "base/list.h"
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
enum { ID_MAX = 128 };

struct holder {
	struct key_manager manager; /* first: what the others see */
	const char *name;
	struct external *plugin;
	bool imported;        /* the state knows a key that has an id of SPIRE's */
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

static const char *id_there(const struct holder *holder, const char *id, char out[ID_MAX])
{
	snprintf(out, ID_MAX, "%s%s", holder->imported ? "" : NAME "-", id);
	return out;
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

/* What is there; whose key is whose, the journal knows. */
static enum code claim(struct key_manager *manager, const char *node __attribute__((unused)), const struct key_claim *known, size_t n,
		       struct err *err)
{
	struct holder *holder = holder_of(manager);
	OWN_STRUCT(arena) arena = arena_new();
	Pb__PluginPublicKeysRequest request = PB__PLUGIN_PUBLIC_KEYS_REQUEST__INIT;
	Pb__PluginPublicKeysResponse *answer;

	TRY(external_call(holder->plugin, "GetPublicKeys", &request, &pb__plugin_public_keys_response__descriptor, arena, (void **)&answer,
			  clock_mono_ms() + CALL_MS, err));
	for (size_t i = 0; i < answer->n_public_keys; i++) {
		struct key *key;

		TRY(take_key(holder, answer->public_keys[i], &key, err));
		for (size_t k = 0; k < n; k++)
			holder->imported |= strcmp(known[k].id, answer->public_keys[i]->id) == 0 && EVP_PKEY_eq(known[k].public_key, key_public(key)) == 1;
		keep(holder, answer->public_keys[i]->id, key);
	}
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

static enum code open_holder(const struct config *config, const void *keys, struct key_manager **out, struct err *err)
{
	static const struct key_manager_ops ops = {
		.claim = claim, .get = get, .get_spires = get_spires, .prepare = prepare, .close = close_holder, .keeps_private = true
	};
	const struct config_plugin *declared = keys;
	struct external *plugin;
	struct holder *holder;

	TRY(external_open(config, declared, &plugin, err));
	holder = xcalloc(1, sizeof *holder);
	holder->manager.ops = &ops;
	holder->name = declared->name;
	holder->plugin = plugin;
	pthread_mutex_init(&holder->lock, NULL);
	*out = &holder->manager;
	return CODE_OK;
}

static enum code look(const struct config *config, const void *keys, const char *node __attribute__((unused)), struct err *err)
{
	return external_validate(config, keys, err);
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct config_plugin *declared = data;
	const struct key_manager_plugin plugin = { .name = declared->name, .keys = declared, .open = open_holder, .look = look, .external = true };

	TRY(external_check(declared, err));
	c->out->key_manager = arena_memdup(c->arena, &plugin, sizeof plugin);
	return CODE_OK;
}

PLUGIN(keys_external) = { .type = "KeyManager", .external = true, .check = check };
