/* SPDX-License-Identifier: Apache-2.0 */
/* Keys, then their journal, then the bundle: nothing is published whose key could be lost. SPIRE's own keys stay as they are, for it runs on. */
#include "takeover/publish.h"

#include "authority/compose.h"
#include "authority/key_choice.h"
#include "base/clock.h"
#include "base/file.h"
#include "bundle.pb-c.h"
#include "ca/new_pair.h"
#include "cli/client.h"
#include "localauthority.pb-c.h"
#include "proto/pb.h"
#include "store/codec.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define JOURNAL_FILE "takeover-journal"
#define SERVICE "/spire.api.server.bundle.v1.Bundle/"
#define AUTHORITIES "/spire.api.server.localauthority.v1.LocalAuthority/"
enum { CALL_MS = 30 * 1000 };

Pb__Journal *published_journal(const char *data_dir, struct arena *arena)
{
	struct span bytes;

	if (file_read(arena_printf(arena, "%s/" JOURNAL_FILE, data_dir), arena, &bytes, NULL) != CODE_OK)
		return NULL;
	return message_unpack(&pb__journal__descriptor, bytes, arena);
}

void published_forget(const struct config *config)
{
	OWN_STRUCT(arena) arena = arena_new();

	unlink(arena_printf(arena, "%s/" JOURNAL_FILE, config->data_dir));
	if (config->key_manager->file != NULL)
		unlink(arena_printf(arena, "%s/" KEY_FILE_OF_TAKEOVER, config->data_dir));
}

/* --- making them --- */

struct making {
	const struct config *config;
	struct arena *arena;
	struct key_manager *manager; /* NULL: the keys go into the table */
	struct key_table *table;
	const Pb__Journal *former; /* SPIRE's active authorities */
	Pb__Journal *journal;
};

static enum code make_key(struct making *m, const char *id, enum authority_kind kind, struct key **out, struct err *err)
{
	enum key_type type = key_choice(m->config, kind, m->former, NULL, 0);
	OWN(EVP_PKEY) pair = NULL;

	if (m->manager != NULL)
		return key_manager_generate(m->manager, id, type, out, err);
	TRY(new_pair(type, &pair, err));
	key_table_put(m->table, id, pair, true);
	return key_of_pair(pair, out, err);
}

static enum code make_ca(struct making *m, struct err *err)
{
	const struct x509_ca_subject subject = compose_ca_subject(m->config);
	Pb__Journal__X509Authority *ca = pb_new(&pb__journal__x509_authority__descriptor, m->arena);
	OWN_STRUCT(key) key = NULL;
	struct x509_facts facts;
	struct x509_svid made;

	TRY(make_key(m, X509_KEY "-A", AUTHORITY_X509, &key, err));
	ca->issued_at = clock_wall_s();
	TRY(x509_self_sign(key, &subject, m->config->trust_domain, m->config->ca_ttl_s, ca->issued_at, m->arena, &made, err));
	TRY(x509_read(made.cert, m->arena, &facts, err));
	ca->slot = "A";
	ca->authority_id = arena_strdup(m->arena, facts.subject_key_id);
	ca->certificate = (ProtobufCBinaryData){ made.cert.len, (uint8_t *)made.cert.data };
	ca->not_after = made.not_after_s;
	ca->status = PB__JOURNAL__STATUS__ACTIVE;
	m->journal->x509 = arena_memdup(m->arena, &ca, sizeof ca);
	m->journal->n_x509 = 1;
	return CODE_OK;
}

static enum code make_jwt_key(struct making *m, struct err *err)
{
	Pb__Journal__JWTAuthority *jwt = pb_new(&pb__journal__jwtauthority__descriptor, m->arena);
	OWN_STRUCT(key) key = NULL;
	OWN_BUF der = { 0 };
	char kid[33];

	TRY(make_key(m, JWT_KEY "-A", AUTHORITY_JWT, &key, err));
	TRY(key_public_der(key_public(key), &der, err));
	jwt_new_kid(kid);
	jwt->slot = "A";
	jwt->authority_id = arena_strdup(m->arena, kid);
	jwt->public_key = (ProtobufCBinaryData){ der.len, arena_memdup(m->arena, der.data, der.len) };
	jwt->issued_at = clock_wall_s();
	jwt->not_after = jwt->issued_at + m->config->ca_ttl_s;
	jwt->status = PB__JOURNAL__STATUS__ACTIVE;
	m->journal->jwt = arena_memdup(m->arena, &jwt, sizeof jwt);
	m->journal->n_jwt = 1;
	return CODE_OK;
}

static enum code make_both(void *ctx, struct key_manager *manager, struct err *err)
{
	struct making *m = ctx;

	m->manager = manager;
	TRY(make_ca(m, err));
	return m->config->disable_jwt_svids ? CODE_OK : make_jwt_key(m, err);
}

static enum code make(const struct config *config, const Pb__Journal *former, struct keys *keys, struct arena *arena,
		      Pb__Journal **out, struct err *err)
{
	struct making m = { .config = config,
			    .arena = arena,
			    .table = &keys->ours,
			    .former = former,
			    .journal = pb_new(&pb__journal__descriptor, arena) };
	enum code rc = composers_open(config, err);

	if (rc == CODE_OK)
		rc = keys_with_manager(config, make_both, &m, err);
	composers_close(config);
	TRY(rc);
	mkdir(config->data_dir, 0755); /* what is wrong with it is told at the first file */
	if (!config->key_manager->external)
		TRY(key_cipher_write(&keys->cipher, arena_printf(arena, "%s/" KEY_FILE_OF_TAKEOVER, config->data_dir),
				     &keys->ours, err));
	*out = m.journal;
	return file_replace(arena_printf(arena, "%s/" JOURNAL_FILE, config->data_dir), message_pack_arena(m.journal, arena), NULL, err);
}

static bool will_do(const Pb__Journal *journal, const struct key_table *keys)
{
	const Pb__Journal__X509Authority *ca = journal == NULL || journal->n_x509 == 0 ? NULL : journal->x509[0];

	return ca != NULL && keys_have_ca(keys, ca) && clock_wall_s() < (ca->issued_at + ca->not_after) / 2;
}

/* --- the server that runs --- */

static enum code find_server(const struct config *config, struct arena *arena, struct client **out,
			     const Pb__Bundle **served, struct err *err)
{
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	Pb__Bundle *bundle;

	if (client_open(&(struct client_options){ .unix_path = config->socket_path }, out, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "-publish requires a running SPIRE server at socket_path \"%s\"",
				config->socket_path);
	client_timeout(*out, CALL_MS);
	TRY(client_call(*out, SERVICE "GetBundle", &request, &pb__bundle__descriptor, arena, (void **)&bundle, err));
	if (strcmp(bundle->trust_domain, config->trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the server at \"%s\" serves trust domain %s, but the configuration specifies %s",
			       config->socket_path, bundle->trust_domain, config->trust_domain);
	*served = bundle;
	return CODE_OK;
}

/* Adds the bundle's active authorities to `journal`. SPIRE 1.10 and earlier lack these calls, but their keys have the
 * configured types or P-256, so an empty journal gives the right types. */
static enum code read_active(struct client *client, const Pb__Bundle *bundle, struct arena *arena, Pb__Journal *journal,
			     struct err *err)
{
	Pb__GetX509AuthorityStateRequest x509_request = PB__GET_X509_AUTHORITY_STATE_REQUEST__INIT;
	Pb__GetJWTAuthorityStateRequest jwt_request = PB__GET_JWTAUTHORITY_STATE_REQUEST__INIT;
	Pb__GetX509AuthorityStateResponse *x509 = NULL;
	Pb__GetJWTAuthorityStateResponse *jwt = NULL;
	enum code rc = client_call(client, AUTHORITIES "GetX509AuthorityState", &x509_request,
				   &pb__get_x509_authority_state_response__descriptor, arena, (void **)&x509, err);

	if (rc == CODE_OK && bundle->n_jwt_authorities > 0)
		rc = client_call(client, AUTHORITIES "GetJWTAuthorityState", &jwt_request,
				 &pb__get_jwtauthority_state_response__descriptor, arena, (void **)&jwt, err);
	TRY(rc == CODE_UNIMPLEMENTED ? CODE_OK : rc);
	for (size_t i = 0; x509 != NULL && x509->active != NULL && i < bundle->n_x509_authorities; i++) {
		Pb__Journal__X509Authority *ca = pb_new(&pb__journal__x509_authority__descriptor, arena);
		struct x509_facts facts;

		ca->certificate = bundle->x509_authorities[i]->asn1;
		if (x509_read(pb_span(ca->certificate), arena, &facts, NULL) == CODE_OK &&
		    strcmp(facts.subject_key_id, x509->active->authority_id) == 0)
			ARENA_PUSH(arena, journal->x509, journal->n_x509, ca);
	}
	for (size_t i = 0; jwt != NULL && jwt->active != NULL && i < bundle->n_jwt_authorities; i++) {
		Pb__Journal__JWTAuthority *key = pb_new(&pb__journal__jwtauthority__descriptor, arena);

		key->public_key = bundle->jwt_authorities[i]->public_key;
		if (strcmp(bundle->jwt_authorities[i]->key_id, jwt->active->authority_id) == 0)
			ARENA_PUSH(arena, journal->jwt, journal->n_jwt, key);
	}
	return CODE_OK;
}

static enum code append(struct client *client, const struct signers *signers, struct arena *arena, struct err *err)
{
	Pb__AppendBundleRequest request = PB__APPEND_BUNDLE_REQUEST__INIT;
	Pb__X509Certificate *root = pb_new(&pb__x509_certificate__descriptor, arena);
	Pb__JWTKey *key = pb_new(&pb__jwtkey__descriptor, arena);
	void *bundle;

	root->asn1 = signers->ca->certificate;
	request.x509_authorities = &root;
	request.n_x509_authorities = 1;
	if (signers->jwt != NULL) {
		key->public_key = signers->jwt->public_key;
		key->key_id = signers->jwt->authority_id;
		key->expires_at = signers->jwt->not_after;
		request.jwt_authorities = &key;
		request.n_jwt_authorities = 1;
	}
	return client_call(client, SERVICE "AppendBundle", &request, &pb__bundle__descriptor, arena, &bundle, err);
}

enum code publish_first(const struct config *config, struct arena *arena, struct signers *out, struct err *err)
{
	Pb__Journal *journal = published_journal(config->data_dir, arena);
	OWN_STRUCT(client) client = NULL;
	OWN_KEYS keys = { 0 };
	Pb__Journal former = PB__JOURNAL__INIT;
	const Pb__Bundle *bundle;

	if (config->upstream != NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "there is nothing to publish: agents already trust the root of the UpstreamAuthority; "
			       "import without -publish");
	TRY(find_server(config, arena, &client, &bundle, err));
	TRY(keys_read(config, NULL, arena, &keys, err));
	if (!will_do(journal, &keys.ours)) {
		TRY(read_active(client, bundle, arena, &former, err));
		TRY(make(config, &former, &keys, arena, &journal, err));
	}
	*out = (struct signers){ journal->x509[0], journal->n_jwt > 0 ? journal->jwt[0] : NULL };
	return append(client, out, arena, err);
}
