/* SPDX-License-Identifier: Apache-2.0 */
/* Keyrings and the slot where the current one hangs. A keyring never changes once it is made; the slot's lock is held
 * for the moment of taking a reference or swapping the pointer. */

#include "ca/keyring.h"

#include "base/arena.h"
#include "base/json_writer.h"
#include "ca/x509.h"

#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

OWNABLE(X509, X509_free)

/* ---- X.509 ---- */

struct span *chain_copy(const struct span *chain, size_t n, struct arena *arena)
{
	struct span *copy = arena_alloc(arena, n * sizeof *copy);

	for (size_t i = 0; i < n; i++)
		copy[i] = (struct span){ arena_memdup(arena, chain[i].data, chain[i].len), chain[i].len };
	return copy;
}

OWNABLE_STRUCT(x509_authority, x509_authority_free)

enum code x509_authority_new(const struct key *key, struct span cert, const struct span *upstream, size_t n_upstream,
			     struct x509_authority **out, struct err *err)
{
	OWN_STRUCT(x509_authority) authority = xcalloc(1, sizeof *authority);
	OWN_STRUCT(arena) arena = arena_new();
	OWN(X509) parsed = NULL;
	struct x509_facts facts;
	const uint8_t *at;

	TRY(x509_read(cert, arena, &facts, err));
	buf_append(&authority->cert, cert.data, cert.len);
	at = authority->cert.data;
	parsed = d2i_X509(NULL, &at, (long)cert.len);
	if (parsed == NULL || X509_check_private_key(parsed, key_public(key)) != 1) /* it compares the public halves */
		return err_crypto(err, CODE_INVALID_ARGUMENT, "the CA certificate and the private key do not match");
	/* An upstream CA may leave the subject key id out: SVIDs carry no authority key id then. x509_read has checked
	 * the length. */
	authority->subject_key_id_len = facts.key_id.len;
	if (facts.key_id.len > 0)
		memcpy(authority->subject_key_id, facts.key_id.data, facts.key_id.len);
	TRY(x509_find_subject((struct span){ authority->cert.data, authority->cert.len }, &authority->subject, err));
	snprintf(authority->id, sizeof authority->id, "%s", facts.subject_key_id);
	authority->not_before_s = facts.not_before_s;
	authority->not_after_s = facts.not_after_s;
	authority->arena = arena_new();
	authority->upstream = chain_copy(upstream, n_upstream, authority->arena);
	authority->n_upstream = n_upstream;
	authority->key = key_ref(key);
	*out = TAKE(authority);
	return CODE_OK;
}

struct x509_authority *x509_authority_copy(const struct x509_authority *authority)
{
	struct x509_authority *copy;

	if (authority == NULL)
		return NULL;
	copy = xmemdup(authority, sizeof *authority);
	key_ref(copy->key);
	copy->cert.data = xmemdup(authority->cert.data, authority->cert.cap);
	copy->subject.data = copy->cert.data + (authority->subject.data - authority->cert.data);
	copy->arena = arena_new();
	copy->upstream = chain_copy(authority->upstream, authority->n_upstream, copy->arena);
	return copy;
}

void x509_authority_free(struct x509_authority *authority)
{
	if (authority == NULL)
		return;
	key_unref(authority->key);
	arena_free(authority->arena);
	buf_done(&authority->cert);
	free(authority);
}

/* ---- JWT ---- */

enum code jwt_authority_new(const struct key *key, const char *kid, int64_t not_after_s, struct jwt_authority **out,
			    struct err *err)
{
	OWN_BUF json = { 0 }, header = { 0 };
	struct jwt_authority *authority;
	enum key_type type;

	for (const char *c = kid; *c != '\0'; c++)
		if ((unsigned char)*c < ' ' || *c == '"' || *c == '\\' || (unsigned char)*c >= 0x7f)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "JWT key ID contains a character that is not printable ASCII");
	if (strlen(kid) >= AUTHORITY_ID_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "JWT key ID is longer than %d characters",
			       AUTHORITY_ID_MAX - 1);
	TRY(key_type_of(key_public(key), &type, err)); /* each of them can sign tokens */
	json_write_object(&json, J_STR("alg", key_jws_algorithm(key)), J_STR("kid", kid), J_STR("typ", "JWT"));
	buf_base64(&header, json.data, json.len, 1);
	authority = xcalloc(1, sizeof *authority);
	authority->key = key_ref(key);
	snprintf(authority->kid, sizeof authority->kid, "%s", kid);
	authority->not_after_s = not_after_s;
	authority->header = xstrdup(buf_text(&header));
	*out = authority;
	return CODE_OK;
}

struct jwt_authority *jwt_authority_copy(const struct jwt_authority *authority)
{
	struct jwt_authority *copy;

	if (authority == NULL)
		return NULL;
	copy = xmemdup(authority, sizeof *authority);
	key_ref(copy->key);
	copy->header = xstrdup(authority->header);
	return copy;
}

void jwt_authority_free(struct jwt_authority *authority)
{
	if (authority == NULL)
		return;
	key_unref(authority->key);
	free(authority->header);
	free(authority);
}

/* ---- the keyring ---- */

struct keyring_held {
	struct keyring keyring; /* first: what the others see */
	atomic_int references;
	struct arena *arena; /* of the server's chain */
};

struct keyring *keyring_new(struct x509_authority *x509, struct jwt_authority *jwt, EVP_PKEY *server_key,
			    const struct span *server_chain, size_t n_server_chain, int64_t server_not_before_s,
			    int64_t server_not_after_s)
{
	struct keyring_held *held = xcalloc(1, sizeof *held);

	atomic_init(&held->references, 1);
	held->arena = arena_new();
	held->keyring = (struct keyring){
		.x509 = x509,
		.jwt = jwt,
		.server_chain = chain_copy(server_chain, n_server_chain, held->arena),
		.n_server_chain = n_server_chain,
		.server_key = server_key,
		.server_not_before_s = server_not_before_s,
		.server_not_after_s = server_not_after_s,
	};
	return &held->keyring;
}

struct keyring *keyring_ref(struct keyring *keyring)
{
	struct keyring_held *held = (struct keyring_held *)keyring;

	atomic_fetch_add_explicit(&held->references, 1, memory_order_relaxed);
	return keyring;
}

void keyring_unref(struct keyring *keyring)
{
	struct keyring_held *held = (struct keyring_held *)keyring;

	if (held == NULL || atomic_fetch_sub_explicit(&held->references, 1, memory_order_acq_rel) != 1)
		return;
	x509_authority_free(keyring->x509);
	jwt_authority_free(keyring->jwt);
	EVP_PKEY_free(keyring->server_key); /* OpenSSL wipes what it frees of a key */
	buf_done(&keyring->links);
	arena_free(held->arena);
	free(held);
}

struct keyring_slot {
	pthread_mutex_t lock;
	struct keyring *current;
};

struct keyring_slot *keyring_slot_new(void)
{
	struct keyring_slot *slot = xcalloc(1, sizeof *slot);

	pthread_mutex_init(&slot->lock, NULL);
	return slot;
}

void keyring_slot_free(struct keyring_slot *slot)
{
	if (slot == NULL)
		return;
	keyring_unref(slot->current);
	pthread_mutex_destroy(&slot->lock);
	free(slot);
}

struct keyring *keyring_current(struct keyring_slot *slot)
{
	struct keyring *current;

	pthread_mutex_lock(&slot->lock);
	current = slot->current == NULL ? NULL : keyring_ref(slot->current);
	pthread_mutex_unlock(&slot->lock);
	return current;
}

void keyring_swap(struct keyring_slot *slot, struct keyring *keyring)
{
	struct keyring *former;

	pthread_mutex_lock(&slot->lock);
	former = slot->current;
	slot->current = keyring;
	pthread_mutex_unlock(&slot->lock);
	keyring_unref(former);
}
