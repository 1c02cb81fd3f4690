/* SPDX-License-Identifier: Apache-2.0 */
/* Pins every refusal text that is stored with a request ID. DO NOT adapt this file to a reworded text.
 *
 * The stored outcome is part of the state digest. If two versions word one refusal differently, their states diverge
 * during a rolling upgrade and a member exits. To show users other words, reword the text in base/foreign_text.c.
 *
 * Only the admin API attaches request IDs (sign_command in api/call/call.c), so this file covers the commands that it
 * proposes. */
#include "lib/state.h"
#include "store/state.h"

#define INVALID "datastore-validation: invalid registration entry: "
#define UNIQUE "datastore-sql: UNIQUE constraint failed: "
#define KIND(name) PB__COMMAND__KIND_##name

static struct err err;

static const char *stored_text(struct state *s, ProtobufCBinaryData request_id)
{
	OWN_QUERY q = { 0 };
	const Pb__Outcome *outcome;
	bool found;

	CHECK_CODE(query_open(s->store->db, SQL_REQUEST_GET, &q, &err), CODE_OK);
	query_text(&q, 1, "");
	query_blob(&q, 2, request_id.data, request_id.len);
	query_int(&q, 3, 0);
	CHECK_CODE(query_step(&q, &found, &err), CODE_OK);
	CHECK(found);
	outcome = message_unpack(&pb__outcome__descriptor, column_blob(&q, 5), s->arena);
	return outcome->message;
}

/* Applies the command and retries it. Both attempts must show `shown`. `snapshot` is the file of a restore. */
static void check_reworded(struct state *s, Pb__Command__KindCase kind, void *message, const char *snapshot,
			   const char *stored, const char *shown)
{
	uint64_t id = store_applied(s->store);
	Pb__Command command = PB__COMMAND__INIT;

	command.format = COMMAND_FORMAT;
	command.request_id = (ProtobufCBinaryData){ sizeof id, (uint8_t *)&id };
	command.kind_case = kind;
	command.entry_create = message; /* all members of the union are pointers */
	for (int attempt = 0; attempt < 2; attempt++) {
		struct store_item item = { &command, NULL };
		struct store_parcel parcel = { .items = &item, .n = 1 };
		struct store_step step = { .index = store_applied(s->store) + 1,
					   .stamp_ms = s->now_ms,
					   .parcels = &parcel,
					   .n_parcels = 1,
					   .snapshot = snapshot };

		CHECK_CODE(store_apply_steps(s->store, &step, 1, s->arena, &err), CODE_OK);
		CHECK_NUM(item.outcome->replayed, attempt);
		CHECK_STR(stored_text(s, command.request_id), stored);
		CHECK_STR(item.outcome->message, shown);
	}
}

static void check_stored(struct state *s, Pb__Command__KindCase kind, void *message, const char *stored)
{
	check_reworded(s, kind, message, NULL, stored, stored);
}

/* A valid entry that does not exist yet. */
static Pb__Entry *new_entry(struct state *s)
{
	return state_entry(s, "new", "/parent", "/new", "a:1 b:2");
}

/* Checks the creation of new_entry() after the statements that follow `stored` have changed it. */
#define CHECK_CREATE(stored, ...)                                      \
	do {                                                           \
		Pb__EntryCreate create = PB__ENTRY_CREATE__INIT;       \
		Pb__Entry *entry = create.entry = new_entry(&s);       \
		__VA_ARGS__;                                           \
		check_stored(&s, KIND(ENTRY_CREATE), &create, stored); \
	} while (0)

TEST(entry_create)
{
	Pb__Entry__AdditionalAttributes no_prefetch = PB__ENTRY__ADDITIONAL_ATTRIBUTES__INIT;
	Pb__EntryCreate empty = PB__ENTRY_CREATE__INIT;
	const char *names[] = { "b.org", "b.org" };
	struct state s;

	state_begin(&s);
	no_prefetch.disable_x509_svid_prefetch = true;
	state_create(&s, state_entry(&s, "old", "/parent", "/old", "a:1 b:2"));
	check_stored(&s, KIND(ENTRY_CREATE), &empty, "missing entry");
	CHECK_CREATE(INVALID "missing SPIFFE ID", entry->spiffe_id = NULL);
	CHECK_CREATE(INVALID "missing parent ID", entry->parent_id = NULL);
	CHECK_CREATE(INVALID "missing selector list", entry->n_selectors = 0);
	CHECK_CREATE(INVALID "selector types must be the same when store SVID is enabled", entry->store_svid = true);
	CHECK_CREATE("datastore-validation: specifying cache behaviour is incompatible with storable SVIDs",
		     entry->store_svid = true, entry->additional_attributes = &no_prefetch);
	CHECK_CREATE(INVALID "entry ID too long", entry->id = arena_printf(s.arena, "%0256d", 0));
	CHECK_CREATE(INVALID "entry ID contains invalid characters", entry->id = "a b");
	CHECK_CREATE(INVALID "missing entry ID", entry->id = "");
	CHECK_CREATE(INVALID "X509SvidTtl is not set", entry->x509_svid_ttl = -1);
	CHECK_CREATE(INVALID "JwtSvidTtl is not set", entry->jwt_svid_ttl = -1);
	CHECK_CREATE("similar entry already exists", entry->spiffe_id->path = "/old");
	CHECK_CREATE(UNIQUE "registered_entries.entry_id", entry->id = "old");
	CHECK_CREATE(UNIQUE "selectors.registered_entry_id, selectors.type, selectors.value",
		     entry->selectors[1] = entry->selectors[0]);
	CHECK_CREATE(UNIQUE "dns_names.registered_entry_id, dns_names.value", entry->dns_names = names,
		     entry->n_dns_names = 2);
	CHECK_CREATE("unable to find federated bundle \"spiffe://b.org\"", entry->federates_with = names,
		     entry->n_federates_with = 1);
	state_end(&s);
}

TEST(entry_numbers_exhausted)
{
	Pb__EntryCreate create = PB__ENTRY_CREATE__INIT;
	struct state s;

	state_begin(&s);
	s.store->numbers[SEQ_ENTRY] = UINT32_MAX;
	create.entry = new_entry(&s);
	check_reworded(&s, KIND(ENTRY_CREATE), &create, NULL, "no numbers are left for entries",
		       "the internal sequence numbers for entries are exhausted");
	state_end(&s);
}

TEST(entry_update_and_delete)
{
	Pb__EntryUpdate update = PB__ENTRY_UPDATE__INIT;
	Pb__EntryDelete delete = PB__ENTRY_DELETE__INIT;
	struct state s;

	state_begin(&s);
	check_stored(&s, KIND(ENTRY_UPDATE), &update, "missing entry");
	update.entry = new_entry(&s);
	check_stored(&s, KIND(ENTRY_UPDATE), &update, "failed to update entry");
	update.entry->jwt_svid_ttl = -1;
	check_stored(&s, KIND(ENTRY_UPDATE), &update, INVALID "JwtSvidTtl is not set");
	update.entry->x509_svid_ttl = -1;
	check_stored(&s, KIND(ENTRY_UPDATE), &update, INVALID "X509SvidTtl is not set");
	update.entry->n_selectors = 0;
	check_stored(&s, KIND(ENTRY_UPDATE), &update, INVALID "missing selector list");
	check_stored(&s, KIND(ENTRY_DELETE), &delete, "entry not found");
	state_end(&s);
}

TEST(agents_and_join_tokens)
{
	Pb__AgentBan ban = PB__AGENT_BAN__INIT;
	Pb__AgentDelete delete = PB__AGENT_DELETE__INIT;
	Pb__TokenCreate token = PB__TOKEN_CREATE__INIT;
	uint8_t hash[32] = { 0 };
	struct state s;

	state_begin(&s);
	check_stored(&s, KIND(AGENT_BAN), &ban, "agent not found");
	check_stored(&s, KIND(AGENT_DELETE), &delete, "agent not found");
	check_reworded(&s, KIND(TOKEN_CREATE), &token, NULL, "a join token needs a SHA-256 of 32 bytes, not of 0",
		       "the hash of a join token must have 32 bytes, not 0");
	token.hash = (ProtobufCBinaryData){ sizeof hash, hash };
	token.alias = new_entry(&s);
	token.alias->n_selectors = 0;
	check_stored(&s, KIND(TOKEN_CREATE), &token,
		     "failed to create join token registration entry: " INVALID "missing selector list");
	check_stored(&s, KIND(TOKEN_CREATE), &token, UNIQUE "join_tokens.token");
	state_end(&s);
}

#define OWN_DOMAIN " a federated bundle for the server's own trust domain is not allowed"

TEST(bundles)
{
	Pb__BundleAppend append = PB__BUNDLE_APPEND__INIT;
	Pb__BundleCreate create = PB__BUNDLE_CREATE__INIT;
	Pb__BundleUpdate update = PB__BUNDLE_UPDATE__INIT;
	Pb__BundleSet set = PB__BUNDLE_SET__INIT;
	Pb__BundleDelete delete = PB__BUNDLE_DELETE__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	Pb__Entry *entry;
	struct state s;

	state_begin(&s);
	check_stored(&s, KIND(BUNDLE_APPEND), &append, "trust domain is missing");
	check_stored(&s, KIND(BUNDLE_CREATE), &create, "trust domain is missing");
	create.bundle = update.bundle = set.bundle = &bundle;
	bundle.trust_domain = delete.trust_domain = "example.org";
	check_stored(&s, KIND(BUNDLE_CREATE), &create, "creating" OWN_DOMAIN);
	check_stored(&s, KIND(BUNDLE_UPDATE), &update, "updating" OWN_DOMAIN);
	check_stored(&s, KIND(BUNDLE_SET), &set, "setting" OWN_DOMAIN);
	check_stored(&s, KIND(BUNDLE_DELETE), &delete,
		     "removing the bundle for the server trust domain is not allowed");
	bundle.trust_domain = delete.trust_domain = "b.org";
	check_stored(&s, KIND(BUNDLE_UPDATE), &update, "bundle not found");
	check_stored(&s, KIND(BUNDLE_DELETE), &delete, "bundle not found");
	state_do(&s, KIND(BUNDLE_SET), &set);
	check_stored(&s, KIND(BUNDLE_CREATE), &create, "bundle already exists");
	entry = new_entry(&s);
	entry->federates_with = &bundle.trust_domain;
	entry->n_federates_with = 1;
	state_create(&s, entry);
	check_stored(&s, KIND(BUNDLE_DELETE), &delete,
		     "datastore-sql: cannot delete bundle; federated with 1 registration entries");
	state_end(&s);
}

TEST(federation_relationships)
{
	Pb__RelationshipCreate create = PB__RELATIONSHIP_CREATE__INIT;
	Pb__RelationshipUpdate update = PB__RELATIONSHIP_UPDATE__INIT;
	Pb__RelationshipDelete delete = PB__RELATIONSHIP_DELETE__INIT;
	Pb__FederationRelationship relationship = PB__FEDERATION_RELATIONSHIP__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	struct state s;

	state_begin(&s);
	check_stored(&s, KIND(RELATIONSHIP_CREATE), &create, "missing federation relationship");
	create.relationship = update.relationship = &relationship;
	relationship.trust_domain = "example.org";
	check_stored(&s, KIND(RELATIONSHIP_CREATE), &create,
		     "unable to create federation relationship for server trust domain");
	relationship.trust_domain = "b.org";
	check_stored(&s, KIND(RELATIONSHIP_UPDATE), &update,
		     "unable to fetch federation relationship: record not found");
	check_stored(&s, KIND(RELATIONSHIP_DELETE), &delete, "federation relationship not found");
	state_do(&s, KIND(RELATIONSHIP_CREATE), &create);
	check_stored(&s, KIND(RELATIONSHIP_CREATE), &create, UNIQUE "federated_trust_domains.trust_domain");
	bundle.trust_domain = "c.org";
	relationship.trust_domain_bundle = &bundle;
	check_stored(&s, KIND(RELATIONSHIP_CREATE), &create,
		     "trust domain bundle (\"c.org\") must match the trust domain of the federation relationship "
		     "(\"b.org\")");
	state_end(&s);
}

TEST(settings)
{
	Pb__SettingsSet set = PB__SETTINGS_SET__INIT;
	struct state s;

	state_begin(&s);
	set.text = "\"a\" = \"1\"\n";
	set.expected = "\"a\" = \"2\"\n";
	check_stored(&s, KIND(SETTINGS_SET), &set,
		     "another command has changed the shared settings; run this command again");
	state_end(&s);
}

TEST(restore)
{
	Pb__Restore restore = PB__RESTORE__INIT;
	struct snapshot_about about;
	struct store *other;
	const char *path, *file;
	struct state s;

	state_begin(&s);
	check_reworded(&s, KIND(RESTORE), &restore, NULL, "a restore names its snapshot by a digest of 32 bytes",
		       "a restore needs a snapshot digest of 32 bytes");
	path = state_path(&s, "other.db");
	file = state_path(&s, "other.snap");
	CHECK_CODE(store_open(path, "other.org", &other, &err), CODE_OK);
	CHECK_CODE(snapshot_take(path, file, &state_taker, NULL, NULL, s.arena, &about, &err), CODE_OK);
	store_close(other);
	restore.digest = (ProtobufCBinaryData){ SNAPSHOT_DIGEST, about.digest };
	check_reworded(&s, KIND(RESTORE), &restore, file,
		       "the snapshot is of trust domain 'other.org', this cluster of 'example.org'",
		       "the snapshot belongs to trust domain 'other.org', but this cluster's trust domain is "
		       "'example.org'");
	state_end(&s);
}
