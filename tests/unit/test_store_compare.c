/* SPDX-License-Identifier: Apache-2.0 */
/* CompareAndSet: all writes or none, checked against the state as it will be. */
#include "lib/recorded.h"
#include "proto/pb.h"
#include "store/state.h"

#define ENTRY PB__OBJECT_KIND__ENTRY
#define BUNDLE PB__OBJECT_KIND__BUNDLE
#define RELATIONSHIP PB__OBJECT_KIND__RELATIONSHIP
#define WRITES(...)                                                                                                    \
	(Pb__ObjectWrite *[])                                                                                          \
	{                                                                                                              \
		__VA_ARGS__, NULL                                                                                      \
	}

static Pb__CompareAndSetResult *in_set(struct state *s, const char *set, uint64_t planned_at, Pb__ObjectWrite **writes)
{
	Pb__CompareAndSet command = PB__COMPARE_AND_SET__INIT;

	command.set = set;
	command.planned_at = planned_at;
	command.writes = writes;
	while (writes[command.n_writes] != NULL)
		command.n_writes++;
	return state_compare(s, &command);
}

static Pb__CompareAndSetResult *compare(struct state *s, Pb__ObjectWrite **writes)
{
	return in_set(s, "", 0, writes);
}

static Pb__Entry *stored(struct state *s, const char *id)
{
	Pb__Entry *entry = NULL;

	return view_entry(state_view(s), id, s->arena, &entry, NULL) == CODE_OK ? entry : NULL;
}

static Pb__ObjectWrite *put(struct state *s, const Pb__Entry *entry)
{
	return write_of(s, ENTRY, entry->id, stored(s, entry->id), entry);
}

static Pb__ObjectWrite *drop(struct state *s, const char *id)
{
	return write_of(s, ENTRY, id, stored(s, id), NULL);
}

static Pb__Entry *web(struct state *s, const char *id, const char *selectors)
{
	return state_entry(s, id, "/host", "/web", selectors);
}

static Pb__Bundle *bundle_of(struct state *s, const char *td)
{
	Pb__Bundle *bundle = pb_new(&pb__bundle__descriptor, s->arena);

	bundle->trust_domain = td;
	return bundle;
}

/* The only problem, and no change of the state. */
static void check_refused(struct state *s, Pb__ObjectWrite **writes, uint32_t index, Pb__WriteProblem__Cause cause,
			  const char *other)
{
	uint8_t before[32], after[32];
	Pb__CompareAndSetResult *result;

	store_digest(s->store, before);
	result = compare(s, writes);
	CHECK_NUM(result->n_problems, 1);
	CHECK_NUM(result->problems[0]->index, index);
	CHECK_NUM(result->problems[0]->cause, cause);
	CHECK_STR(result->problems[0]->other, other);
	CHECK_NUM(result->written, 0);
	store_digest(s->store, after);
	CHECK_BYTES(before, after, sizeof before);
}

TEST(one_conflict_refuses_all_writes)
{
	Pb__Entry *first;
	struct state s;

	state_begin(&s);
	first = web(&s, "a", "unix:uid:1");
	CHECK_NUM(compare(&s, WRITES(put(&s, first)))->written, 1);
	CHECK_NUM(compare(&s, WRITES(put(&s, web(&s, "a", "unix:uid:2"))))->written, 1);
	CHECK_NUM(stored(&s, "a")->revision_number, 1);
	check_refused(&s, WRITES(put(&s, web(&s, "b", "unix:uid:3")), write_of(&s, ENTRY, "a", first, NULL)), 1,
		      PB__WRITE_PROBLEM__CAUSE__CHANGED, "");
	check_refused(&s, WRITES(write_of(&s, ENTRY, "a", NULL, first)), 0, PB__WRITE_PROBLEM__CAUSE__CHANGED, "");
	check_refused(&s, WRITES(write_of(&s, ENTRY, "c", first, web(&s, "c", "unix:uid:4"))), 0,
		      PB__WRITE_PROBLEM__CAUSE__CHANGED, "");
	state_check_digest(&s);
	state_end(&s);
}

TEST(an_object_with_the_new_content_is_left_alone)
{
	Pb__Entry *entry;
	struct state s;

	state_begin(&s);
	CHECK_NUM(compare(&s, WRITES(put(&s, web(&s, "a", "unix:uid:1 unix:gid:2"))))->written, 1);
	entry = web(&s, "a", "unix:gid:2 unix:uid:1");
	entry->revision_number = 7;
	entry->created_at = 5;
	CHECK_NUM(compare(&s, WRITES(write_of(&s, ENTRY, "a", NULL, entry), write_of(&s, ENTRY, "b", entry, NULL),
				     put(&s, web(&s, "c", "unix:uid:3"))))
			  ->written,
		  1);
	CHECK_NUM(stored(&s, "a")->revision_number, 0);

	entry->dns_names = (const char *[]){ "x", "y" };
	entry->n_dns_names = 2;
	CHECK_NUM(compare(&s, WRITES(put(&s, entry)))->written, 1);
	entry->dns_names = (const char *[]){ "y", "x" }; /* the first name becomes the common name */
	CHECK_NUM(compare(&s, WRITES(put(&s, entry)))->written, 1);
	CHECK_NUM(stored(&s, "a")->revision_number, 2);
	CHECK_NUM(stored(&s, "a")->created_at, s.now_ms / 1000);
	state_end(&s);
}

/* Members of all versions compare the digests in the log. */
TEST(the_digest_never_changes)
{
	ProtobufCBinaryData digest;
	struct state s;
	char hex[2 * OBJECT_DIGEST_LEN + 1];

	state_begin(&s);
	digest = object_digest(object_value(ENTRY, web(&s, "a", "unix:uid:1 k8s:ns:x"), s.arena), s.arena);
	CHECK_STR(hex_encode(hex, digest.data, digest.len), "79f1397a1cc633ced2c24a1c8059c94f");
	state_end(&s);
}

TEST(similar_entries_are_judged_after_all_writes)
{
	struct state s;

	state_begin(&s);
	compare(&s, WRITES(put(&s, web(&s, "a", "unix:uid:1")), put(&s, web(&s, "b", "unix:uid:2"))));
	check_refused(&s, WRITES(put(&s, web(&s, "c", "unix:uid:1"))), 0, PB__WRITE_PROBLEM__CAUSE__SIMILAR, "a");
	check_refused(&s, WRITES(put(&s, web(&s, "b", "unix:uid:1"))), 0, PB__WRITE_PROBLEM__CAUSE__SIMILAR, "a");
	check_refused(&s, WRITES(put(&s, web(&s, "c", "unix:uid:3")), put(&s, web(&s, "d", "unix:uid:3"))), 1,
		      PB__WRITE_PROBLEM__CAUSE__SIMILAR, "c");
	check_refused(&s, WRITES(put(&s, web(&s, "c", "unix:uid:1")), put(&s, web(&s, "a", "unix:uid:1"))), 0,
		      PB__WRITE_PROBLEM__CAUSE__SIMILAR, "a");
	/* Two entries swap their selectors, and then a third one replaces the first. */
	CHECK_NUM(
		compare(&s, WRITES(put(&s, web(&s, "a", "unix:uid:2")), put(&s, web(&s, "b", "unix:uid:1"))))->written,
		2);
	CHECK_NUM(compare(&s, WRITES(put(&s, web(&s, "c", "unix:uid:2")), drop(&s, "a")))->written, 2);
	CHECK(stored(&s, "a") == NULL && stored(&s, "c") != NULL);
	state_check_digest(&s);
	state_end(&s);
}

TEST(a_bundle_comes_and_goes_with_its_entries)
{
	Pb__FederationRelationship relationship = PB__FEDERATION_RELATIONSHIP__INIT;
	Pb__Bundle *bundle;
	Pb__Entry *entry;
	struct state s;

	state_begin(&s);
	bundle = bundle_of(&s, "partner.org");
	relationship.trust_domain = "partner.org";
	entry = web(&s, "a", "unix:uid:1");
	entry->federates_with = (const char *[]){ "partner.org" };
	entry->n_federates_with = 1;
	check_refused(&s, WRITES(put(&s, entry)), 0, PB__WRITE_PROBLEM__CAUSE__NO_BUNDLE, "partner.org");
	CHECK_NUM(compare(&s, WRITES(put(&s, entry), write_of(&s, BUNDLE, "partner.org", NULL, bundle),
				     write_of(&s, RELATIONSHIP, "partner.org", NULL, &relationship)))
			  ->written,
		  3);
	check_refused(&s, WRITES(write_of(&s, BUNDLE, "partner.org", bundle, NULL)), 0,
		      PB__WRITE_PROBLEM__CAUSE__BUNDLE_IN_USE, "a");
	check_refused(&s, WRITES(write_of(&s, BUNDLE, "partner.org", bundle, NULL), put(&s, entry)), 1,
		      PB__WRITE_PROBLEM__CAUSE__NO_BUNDLE, "partner.org");
	CHECK_NUM(compare(&s, WRITES(write_of(&s, BUNDLE, "partner.org", bundle, NULL), drop(&s, "a"),
				     write_of(&s, RELATIONSHIP, "partner.org", &relationship, NULL)))
			  ->written,
		  3);
	state_check_empty(&s, "federates");
	state_check_empty(&s, "bundle");
	state_check_empty(&s, "relationship");
	state_check_digest(&s);
	state_end(&s);
}

/* The API refuses these first. A command that came by another way must not damage the state or end the process. */
TEST(invalid_writes_are_refused)
{
	Pb__Entry *good, *overflowing;
	Pb__ObjectWrite *mixed;
	struct state s;

	state_begin(&s);
	good = web(&s, "a", "unix:uid:1");
	overflowing = web(&s, "a", "unix:uid:1");
	overflowing->revision_number = INT64_MAX;
	mixed = write_of(&s, BUNDLE, "partner.org", NULL, bundle_of(&s, "partner.org"));
	mixed->value->entry = good;
	Pb__ObjectWrite **bad = WRITES(write_of(&s, ENTRY, "other", NULL, good), write_of(&s, ENTRY, "", NULL, NULL),
				       put(&s, web(&s, "a b", "unix:uid:1")), put(&s, web(&s, "a", "")),
				       put(&s, web(&s, "a", "unix:uid:1 unix:uid:1")), put(&s, overflowing), mixed,
				       write_of(&s, BUNDLE, "example.org", NULL, bundle_of(&s, "example.org")),
				       write_of(&s, BUNDLE, "example.org", NULL, NULL),
				       write_of(&s, BUNDLE, "x.org", NULL, bundle_of(&s, "y.org")),
				       write_of(&s, PB__OBJECT_KIND__ROLE, "viewers", NULL, NULL),
				       write_of(&s, (Pb__ObjectKind)-1, "x", NULL, NULL));
	for (; *bad != NULL; bad++)
		check_refused(&s, WRITES(*bad), 0, PB__WRITE_PROBLEM__CAUSE__INVALID, "");
	check_refused(&s, WRITES(put(&s, good), drop(&s, "a")), 1, PB__WRITE_PROBLEM__CAUSE__INVALID, "");
	state_end(&s);
}

TEST(of_two_plans_for_one_set_only_the_first_is_written)
{
	Pb__ObjectWrite *a, *b, *c;
	uint64_t planned_at;
	struct state s;

	state_begin(&s);
	state_add_entries(&s, 1);
	planned_at = store_applied(s.store);
	a = put(&s, web(&s, "a", "unix:uid:1"));
	b = put(&s, web(&s, "b", "unix:uid:2"));
	c = put(&s, web(&s, "c", "unix:uid:3"));
	recorded_as(&s, "ci", 1);
	CHECK_NUM(in_set(&s, "team", planned_at, WRITES(a))->written, 1);

	recorded_as(&s, "ci", 2);
	CHECK(in_set(&s, "team", planned_at, WRITES(b))->set_changed);
	CHECK(stored(&s, "b") == NULL);
	CHECK(!in_set(&s, "team", planned_at, WRITES(a))->set_changed); /* it has nothing to write */
	CHECK_NUM(in_set(&s, "other", planned_at, WRITES(b))->written, 1);

	recorded_as(&s, "ci", 1); /* its own next part */
	CHECK_NUM(in_set(&s, "team", planned_at, WRITES(c))->written, 1);
	recorded_as(&s, "ci", 2);
	CHECK_NUM(in_set(&s, "team", store_applied(s.store), WRITES(drop(&s, "c")))->written, 1);
	recorded_as(&s, "ci", 1);
	CHECK(in_set(&s, "team", planned_at, WRITES(drop(&s, "a")))->set_changed);
	state_end(&s);
}

SLOW_TEST(many_sets_leave_room_for_request_ids_and_stay_exclusive)
{
	enum { NOTES_MAX = 10000 };
	uint64_t planned_at;
	struct state s;

	state_begin(&s);
	recorded_as(&s, "ci", 1);
	for (int i = 0; i < NOTES_MAX + 50; i++) {
		Pb__ObjectWrite *write = i % 2 == 0 ? put(&s, web(&s, "a", "unix:uid:1")) : drop(&s, "a");

		CHECK_NUM(in_set(&s, arena_printf(s.arena, "s%d", i), 0, WRITES(write))->written, 1);
	}
	CHECK_NUM(s.store->numbers[N_REQUESTS], NOTES_MAX + 1);
	planned_at = store_applied(s.store);
	CHECK_NUM(in_set(&s, "late", planned_at, WRITES(put(&s, web(&s, "b", "unix:uid:2"))))->written, 1);
	recorded_as(&s, "ci", 2);
	CHECK(in_set(&s, "late", planned_at, WRITES(put(&s, web(&s, "c", "unix:uid:3"))))->set_changed);
	CHECK_NUM(in_set(&s, "s1", planned_at, WRITES(put(&s, web(&s, "c", "unix:uid:3"))))->written, 1);
	state_end(&s);
}
