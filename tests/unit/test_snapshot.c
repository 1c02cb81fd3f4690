/* SPDX-License-Identifier: Apache-2.0 */
/* Snapshot files (V20): what they hold and what not, and everything that can be wrong with one. */
#include "base/fault.h"
#include "lib/state.h"
#include "store/snapshot.h"
#include "store/state.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define TOKEN "0f7c8f4e-7c55-4f0e-9d7e-0d2f7f3f1a11"

static struct err err;

static void add_bundle(struct state *s, const char *td)
{
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	Pb__BundleSet set = PB__BUNDLE_SET__INIT;

	bundle.trust_domain = td;
	set.bundle = &bundle;
	CHECK_NUM(state_do(s, PB__COMMAND__KIND_BUNDLE_SET, &set)->code, CODE_OK);
}

static void add_relationship(struct state *s, const char *td)
{
	Pb__FederationRelationship relationship = PB__FEDERATION_RELATIONSHIP__INIT;
	Pb__RelationshipCreate create = PB__RELATIONSHIP_CREATE__INIT;

	relationship.trust_domain = td;
	relationship.bundle_endpoint_url = "https://example.test";
	create.relationship = &relationship;
	CHECK_NUM(state_do(s, PB__COMMAND__KIND_RELATIONSHIP_CREATE, &create)->code, CODE_OK);
}

static void fill(struct state *s, int n)
{
	state_add_entries(s, n);
	add_bundle(s, "other.org");
	add_relationship(s, "other.org");
	state_add_agent(s, "spiffe://example.org/spire/agent/a");
}

static const char *taken(struct state *s, const char *name, struct snapshot_about *about)
{
	const char *path = state_path(s, name);

	CHECK_CODE(snapshot_take(s->path, path, &state_taker, NULL, NULL, s->arena, about, &err), CODE_OK);
	return path;
}

static uint8_t *read_all(struct state *s, const char *path, size_t *len)
{
	FILE *file = fopen(path, "r");
	uint8_t *bytes;
	struct stat st;

	CHECK(file != NULL && stat(path, &st) == 0);
	bytes = arena_alloc(s->arena, (size_t)st.st_size + 1);
	*len = fread(bytes, 1, (size_t)st.st_size, file);
	fclose(file);
	CHECK_NUM(*len, st.st_size);
	return bytes;
}

static const char *written(struct state *s, const uint8_t *bytes, size_t len)
{
	const char *path = state_path(s, "changed");
	FILE *file = fopen(path, "w");

	CHECK_NUM(fwrite(bytes, 1, len, file), len);
	fclose(file);
	return path;
}

static bool contains(const uint8_t *bytes, size_t len, const void *what, size_t n)
{
	return memmem(bytes, len, what, n) != NULL;
}

TEST(v20_a_snapshot_says_what_it_holds)
{
	struct snapshot_about about, again;
	struct state s;
	const char *path;
	uint8_t digest[32];
	struct stat st;

	state_begin(&s);
	fill(&s, 5000); /* several writes */
	store_digest(s.store, digest);
	path = taken(&s, "whole", &about);
	CHECK_STR(about.head->trust_domain, "example.org");
	CHECK_NUM(about.head->revision, store_applied(s.store));
	CHECK_NUM(about.head->taken_at, 1700000000);
	CHECK_STR(about.head->node, "n1");
	CHECK_BYTES(about.head->state_digest.data, digest, 32);
	CHECK_NUM(about.end->entries, 5000);
	CHECK_NUM(about.end->agents, 1);
	CHECK_NUM(about.end->bundles, 1);
	CHECK_NUM(about.end->relationships, 1);
	CHECK(stat(path, &st) == 0 && (uint64_t)st.st_size == about.len && (st.st_mode & 0777) == 0600);
	CHECK_CODE(snapshot_verify(path, "example.org", s.arena, &again, &err), CODE_OK);
	CHECK_BYTES(again.digest, about.digest, 32);
	CHECK_CODE(snapshot_verify(path, "elsewhere.org", s.arena, &again, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text,
		     "belongs to trust domain 'example.org', but this server's trust domain is 'elsewhere.org'") !=
	      NULL);
	state_end(&s);
}

TEST(v20_a_snapshot_holds_no_token_and_no_request_id)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__AgentBan ban = PB__AGENT_BAN__INIT;
	struct snapshot_about about;
	struct state s;
	uint8_t hash[32], *bytes;
	size_t len;

	state_begin(&s);
	fill(&s, 1);
	state_add_token(&s, TOKEN);
	store_token_hash(TOKEN, hash);
	ban.id = "spiffe://example.org/spire/agent/a";
	command.kind_case = PB__COMMAND__KIND_AGENT_BAN;
	command.agent_ban = &ban;
	command.caller = "spiffe://example.org/admin";
	command.request_id = (ProtobufCBinaryData){ 16, (uint8_t *)"request-id-abcde" };
	CHECK_NUM(state_apply(&s, &command)->code, CODE_OK);
	bytes = read_all(&s, taken(&s, "secrets", &about), &len);
	CHECK(contains(bytes, len, "/workload-0", 11));
	CHECK(!contains(bytes, len, hash, sizeof hash));
	CHECK(!contains(bytes, len, "request-id-abcde", 16));
	state_end(&s);
}

TEST(v20_the_content_digest_ignores_order_and_revisions)
{
	struct snapshot_about one, two, other;
	Pb__EntryUpdate update = PB__ENTRY_UPDATE__INIT;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;
	Pb__Entry entry = PB__ENTRY__INIT;
	struct state s;

	state_begin(&s);
	fill(&s, 3);
	taken(&s, "one", &one);
	entry.id = "id-1";
	update.entry = &entry;
	update.mask = &mask; /* nothing but the revision */
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_ENTRY_UPDATE, &update)->code, CODE_OK);
	taken(&s, "two", &two);
	CHECK_BYTES(one.end->content.data, two.end->content.data, 32);
	CHECK(memcmp(one.digest, two.digest, 32) != 0);
	entry.hint = "h";
	mask.hint = true;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_ENTRY_UPDATE, &update)->code, CODE_OK);
	taken(&s, "other", &other);
	CHECK(memcmp(one.end->content.data, other.end->content.data, 32) != 0);
	state_end(&s);
}

TEST(v20_each_damaged_byte_and_each_cut_is_noticed)
{
	struct snapshot_about about;
	struct state s;
	uint8_t *bytes;
	size_t len;

	state_begin(&s);
	fill(&s, 3);
	bytes = read_all(&s, taken(&s, "sound", &about), &len);
	for (size_t i = 0; i < len; i++) {
		enum code rc, want = i < 8 ? CODE_INVALID_ARGUMENT : CODE_DATA_LOSS;

		bytes[i] ^= 0x41;
		rc = snapshot_verify(written(&s, bytes, len), NULL, s.arena, &about, &err);
		if (i >= 8 && i < 12 && rc == CODE_UNIMPLEMENTED)
			want = rc; /* a higher format */
		CHECK_CODE(rc, want);
		bytes[i] ^= 0x41;
	}
	for (size_t cut = 0; cut < len; cut++)
		CHECK_CODE(snapshot_verify(written(&s, bytes, cut), NULL, s.arena, &about, &err),
			   cut < 8 ? CODE_INVALID_ARGUMENT : CODE_DATA_LOSS);
	CHECK(strstr(err.text, "truncated") != NULL);
	bytes[len] = 0;
	CHECK_CODE(snapshot_verify(written(&s, bytes, len + 1), NULL, s.arena, &about, &err), CODE_DATA_LOSS);
	CHECK(strstr(err.text, "unexpected data follows the last record") != NULL);
	CHECK_CODE(snapshot_verify(written(&s, bytes, len), NULL, s.arena, &about, &err), CODE_OK);
	state_end(&s);
}

TEST(v20_what_is_no_snapshot_is_named)
{
	struct snapshot_about about;
	struct state s;
	uint8_t *bytes;
	size_t len;

	state_begin(&s);
	fill(&s, 1);
	CHECK_CODE(snapshot_verify(state_path(&s, "none"), NULL, s.arena, &about, &err), CODE_NOT_FOUND);
	CHECK_CODE(snapshot_verify(s.path, NULL, s.arena, &about, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "is not a snapshot file") != NULL);
	CHECK_CODE(snapshot_verify(test_dir(), NULL, s.arena, &about, &err), CODE_INVALID_ARGUMENT);
	bytes = read_all(&s, taken(&s, "newer", &about), &len);
	bytes[8] = SNAPSHOT_FORMAT + 1;
	CHECK_CODE(snapshot_verify(written(&s, bytes, len), NULL, s.arena, &about, &err), CODE_UNIMPLEMENTED);
	CHECK(strstr(err.text, "has format 3, but this version supports formats up to 2: use a newer version") != NULL);
	state_end(&s);
}

static bool never(void *ctx __attribute__((unused)))
{
	return false;
}

TEST(v20_a_snapshot_that_fails_leaves_nothing)
{
	static const struct {
		const char *point;
		enum code want;
	} faults[] = { { "snapshot.write", CODE_RESOURCE_EXHAUSTED }, { "snapshot.sync", CODE_INTERNAL } };
	struct snapshot_about about;
	struct state s;
	const char *path;

	state_begin(&s);
	fill(&s, 10);
	path = state_path(&s, "fails");
	for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++) {
		fault_arm(faults[i].point, 1);
		CHECK_CODE(snapshot_take(s.path, path, &state_taker, NULL, NULL, s.arena, &about, &err), faults[i].want);
		fault_disarm();
		CHECK(access(path, F_OK) != 0);
	}
	CHECK_CODE(snapshot_take(s.path, path, &state_taker, never, NULL, s.arena, &about, &err), CODE_CANCELLED);
	CHECK(access(path, F_OK) != 0);
	state_end(&s);
}
