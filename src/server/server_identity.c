/* SPDX-License-Identifier: Apache-2.0 */
/* The present keyring's server certificate as TLS wants it. */
#include "server/server_identity.h"

#include "base/log.h"
#include "ca/x509.h"

static enum code make_identity(const struct keyring *keyring, bool with_links, struct identity **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span *chain = NULL, *links = NULL;
	size_t n = 0, n_links = 0;

	if (with_links && keyring->links.len > 0)
		TRY(x509_split(buf_span(&keyring->links), arena, &links, &n_links, err));
	for (size_t i = 0; i < keyring->n_server_chain; i++)
		ARENA_PUSH(arena, chain, n, keyring->server_chain[i]);
	for (size_t i = 0; i < n_links; i++)
		ARENA_PUSH(arena, chain, n, links[i]);
	return identity_new(keyring->server_key, chain, n, out, err);
}

struct identity *shown_identity(void *ctx)
{
	struct shown *shown = ctx;
	OWN_STRUCT(keyring) keyring = keyring_current(shown->slot);
	struct identity *identity;
	struct err err = { 0 };

	if (keyring == NULL || keyring->server_key == NULL)
		return NULL;
	if (keyring != shown->keyring) {
		if (make_identity(keyring, shown->with_links, &identity, &err) != CODE_OK) {
			log_error("Cannot load the server's TLS certificate", KV("subsystem_name", "endpoints"),
				  KV("error", err.text));
			return NULL;
		}
		identity_unref(shown->identity);
		shown->identity = identity;
		keyring_unref(shown->keyring);
		shown->keyring = TAKE(keyring);
	}
	return identity_ref(shown->identity);
}

void shown_done(struct shown *shown)
{
	identity_unref(shown->identity);
	keyring_unref(shown->keyring);
}
