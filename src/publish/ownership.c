/* SPDX-License-Identifier: Apache-2.0 */
#include "publish/ownership.h"

#include "base/clock.h"
#include "base/offload.h"
#include "base/pem_text.h"
#include "base/span_text.h"
#include "bundle/jwk.h"
#include "ca/key_manager.h"
#include "ca/keyfile.h"
#include "ca/x509.h"
#include "proto/pb.h"
#include "store/revocations.h"

#include <stdlib.h>
#include <unistd.h>

struct comparison {
	struct arena *arena;
	const char *td_id;

	/* From the state. An authority is a certificate or a JWT public key, in DER. */
	struct authorities {
		struct span *items;
		size_t n;
	} created, trusted;
	Pb__Bundle *bundle;
	Pb__Revocations *revocations;
	Pb__RestoreRecord *restore;

	/* About the destination. "Unknown" means that the local bundle lacks the authority. */
	bool has_own, has_ca, has_valid_ca, has_unknown_ca, has_unknown_key, names_other_domain;
};

static void add(struct authorities *list, ProtobufCBinaryData der, struct arena *arena)
{
	ARENA_PUSH(arena, list->items, list->n, pb_span(der));
}

static bool contains(const struct authorities *list, struct span der)
{
	for (size_t i = 0; i < list->n; i++)
		if (span_equal(list->items[i], der))
			return true;
	return false;
}

static enum code read_journal(struct comparison *c, struct view *view, const char *node, struct err *err)
{
	Pb__Journal *journal;
	enum code rc = view_journal(view, node, c->arena, &journal, err);

	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : rc;
	for (size_t i = 0; i < journal->n_x509; i++)
		add(&c->created, journal->x509[i]->certificate, c->arena);
	for (size_t i = 0; i < journal->n_jwt; i++)
		add(&c->created, journal->jwt[i]->public_key, c->arena);
	return CODE_OK;
}

static enum code read_state(struct comparison *c, const struct server *server, struct reader *reader, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Member **members;
	size_t n;

	TRY(view_open(reader, &view, err));
	TRY(view_members(view, c->arena, &members, &n, err));
	for (size_t i = 0; i < n; i++)
		TRY(read_journal(c, view, members[i]->node_id, err));
	TRY(read_journal(c, view, server->node, err)); /* a single server is not listed as a member */
	TRY(read_journal(c, view, JOURNAL_OF_SPIRE, err));
	TRY(view_bundle(view, server->td, c->arena, &c->bundle, err));
	for (size_t i = 0; i < c->bundle->n_x509_authorities; i++)
		add(&c->trusted, c->bundle->x509_authorities[i]->asn1, c->arena);
	for (size_t i = 0; i < c->bundle->n_jwt_authorities; i++)
		add(&c->trusted, c->bundle->jwt_authorities[i]->public_key, c->arena);
	TRY(view_record(view, RECORD_OF_REVOCATIONS, &pb__revocations__descriptor, c->arena, &c->revocations, err));
	return view_record(view, RECORD_OF_RESTORE, &pb__restore_record__descriptor, c->arena, &c->restore, err);
}

static void compare_ca(struct comparison *c, struct span der)
{
	const Pb__X509Certificate cert = { .asn1 = { der.len, (uint8_t *)der.data } };
	struct x509_facts facts;

	if (x509_read(der, c->arena, &facts, NULL) != CODE_OK)
		return;
	c->has_own |= contains(&c->created, der) || revocations_find(c->revocations, &cert, NULL) != NULL;
	c->has_ca = true;
	if (facts.not_after_s < clock_wall_s())
		return;
	c->has_valid_ca = true;
	if (contains(&c->trusted, der))
		return;
	c->has_unknown_ca = true;
	c->names_other_domain |= facts.uri != NULL && !same_text(facts.uri, c->td_id);
}

static void compare_jwt_key(struct comparison *c, struct span der)
{
	const Pb__JWTKey key = { .public_key = { der.len, (uint8_t *)der.data } };

	c->has_own |= contains(&c->created, der) || revocations_find(c->revocations, NULL, &key) != NULL;
	c->has_unknown_key |= !contains(&c->trusted, der);
}

/* For a type of key that cannot be read here, such as ML-DSA. The format "oidc_jwks" may have no other authority. */
static void compare_key_id(struct comparison *c, const char *key_id)
{
	for (size_t i = 0; i < c->bundle->n_jwt_authorities; i++)
		if (same_text(c->bundle->jwt_authorities[i]->key_id, key_id))
			return;
	c->has_unknown_key |= key_id[0] != '\0';
}

/* The readers in src/bundle do not fit: they skip the keys of the formats "jwks" and "oidc_jwks", and one bad
 * certificate must not hide the others. */
static void compare_document(struct comparison *c, struct span document)
{
	struct pem_text text = pem_text(document);
	const struct json *json;
	struct pem_block block;

	while (pem_next(&text, c->arena, &block))
		compare_ca(c, block.der);
	if (json_parse((const char *)document.data, document.len, c->arena, &json, NULL) != CODE_OK)
		return;
	for (const struct json *entry = json_first(json, "keys", JSON_ARRAY); entry != NULL; entry = entry->next) {
		OWN_JWK jwk = { 0 };
		OWN_BUF der = { 0 };
		enum code rc = jwk_read(entry, true, c->arena, &jwk, NULL);

		if (rc == CODE_OK && jwk.n_certs > 0)
			compare_ca(c, jwk.cert);
		else if (rc == CODE_OK && jwk.key != NULL && key_public_der(jwk.key, &der, NULL) == CODE_OK)
			compare_jwt_key(c, buf_span(&der));
		else if (rc == CODE_OK || rc == CODE_UNIMPLEMENTED)
			compare_key_id(c, json_text_of(entry, "kid"));
	}
}

enum code ownership_check(const struct server *server, struct reader *reader, struct span found, bool has_published,
			  struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct comparison c = { .arena = arena, .td_id = arena_printf(arena, "spiffe://%s", server->td) };
	bool has_expired, is_just_restored;

	if (found.len == 0)
		return CODE_OK;
	TRY(read_state(&c, server, reader, err));
	compare_document(&c, found);
	/* A document does not say when its JWT keys expire, so they count as long as its CAs do. */
	has_expired = c.has_ca && !c.has_valid_ca;
	if (c.has_own || has_expired || !(c.has_unknown_ca || c.has_unknown_key))
		return CODE_OK;
	is_just_restored =
		c.restore->restored_at != 0 && clock_wall_s() - c.restore->restored_at < server->config->ca_ttl_s;
	if (is_just_restored && !has_published && !c.names_other_domain)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "refusing to replace another cluster's trust bundle; give this cluster its own destination, or "
		       "remove the destination from the configuration; only if the other cluster is gone, delete its "
		       "bundle there");
}

/* KeyManager "disk" uses a separate file if keys_path has another server's keys. Blocks. */
static enum code check_key_files(void *ctx, struct err *err)
{
	const struct server *server = ctx;
	const char *path = server->config->key_manager->file;
	char *own = key_file_beside(path, server->node);
	bool is_shared = access(own, F_OK) == 0 && access(path, F_OK) == 0;

	free(own);
	if (!is_shared)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "refusing to write to a destination that cannot be read, because keys_path has another server's "
		       "keys; in a trial, remove this plugin; only if that server is retired, move \"%s\" away",
		       path);
}

enum code ownership_check_unread(const struct server *server, struct reader *reader, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct comparison c = { .arena = arena };

	TRY(read_state(&c, server, reader, err));
	/* After an import or a restore, the other keys are those of this cluster's predecessor. */
	if (server->config->key_manager->file == NULL || c.restore->restored_at != 0)
		return CODE_OK;
	return offload_call(check_key_files, (void *)(uintptr_t)server, err);
}
