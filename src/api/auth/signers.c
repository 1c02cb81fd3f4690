/* SPDX-License-Identifier: Apache-2.0 */
#include "api/auth/signers.h"

#include "authority/upstream.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/own.h"
#include "ca/serial.h"
#include "server/server.h"

#include <openssl/err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LOOK_MS = 250 };

OWNABLE(X509, X509_free)

struct known_key {
	uint8_t sha256[AUTH_KEY_LEN];
	char id[AUTHORITY_ID_MAX]; /* of the authority */
	bool present;              /* its member is */
	bool signer;               /* its member is another one, and has no vote */
};

struct signers {
	struct known_key *keys;
	size_t n, cap;
	size_t depth; /* certificates above what this node signs: 1 where its authority is in the bundle itself; 0: it
			 has none yet */
	int64_t looked_ms;
};

struct signers *signers_new(void)
{
	return xcalloc(1, sizeof(struct signers));
}

void signers_free(struct signers *signers)
{
	if (signers == NULL)
		return;
	free(signers->keys);
	free(signers);
}

bool signer_key(struct span der, uint8_t out[AUTH_KEY_LEN])
{
	const uint8_t *at = der.data;
	OWN(X509) cert = d2i_X509(NULL, &at, (long)der.len);

	if (cert != NULL && X509_pubkey_digest(cert, EVP_sha256(), out, NULL) == 1)
		return true;
	ERR_clear_error();
	return false;
}

static void add(struct signers *signers, const Pb__Journal__X509Authority *authority, struct known_key key)
{
	if (!signer_key((struct span){ authority->certificate.data, authority->certificate.len }, key.sha256))
		return;
	snprintf(key.id, sizeof key.id, "%s", authority->authority_id);
	if (signers->n == signers->cap) {
		signers->cap = signers->cap == 0 ? 16 : 2 * signers->cap;
		signers->keys = xrealloc(signers->keys, signers->cap * sizeof *signers->keys);
	}
	signers->keys[signers->n++] = key;
}

static enum code add_node(struct signers *signers, struct view *view, const char *node, struct known_key like, bool own,
			  struct arena *arena)
{
	Pb__Journal *journal;
	enum code rc = view_journal(view, node, arena, &journal, NULL);

	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : rc;
	for (size_t i = 0; i < journal->n_x509; i++) {
		add(signers, journal->x509[i], like);
		if (own)
			signers->depth = journal->x509[i]->n_upstream_chain + 1; /* the newest one's */
	}
	return CODE_OK;
}

static enum code look(struct signers *signers, struct api_loop *api)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Member **members;
	size_t n;

	TRY(view_open(api->reader, &view, NULL));
	TRY(view_members(view, arena, &members, &n, NULL));
	signers->n = signers->depth = 0;
	TRY(add_node(signers, view, api->server->node, (struct known_key){ .present = true }, true, arena));
	for (size_t i = 0; i < n; i++) {
		const struct known_key like = { .present = !members[i]->removed || members[i]->lost, .signer = members[i]->signer };

		if (members[i]->node_id[0] != '\0' && strcmp(members[i]->node_id, api->server->node) != 0)
			TRY(add_node(signers, view, members[i]->node_id, like, false, arena));
	}
	return CODE_OK;
}

/* One key may be of two rows: a member that was brought back under its old name. */
static const struct known_key *find(const struct signers *signers, const uint8_t key[AUTH_KEY_LEN])
{
	const struct known_key *found = NULL;

	for (size_t i = 0; i < signers->n; i++)
		if (memcmp(signers->keys[i].sha256, key, AUTH_KEY_LEN) == 0 &&
		    (found == NULL || signers->keys[i].present))
			found = &signers->keys[i];
	return found;
}

/* Nobody's of this cluster. Below an authority of ours it would have more certificates above it than ours have. */
static bool is_above(const struct server *server, const struct signers *signers, const struct auth_peer *peer)
{
	const struct upstream *upstream = server->config->upstream;

	if (peer->n_signers == 0)
		return false; /* the bundle has the leaf itself */
	for (size_t i = 1; i < peer->n_signers; i++)
		if (find(signers, peer->signers[i]) != NULL)
			return false;
	return has_no_cluster(server->availability) ? peer->n_signers <= signers->depth
					      : upstream != NULL && upstream->is_server && peer->n_signers < signers->depth;
}

static unsigned vouches(const struct server *server, const struct signers *signers, const struct auth_peer *peer)
{
	const unsigned all = WHO_ADMIN | WHO_DOWNSTREAM | WHO_OPERATOR;
	const struct known_key *key = peer->n_signers == 0 ? NULL : find(signers, peer->signers[0]);

	if (key == NULL)
		return is_above(server, signers, peer) ? all : 0;
	if (!key->present || !key->signer)
		return key->present ? all : 0;
	return WHO_DOWNSTREAM | ((server->config->cluster.signer_permissions & CONFIG_SIGNER_ENTRIES) != 0 ? WHO_ADMIN : 0);
}

unsigned signers_vouch(struct api_loop *api, const struct caller *caller, unsigned rights)
{
	struct signers *signers = trust_signers(api->trust);
	int64_t now_ms = clock_mono_ms();

	if (caller->peer == NULL || !auth_is_of(caller->id, api->server->td))
		return rights;
	if (reader_has_view(api->reader)) /* a caller's mistake: fail always, not only when the cache has expired */
		return 0;
	if (signers->looked_ms != 0 && now_ms - signers->looked_ms < LOOK_MS &&
	    (vouches(api->server, signers, caller->peer) & rights) == rights)
		return rights;
	signers->looked_ms = now_ms; /* a no is said of what stands there now */
	return look(signers, api) == CODE_OK ? vouches(api->server, signers, caller->peer) & rights : 0;
}

/* Some member's number, whoever has signed. */
static bool is_taken(const struct signers *signers, const char *serial)
{
	for (size_t i = 0; i < signers->n; i++)
		if (serial_is_by(serial, signers->keys[i].id))
			return true;
	return false;
}

enum signers_word signers_judge(struct api_loop *api, const struct caller *caller)
{
	const struct signers *signers = trust_signers(api->trust);
	const struct known_key *key;

	if (caller->peer == NULL || caller->peer->bound)
		return SIGNERS_BELIEVE;
	if (signers_vouch(api, caller, WHO_DOWNSTREAM) == 0) /* any present member gives that */
		return is_taken(signers, caller->serial) ? SIGNERS_REFUTE : SIGNERS_BELIEVE;
	key = caller->peer->n_signers == 0 ? NULL : find(signers, caller->peer->signers[0]);
	return key != NULL && key->signer && is_taken(signers, caller->serial) ? SIGNERS_DOUBT : SIGNERS_BELIEVE;
}
