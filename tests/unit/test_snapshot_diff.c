/* SPDX-License-Identifier: Apache-2.0 */
/* The preview of a restore equals its result. A history is a list of steps such as "create a", and "save" marks the
 * snapshot. After a history, the preview is compared with what the applier reports and with the rows that it writes. */
#include "config/config.h"
#include "lib/state.h"
#include "store/snapshot_diff.h"
#include "store/state.h"

#include <stdlib.h>
#include <unistd.h>

#define TOKEN_AGENT "/spire/agent/join_token/"

static struct err err;

struct world {
	struct state s;
	struct arena *arena;
	const char *saved; /* the last snapshot */
	int n_files;
	struct config config;
	struct config_federates_with configured;
};

static void world_begin(struct world *w)
{
	*w = (struct world){ 0 };
	state_begin(&w->s);
	w->arena = w->s.arena;
	w->config.trust_domain = "example.org";
	w->config.federates_with = &w->configured;
}

static const char *take_snapshot(struct world *w, struct snapshot_about *about)
{
	const char *path = arena_printf(w->arena, "%s-%d.snap", w->s.path, w->n_files++);
	struct snapshot_taker taker = state_taker;

	taker.config = &w->config;
	CHECK_CODE(snapshot_take(w->s.path, path, &taker, NULL, NULL, w->arena, about, &err), CODE_OK);
	return path;
}

/* As svc_restore.c does it, on a copy of the file. */
static const Pb__Restored *restore(struct world *w, bool all_members_upgraded)
{
	const char *path = arena_printf(w->arena, "%s-%d.snap", w->s.path, w->n_files++);
	Pb__Restore in = PB__RESTORE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct store_item item = { &command, NULL };
	struct store_parcel parcel = { .items = &item, .n = 1 };
	struct store_step step = { .index = store_applied(w->s.store) + 1,
				   .stamp_ms = w->s.now_ms,
				   .parcels = &parcel,
				   .n_parcels = 1,
				   .snapshot = path };
	struct snapshot_about about;

	CHECK_NUM(link(w->saved, path), 0);
	CHECK_CODE(snapshot_verify(path, NULL, w->arena, &about, &err), CODE_OK);
	CHECK_CODE(snapshot_prepare_restore(path, w->s.path, &w->config, w->arena, &about, &err), CODE_OK);
	command.format = COMMAND_FORMAT;
	command.kind_case = PB__COMMAND__KIND_RESTORE;
	command.restore = &in;
	command.unique_versions = all_members_upgraded;
	in.digest = (ProtobufCBinaryData){ SNAPSHOT_DIGEST, about.digest };
	view_close(TAKE(w->s.view));
	CHECK_CODE(store_apply_steps(w->s.store, &step, 1, w->arena, &err), CODE_OK);
	CHECK_NUM(item.outcome->code, CODE_OK);
	return item.outcome->restored;
}

/* --- steps; the store may refuse any of them --- */

static void update(struct world *w, Pb__Entry *entry, Pb__EntryMask *mask)
{
	Pb__EntryUpdate in = PB__ENTRY_UPDATE__INIT;

	in.entry = entry;
	in.mask = mask;
	state_do(&w->s, PB__COMMAND__KIND_ENTRY_UPDATE, &in);
}

/* `value` is the path of the SPIFFE ID, a token, a hint or a trust domain. */
static bool entry_step(struct world *w, const char *verb, const char *id, const char *value)
{
	Pb__Entry *entry = state_entry(&w->s, id, "/parent", arena_printf(w->arena, "/%s", value), "a:1 b:2");
	Pb__EntryDelete delete = PB__ENTRY_DELETE__INIT;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;

	delete.id = id;
	mask.hint = strcmp(verb, "hint") == 0;
	mask.spiffe_id = strcmp(verb, "rename") == 0;
	mask.selectors = strcmp(verb, "reorder") == 0;
	mask.federates_with = strcmp(verb, "federate") == 0;
	entry->hint = mask.hint && strcmp(value, "none") != 0 ? value : "";
	if (mask.selectors)
		entry->selectors = state_selectors(&w->s, "b:2 a:1", &entry->n_selectors);
	entry->federates_with = &value;
	entry->n_federates_with = mask.federates_with;
	if (strcmp(verb, "child") == 0) {
		entry->parent_id->path = arena_printf(w->arena, TOKEN_AGENT "%s", value);
		entry->spiffe_id->path = arena_printf(w->arena, "/%s", id);
	}
	if (strcmp(verb, "create") == 0 || strcmp(verb, "child") == 0)
		state_create(&w->s, entry);
	else if (strcmp(verb, "delete") == 0)
		state_do(&w->s, PB__COMMAND__KIND_ENTRY_DELETE, &delete);
	else if (mask.hint || mask.spiffe_id || mask.selectors || mask.federates_with)
		update(w, entry, &mask);
	else
		return false;
	return true;
}

static bool federation_step(struct world *w, const char *verb, const char *td, const char *value)
{
	Pb__FederationRelationship relationship = PB__FEDERATION_RELATIONSHIP__INIT;
	Pb__RelationshipCreate relate = PB__RELATIONSHIP_CREATE__INIT;
	Pb__RelationshipDelete unrelate = PB__RELATIONSHIP_DELETE__INIT;
	Pb__BundleDelete unbundle = PB__BUNDLE_DELETE__INIT;
	Pb__BundleSet set = PB__BUNDLE_SET__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	Pb__JWTKey key = PB__JWTKEY__INIT, *keys = &key;

	key.key_id = "k";
	bundle.jwt_authorities = &keys;
	bundle.n_jwt_authorities = strcmp(value, "empty") != 0;
	bundle.trust_domain = relationship.trust_domain = unrelate.trust_domain = unbundle.trust_domain = td;
	bundle.sequence_number = (uint8_t)value[0];
	relationship.bundle_endpoint_url = value;
	set.bundle = &bundle;
	relate.relationship = &relationship;
	unbundle.mode = PB__BUNDLE_DELETE__MODE__DISSOCIATE;
	if (strcmp(verb, "bundle") == 0)
		state_do(&w->s, PB__COMMAND__KIND_BUNDLE_SET, &set);
	else if (strcmp(verb, "unbundle") == 0)
		state_do(&w->s, PB__COMMAND__KIND_BUNDLE_DELETE, &unbundle);
	else if (strcmp(verb, "relate") == 0)
		state_do(&w->s, PB__COMMAND__KIND_RELATIONSHIP_CREATE, &relate);
	else if (strcmp(verb, "unrelate") == 0)
		state_do(&w->s, PB__COMMAND__KIND_RELATIONSHIP_DELETE, &unrelate);
	else
		return false;
	return true;
}

static void token_step(struct world *w, const char *verb, const char *token)
{
	Pb__TokenCreate create = PB__TOKEN_CREATE__INIT;
	Pb__AgentAttest attest = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	uint8_t hash[32];

	store_token_hash(token, hash);
	create.hash = attest.token_hash = (ProtobufCBinaryData){ sizeof hash, hash };
	create.expires_at = 2000000;
	svid.serial = "1";
	attest.id = arena_printf(w->arena, "spiffe://example.org" TOKEN_AGENT "%s", token);
	attest.attestation_type = "join_token";
	attest.svid = &svid;
	if (strcmp(verb, "token") == 0) {
		state_do(&w->s, PB__COMMAND__KIND_TOKEN_CREATE, &create);
	} else {
		CHECK_STR(verb, "attest");
		state_do(&w->s, PB__COMMAND__KIND_AGENT_ATTEST, &attest);
	}
}

/* Makes `td` the only federates_with block; "-": there is none. */
static void configure(struct world *w, const char *td)
{
	w->configured.trust_domain = td;
	w->config.n_federates_with = strcmp(td, "-") != 0;
}

/* "VERB NAME VALUE"; the value defaults to the name. */
static void run_step(struct world *w, const char *text)
{
	char *rest, *verb = strtok_r(arena_strdup(w->arena, text), " ", &rest);
	const char *name = strtok_r(NULL, " ", &rest), *given = strtok_r(NULL, " ", &rest);
	const char *value = given != NULL ? given : name;
	struct snapshot_about about;

	if (strcmp(verb, "save") == 0)
		w->saved = take_snapshot(w, &about);
	else if (strcmp(verb, "restore") == 0)
		restore(w, true);
	else if (strcmp(verb, "wait") == 0)
		w->s.now_ms += 1000;
	else if (strcmp(verb, "configure") == 0)
		configure(w, name);
	else if (!entry_step(w, verb, name, value) && !federation_step(w, verb, name, value))
		token_step(w, verb, name);
}

static void run_history(struct world *w, const char *history)
{
	char *rest;

	for (char *step = strtok_r(arena_strdup(w->arena, history), ",", &rest); step != NULL;
	     step = strtok_r(NULL, ",", &rest))
		run_step(w, step);
}

/* --- the preview --- */

static Pb__Entry *entry_now(struct world *w, const char *id)
{
	Pb__Entry *entry;

	return view_entry(state_view(&w->s), id, w->arena, &entry, &err) == CODE_OK ? entry : NULL;
}

static const Pb__Entry *stored_entry(void *w, const char *id, struct arena *arena __attribute__((unused)))
{
	return entry_now(w, id);
}

static struct snapshot_diff *preview(struct world *w)
{
	struct snapshot_about about;
	struct snapshot_diff_input input = { take_snapshot(w, &about), w->saved, "example.org", stored_entry, w };
	struct snapshot_diff *diff;

	CHECK_CODE(snapshot_diff(&input, w->arena, &diff, &err), CODE_OK);
	return diff;
}

struct summary {
	struct world *w;
	const char *text; /* " +a ~b -c"; "@": only the creation time; "!": a similar entry exists */
	uint64_t n[SNAPSHOT_END][SNAPSHOT_ACTIONS];
};

static enum code summarize_one(void *ctx, const struct snapshot_change *c, struct err *unused __attribute__((unused)))
{
	static const char marks[] = "+~-";
	struct summary *s = ctx;

	s->n[c->kind][c->action]++;
	s->text = arena_printf(s->w->arena, "%s %c%s%s%s%s", s->text, marks[c->action], c->name,
			       c->kind == SNAPSHOT_RELATIONSHIP ? "/r" : "", c->only_creation_time ? "@" : "",
			       c->has_similar ? "!" : "");
	return CODE_OK;
}

static struct summary summarize(struct world *w, const struct snapshot_diff *diff)
{
	struct summary s = { w, "" };

	CHECK_CODE(snapshot_diff_each(diff, summarize_one, &s, &err), CODE_OK);
	return s;
}

static void check_counts(const uint64_t n[SNAPSHOT_ACTIONS], uint64_t created, uint64_t updated, uint64_t deleted)
{
	CHECK_NUM(n[SNAPSHOT_CREATE], created);
	CHECK_NUM(n[SNAPSHOT_CHANGE], updated);
	CHECK_NUM(n[SNAPSHOT_DELETE], deleted);
}

/* The mark that the preview must have for an entry; 0: none. */
static char mark_of(const Pb__Entry *before, const Pb__Entry *after)
{
	if (before != NULL && after != NULL)
		return before->revision_number != after->revision_number ? '~' : 0;
	if (before != NULL)
		return '-';
	return after != NULL ? '+' : 0;
}

static const char *const ids[] = { "a", "b", "c", "d" };
enum { IDS = sizeof ids / sizeof ids[0] };

static const char *check_restore(struct world *w)
{
	struct summary s = summarize(w, preview(w));
	const Pb__Entry *before[IDS];
	const Pb__Restored *r;

	for (size_t i = 0; i < IDS; i++)
		before[i] = entry_now(w, ids[i]);
	r = restore(w, true);
	check_counts(s.n[SNAPSHOT_ENTRY], r->created, r->updated, r->deleted);
	check_counts(s.n[SNAPSHOT_BUNDLE], r->bundle_changes->created, r->bundle_changes->updated,
		     r->bundle_changes->deleted);
	check_counts(s.n[SNAPSHOT_RELATIONSHIP], r->relationship_changes->created, r->relationship_changes->updated,
		     r->relationship_changes->deleted);
	for (size_t i = 0; i < IDS; i++) {
		char mark = mark_of(before[i], entry_now(w, ids[i]));

		CHECK(mark == 0 || strstr(s.text, arena_printf(w->arena, " %c%s", mark, ids[i])) != NULL);
	}
	return s.text;
}

/* As -missing-only does it, but it also tries the entries that have a similar one. */
static enum code create_missing(void *ctx, const struct snapshot_change *c, struct err *unused __attribute__((unused)))
{
	struct world *w = ctx;
	void *message = snapshot_message(c->kind, c->bytes, w->arena);
	Pb__RelationshipCreate relate = PB__RELATIONSHIP_CREATE__INIT;
	Pb__BundleCreate bundle = PB__BUNDLE_CREATE__INIT;

	CHECK_NUM(c->action, SNAPSHOT_CREATE);
	relate.relationship = message;
	bundle.bundle = message;
	if (c->kind == SNAPSHOT_ENTRY)
		CHECK_STR(state_create(&w->s, message)->message, c->has_similar ? "similar entry already exists" : "");
	else if (c->kind == SNAPSHOT_BUNDLE)
		CHECK_STR(state_do(&w->s, PB__COMMAND__KIND_BUNDLE_CREATE, &bundle)->message, "");
	else
		CHECK_STR(state_do(&w->s, PB__COMMAND__KIND_RELATIONSHIP_CREATE, &relate)->message, "");
	return CODE_OK;
}

static void check_missing_only(struct world *w)
{
	struct snapshot_diff *diff = preview(w);

	snapshot_diff_keep_creations(diff);
	CHECK(!snapshot_diff_loses(diff));
	CHECK_CODE(snapshot_diff_each(diff, create_missing, w, &err), CODE_OK);
}

/* --- tests --- */

TEST(the_preview_equals_the_result)
{
	static const struct {
		const char *history, *changes;
		bool loses;
	} cases[] = {
		{ "save", "" },
		{ "create a, create b, create c, save, delete a, hint b x, create d", " +a ~b -d", true },
		{ "create a, save, hint a x, hint a none", "" },
		{ "create a, hint a x, hint a none, save, delete a, create a", "" },
		{ "create a, save, delete a, wait, create a", " ~a@" },
		{ "create a, save, delete a, wait, create a, hint a x", " ~a", true },
		{ "create a, save, reorder a", " ~a", true },
		{ "create a web, save, delete a, create b web", " +a! -b", true },
		{ "create a web, reorder a, save, delete a, create b web", " +a! -b", true },
		{ "create a web, create b, rename b web, save, delete a, delete b", " +a +b!" },
		{ "bundle x, bundle y, save, unbundle x, bundle y 2, bundle z", " +x ~y -z", true },
		{ "bundle x, relate x, save, unbundle x, unrelate x, bundle x, relate x", "" },
		{ "relate x, relate y, save, unrelate x, unrelate y, relate y 2, relate z", " +x/r ~y/r -z/r", true },
		{ "bundle x, create a, federate a x, save, unbundle x", " +x ~a", true },
		/* A bundle that may have been fetched stays, unless the file has neither it nor its relationship. */
		{ "bundle x, relate x, bundle y, save, bundle x 2, bundle y 2", " ~y", true },
		{ "bundle x, relate x, save, bundle x 2, unrelate x", " +x/r" },
		{ "bundle x, save, relate x, bundle x 2", " -x/r", true },
		/* A withdrawal is reverted, and so is the partner's return. */
		{ "bundle x, relate x, save, unrelate x, bundle x empty", " ~x +x/r", true },
		{ "bundle x empty, save, relate x, bundle x", " ~x -x/r", true },
		{ "relate x, save, bundle x", "" },
		{ "bundle x, save, configure x, bundle x 2", "" },
		{ "bundle x, configure x, save, bundle x 2, configure -", "" },
		{ "configure x, save, bundle x", "" },
		{ "configure x, save, bundle x, configure -", " -x", true },
		{ "save, relate x, bundle x", " -x -x/r", true },
		{ "bundle x, relate x, save, unbundle x", " +x" },
		{ "bundle example.org, configure example.org, save, bundle example.org 2", "" },
		{ "token t, child a t, save", "" },
		{ "token t, child a t, save, attest t", "" },
		{ "token t, child a t, child b t, save, delete a", " +a" },
		/* Only the current snapshot hides the token. */
		{ "child a t, save, token t", "" },
		/* The first restore cannot know the token, and stores its digest. The second one learns it from b. */
		{ "token t, child a t, save, delete a, restore, child b t", " ~a -b", true },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct world w;

		print_message("%s\n", cases[i].history);
		world_begin(&w);
		run_history(&w, cases[i].history);
		CHECK_NUM(snapshot_diff_loses(preview(&w)), cases[i].loses);
		CHECK_STR(check_restore(&w), cases[i].changes);
		state_end(&w.s);
	}
}

TEST(a_missing_entry_gets_back_its_unused_join_token)
{
	struct world w;

	world_begin(&w);
	run_history(&w, "token t, child a t, child b t, save, delete a");
	check_missing_only(&w);
	CHECK_STR(entry_now(&w, "a")->parent_id->path, TOKEN_AGENT "t");
	state_end(&w.s);
}

TEST(a_mixed_cluster_stores_the_outcome_of_the_releases)
{
	/* deleted: 1, bundles: 1, relationships: 1 */
	static const uint8_t released[] = { 0x18, 1, 0x28, 1, 0x30, 1 };
	struct span outcome;
	struct world w;

	world_begin(&w);
	run_history(&w, "bundle x, relate x, save, create a, unbundle x, unrelate x");
	outcome = message_pack_arena(restore(&w, false), w.arena);
	CHECK_NUM(outcome.len, sizeof released);
	CHECK_BYTES(outcome.data, released, sizeof released);
	state_end(&w.s);
}

TEST(a_large_result_takes_little_memory)
{
	enum { ENTRIES = 300 };
	struct snapshot_about about;
	struct snapshot_diff_input input = { .trust_domain = "example.org", .stored_entry = stored_entry };
	OWN_STRUCT(arena) arena = arena_new();
	struct snapshot_diff *diff;
	struct world w;

	world_begin(&w);
	run_step(&w, "save");
	for (int i = 0; i < ENTRIES; i++)
		run_step(&w, arena_printf(w.arena, "child %d t%d", i, i % 2));
	input.current = take_snapshot(&w, &about);
	input.wanted = w.saved;
	CHECK_CODE(snapshot_diff(&input, arena, &diff, &err), CODE_OK);
	CHECK_NUM(summarize(&w, diff).n[SNAPSHOT_ENTRY][SNAPSHOT_DELETE], ENTRIES);
	CHECK(arena_used(arena) < ENTRIES + 2048);
	state_end(&w.s);
}

TEST(many_tokens_are_all_known)
{
	struct world w;

	world_begin(&w);
	for (int i = 0; i < 70; i++)
		run_history(&w, arena_printf(w.arena, "token t%d, child %d t%d", i, i, i));
	run_step(&w, "save");
	CHECK_STR(check_restore(&w), "");
	state_end(&w.s);
}

static const char *pick(unsigned *seed, const char *letters, struct arena *arena)
{
	return arena_strndup(arena, &letters[(size_t)rand_r(seed) % strlen(letters)], 1);
}

static void run_random_steps(struct world *w, unsigned *seed, int n)
{
	static const struct {
		const char *verb, *names, *values;
	} steps[] = {
		{ "create", "abcd", "12" }, { "create", "abcd", "123" }, { "child", "abcd", "tu" },
		{ "delete", "abcd", "-" },  { "delete", "abcd", "-" },   { "hint", "abcd", "12" },
		{ "rename", "abcd", "12" }, { "reorder", "abcd", "-" },  { "federate", "abcd", "xy" },
		{ "bundle", "xy", "12" },   { "unbundle", "xy", "-" },   { "relate", "xy", "12" },
		{ "unrelate", "xy", "-" },  { "token", "tu", "-" },      { "attest", "t", "-" },
		{ "wait", "-", "-" },       { "configure", "xy-", "-" },
	};

	while (n-- > 0) {
		size_t i = (size_t)rand_r(seed) % (sizeof steps / sizeof steps[0]);
		const char *name = pick(seed, steps[i].names, w->arena), *value = pick(seed, steps[i].values, w->arena);

		run_step(w, arena_printf(w->arena, "%s %s %s", steps[i].verb, name, value));
	}
}

TEST(the_preview_equals_the_result_after_random_changes)
{
	unsigned seed = (unsigned)test_seed();

	for (int run = 0; run < 5; run++) {
		struct world w;

		world_begin(&w);
		for (int round = 0; round < 20; round++) {
			if (round % 2 == 0) {
				run_random_steps(&w, &seed, 12);
				run_step(&w, "save");
			}
			run_random_steps(&w, &seed, 12);
			if (rand_r(&seed) % 2 == 0)
				check_missing_only(&w);
			check_restore(&w);
		}
		state_end(&w.s);
	}
}
