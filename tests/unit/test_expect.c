/* SPDX-License-Identifier: Apache-2.0 */
/* The expectations of commands, and the rule that a command which overwrites must be guarded. */
#include "lib/harness.h"
#include "lib/state.h"
#include "proto/pb.h"
#include "raft/replica.h"
#include "raft/signer.h"
#include "store/expect.h"
#include "store/state.h"

#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define TD "example.org"
#define AGENT "spiffe://example.org/spire/agent/test/a"
#define OBJECT(kind) PB__OBJECT_KIND__##kind
#define KIND(name) PB__COMMAND__KIND_##name

static struct err err;

static Pb__Command *command_new(struct arena *arena, Pb__Command__KindCase kind)
{
	Pb__Command *command = pb_new(&pb__command__descriptor, arena);
	const ProtobufCFieldDescriptor *field = protobuf_c_message_descriptor_get_field(&pb__command__descriptor, kind);

	command->format = COMMAND_FORMAT;
	command->kind_case = kind;
	command->entry_create = pb_new(field->descriptor, arena); /* all members of the union are pointers */
	return command;
}

TEST(every_kind_of_command_has_a_class)
{
	OWN_STRUCT(arena) arena = arena_new();
	size_t kinds = 0;

	for (unsigned i = 0; i < pb__command__descriptor.n_fields; i++) {
		const ProtobufCFieldDescriptor *field = &pb__command__descriptor.fields[i];
		Pb__Command *command;

		if (!(field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF))
			continue;
		command = command_new(arena, (Pb__Command__KindCase)field->id);
		CHECK_STR(command_class(command->kind_case) == COMMAND_UNCLASSIFIED ? field->name : "", "");
		CHECK_NUM(command_is_guarded(command), command_class(command->kind_case) != COMMAND_OVERWRITES);
		command->unguarded_because = "a test";
		CHECK(command_is_guarded(command));
		kinds++;
	}
	CHECK(kinds >= 46);
}

TEST(an_unguarded_proposal_fails_an_assertion)
{
	int status;
	pid_t child = fork();

	if (child == 0) {
		struct harness *h = harness_open();
		Pb__Outcome *outcome;

		setrlimit(RLIMIT_CORE, &(struct rlimit){ 0, 0 });
		signal(SIGABRT, SIG_DFL);
		close(STDERR_FILENO);
		propose(h->server->replica, command_new(h->arena, KIND(AGENT_DELETE)), INT64_MAX, h->arena, &outcome,
			&err);
		_exit(0);
	}
	CHECK_NUM(waitpid(child, &status, 0), child);
	CHECK(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
}

/* Applies a command that creates a new entry if the expectation holds. Returns the refusal, or "". */
static const char *refusal(struct state *s, Pb__Expectation *expectation)
{
	Pb__Command *command = command_new(s->arena, KIND(ENTRY_CREATE));
	const char *id = arena_printf(s->arena, REGISTRAR_IDS "%d", (int)store_applied(s->store));
	Pb__Outcome *outcome;
	Pb__Entry *entry;

	command->entry_create->entry = state_entry(s, id, "/parent", arena_printf(s->arena, "/%s", id), "a:1");
	command->expects = &expectation;
	command->n_expects = 1;
	outcome = state_apply(s, command);
	CHECK(outcome->code == CODE_OK || outcome->code == CODE_ABORTED);
	CHECK_CODE(view_entry(state_view(s), id, s->arena, &entry, &err),
		   outcome->code == CODE_OK ? CODE_OK : CODE_NOT_FOUND);
	return outcome->message;
}

static Pb__Bundle *set_bundle(struct state *s, const char *td, uint64_t sequence_number)
{
	Pb__BundleSet set = PB__BUNDLE_SET__INIT;

	set.bundle = pb_new(&pb__bundle__descriptor, s->arena);
	set.bundle->trust_domain = td;
	set.bundle->sequence_number = sequence_number;
	CHECK_NUM(state_do(s, KIND(BUNDLE_SET), &set)->code, CODE_OK);
	return set.bundle;
}

static Pb__FederationRelationship *relate(struct state *s, const char *td)
{
	Pb__RelationshipCreate create = PB__RELATIONSHIP_CREATE__INIT;
	Pb__FederationRelationship *stored;

	create.relationship = pb_new(&pb__federation_relationship__descriptor, s->arena);
	create.relationship->trust_domain = td;
	create.relationship->bundle_endpoint_url = "https://partner.test/";
	create.relationship->bundle_endpoint_profile_case =
		PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_WEB;
	create.relationship->https_web = pb_new(&pb__httpsweb_profile__descriptor, s->arena);
	CHECK_NUM(state_do(s, KIND(RELATIONSHIP_CREATE), &create)->code, CODE_OK);
	CHECK_CODE(view_relationship(state_view(s), td, s->arena, &stored, &err), CODE_OK);
	return stored;
}

/* The state stores these texts with request IDs, so they must never change (test_store_texts.c). */
#define CHANGED(what) "the " what " has changed since it was read: nothing was changed"
#define ANY_CHANGED(what) "a " what " was created, changed or deleted meanwhile: nothing was changed"

TEST(bundles_and_relationships)
{
	Pb__Expectation *absent, *first, *related;
	struct state s;

	state_begin(&s);
	absent = expect_object(OBJECT(BUNDLE), "b.test", NULL, s.arena);
	CHECK_STR(refusal(&s, absent), "");
	first = expect_object(OBJECT(BUNDLE), "b.test", set_bundle(&s, "b.test", 1), s.arena);
	CHECK_STR(refusal(&s, absent), CHANGED("bundle 'b.test'"));
	CHECK_STR(refusal(&s, first), "");
	related = expect_object(OBJECT(RELATIONSHIP), "b.test", relate(&s, "b.test"), s.arena);
	set_bundle(&s, "b.test", 2);
	CHECK_STR(refusal(&s, first), CHANGED("bundle 'b.test'"));
	CHECK_STR(refusal(&s, related), "");
	state_do(&s, KIND(RELATIONSHIP_DELETE),
		 &(Pb__RelationshipDelete){ PROTOBUF_C_MESSAGE_INIT(&pb__relationship_delete__descriptor), "b.test" });
	CHECK_STR(refusal(&s, related), CHANGED("federation relationship 'b.test'"));
	state_end(&s);
}

TEST(agents)
{
	Pb__AgentBan ban = PB__AGENT_BAN__INIT;
	Pb__Expectation *expectation;
	struct state s;

	state_begin(&s);
	expectation = expect_agent(AGENT, "77", s.arena);
	CHECK_STR(refusal(&s, expectation), CHANGED("agent '" AGENT "'"));
	state_add_agent(&s, AGENT);
	CHECK_STR(refusal(&s, expectation), "");
	CHECK_STR(refusal(&s, expect_agent(AGENT, "78", s.arena)), CHANGED("agent '" AGENT "'"));
	ban.id = AGENT;
	state_do(&s, KIND(AGENT_BAN), &ban);
	CHECK_STR(refusal(&s, expectation), CHANGED("agent '" AGENT "'"));
	state_end(&s);
}

static Pb__Expectation *all_now(struct state *s, Pb__ObjectKind kind)
{
	Pb__Expectation *all;

	CHECK_CODE(view_expect_all(state_view(s), kind, TD, s->arena, &all, &err), CODE_OK);
	CHECK_STR(refusal(s, all), "");
	CHECK_STR(refusal(s, all), ""); /* the entry of the first command is the registrar's */
	return all;
}

TEST(all_objects_of_a_kind)
{
	Pb__EntryUpdate update = PB__ENTRY_UPDATE__INIT;
	Pb__EntryDelete delete = PB__ENTRY_DELETE__INIT;
	Pb__Expectation *all;
	struct state s;

	state_begin(&s);
	all = all_now(&s, OBJECT(ENTRY));
	state_add_entries(&s, 3);
	CHECK_STR(refusal(&s, all), ANY_CHANGED("registration entry"));
	all = all_now(&s, OBJECT(ENTRY));
	update.entry = state_entry(&s, "id-1", "/parent", "/other", "a:1");
	CHECK_NUM(state_do(&s, KIND(ENTRY_UPDATE), &update)->code, CODE_OK);
	CHECK_STR(refusal(&s, all), ANY_CHANGED("registration entry"));
	all = all_now(&s, OBJECT(ENTRY));
	delete.id = "id-2";
	CHECK_NUM(state_do(&s, KIND(ENTRY_DELETE), &delete)->code, CODE_OK);
	CHECK_STR(refusal(&s, all), ANY_CHANGED("registration entry"));

	all = all_now(&s, OBJECT(BUNDLE));
	set_bundle(&s, "b.test", 1);
	CHECK_STR(refusal(&s, all), ANY_CHANGED("bundle"));
	all = all_now(&s, OBJECT(RELATIONSHIP));
	relate(&s, "b.test");
	CHECK_STR(refusal(&s, all), ANY_CHANGED("federation relationship"));
	state_end(&s);
}

/* Members of all versions must compute the same digests. */
TEST(the_digests_never_change)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Expectation *all = expect_all(OBJECT(ENTRY), arena);
	Pb__Entry entry = PB__ENTRY__INIT;

	entry.id = "e";
	entry.created_at = 1;
	entry.revision_number = 2;
	expect_also(all, &entry, TD, arena);
	CHECK(memcmp(all->digest.data, "\x61\xa9\x96\x98", 4) == 0); /* SHA-256 of "1 2 e" */
	CHECK(memcmp(expect_agent(AGENT, "77", arena)->digest.data, "\xa8\x8a\x79\x02", 4) == 0); /* SHA-256 of "77" */
}

TEST(an_unknown_kind_never_holds)
{
	Pb__Expectation *expectation;
	struct state s;

	state_begin(&s);
	expectation = expect_object(OBJECT(BUNDLE), "", NULL, s.arena);
	for (int kind = -1; kind < 20; kind += kind < 0 ? 5 : 1) {
		expectation->kind = (Pb__ObjectKind)kind;
		CHECK(refusal(&s, expectation)[0] != '\0');
	}
	state_end(&s);
}

TEST(a_retry_gets_the_first_outcome)
{
	Pb__Command *command;
	struct state s;

	state_begin(&s);
	state_add_agent(&s, AGENT);
	command = command_new(s.arena, KIND(AGENT_DELETE));
	command->agent_delete->id = AGENT;
	command->request_id = (ProtobufCBinaryData){ 8, (uint8_t *)"12345678" };
	ARENA_PUSH(s.arena, command->expects, command->n_expects, expect_agent(AGENT, "77", s.arena));
	for (int attempt = 0; attempt < 2; attempt++) {
		const Pb__Outcome *outcome = state_apply(&s, command);

		CHECK_NUM(outcome->code, CODE_OK);
		CHECK_NUM(outcome->replayed, attempt);
	}
	state_end(&s);
}

TEST(a_signer_cannot_make_members_read_a_whole_table)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Command *command = command_new(arena, KIND(AGENT_STATUS));

	ARENA_PUSH(arena, command->expects, command->n_expects, expect_agent(AGENT, "77", arena));
	CHECK_NUM(signer_needs(&(struct signer){ 0 }, command), 0);
	ARENA_PUSH(arena, command->expects, command->n_expects, expect_all(OBJECT(ENTRY), arena));
	CHECK_NUM(signer_needs(&(struct signer){ 0 }, command), SIGNER_NEVER);
}
