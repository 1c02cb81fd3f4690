/* SPDX-License-Identifier: Apache-2.0 */
/* No two contents of an entry share a version, if agents may compare only versions (store/entry_versions.c). */
#include "lib/state.h"

static struct state s;
static bool unique_versions; /* as the proposer sets it */

static void apply(Pb__Command__KindCase kind, void *message)
{
	Pb__Command command = PB__COMMAND__INIT;

	command.kind_case = kind;
	command.entry_create = message; /* a union of pointers */
	command.unique_versions = unique_versions;
	CHECK_NUM(state_apply(&s, &command)->code, CODE_OK);
}

/* Creates the entry "e", which federates with a.test. Returns its revision number. */
static int64_t create(void)
{
	static const char *domains[] = { "a.test" };
	Pb__Entry *entry = state_entry(&s, "e", "/p", "/w", "t:1");
	Pb__BundleSet set = PB__BUNDLE_SET__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;

	bundle.trust_domain = domains[0];
	set.bundle = &bundle;
	apply(PB__COMMAND__KIND_BUNDLE_SET, &set);
	entry->federates_with = domains;
	entry->n_federates_with = 1;
	return state_create(&s, entry)->entry->revision_number;
}

static void delete_entry(void)
{
	Pb__EntryDelete message = PB__ENTRY_DELETE__INIT;

	message.id = "e";
	apply(PB__COMMAND__KIND_ENTRY_DELETE, &message);
}

static void delete_bundle(Pb__BundleDelete__Mode mode)
{
	Pb__BundleDelete message = PB__BUNDLE_DELETE__INIT;

	message.trust_domain = "a.test";
	message.mode = mode;
	apply(PB__COMMAND__KIND_BUNDLE_DELETE, &message);
}

/* `step` is 1 if versions must be unique, and 0 if revisions must be numbered as in SPIRE. */
static void check_revisions(int step)
{
	struct err err = { 0 };
	Pb__Entry *entry;

	CHECK_NUM(create(), 0);
	delete_bundle(PB__BUNDLE_DELETE__MODE__DISSOCIATE);
	CHECK_CODE(view_entry(state_view(&s), "e", s.arena, &entry, &err), CODE_OK);
	CHECK_NUM(entry->revision_number, step);
	delete_entry();
	CHECK_NUM(create(), 2 * step);
	delete_bundle(PB__BUNDLE_DELETE__MODE__DELETE);
	s.now_ms = entry->created_at * 1000 + 499; /* still the creation second */
	CHECK_NUM(create(), 3 * step);
	delete_entry();
	s.now_ms++;
	CHECK_NUM(create(), 0);
	s.now_ms += 1000;
	delete_entry();
	state_check_empty(&s, "request");
	state_check_digest(&s);
}

TEST(versions_are_unique_in_a_large_store_if_all_members_agree)
{
	state_begin(&s);
	unique_versions = true;
	check_revisions(0);
	state_add_entries(&s, 500);
	check_revisions(1);
	unique_versions = false;
	check_revisions(0);
	state_end(&s);
}
