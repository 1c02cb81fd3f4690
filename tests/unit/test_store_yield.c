/* SPDX-License-Identifier: Apache-2.0 */
/* Searches that continue in a new read transaction, while the state changes. */
#include "lib/state.h"

#include "base/owner.h"
#include "store/reader.h"

#include "lib/fixture.h"

#define ID(path) "spiffe://example.org" path

/* The changes concern objects that the first transaction does not reach. */
enum { DELETED = ROWS_BEFORE_YIELD, MOVED, RENAMED, OBJECTS = RENAMED + 3 };

static struct state s;
static int times_found[OBJECTS];
static void (*change)(void);

static Pb__Entry *entry(int i, const char *parent, const char *path)
{
	return state_entry(&s, FORMAT("%d", i), parent, path, FORMAT("k:common k:%d", i));
}

static void update(Pb__Entry *changed)
{
	Pb__EntryUpdate command = PB__ENTRY_UPDATE__INIT;

	command.entry = changed;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_ENTRY_UPDATE, &command)->code, CODE_OK);
}

static void change_entries(void)
{
	Pb__EntryDelete command = PB__ENTRY_DELETE__INIT;

	command.id = FORMAT("%d", DELETED);
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_ENTRY_DELETE, &command)->code, CODE_OK);
	update(entry(MOVED, "/other", "/web"));
	update(entry(RENAMED, "/parent", "/other"));
}

static enum code found(const char *number)
{
	if (change != NULL) {
		TAKE(change)();
		while (!task_slice_is_over())
			usleep(1000);
	}
	times_found[atoi(number)]++;
	return CODE_OK;
}

static enum code found_entry(const struct entry_row *row, void *, struct err *)
{
	return found(row->id);
}

static enum code found_agent(const struct agent_record *agent, void *, struct err *)
{
	return found(strrchr(agent->id, '/') + 1);
}

static enum code begin_search(struct view **view)
{
	memset(times_found, 0, sizeof times_found);
	task_set_owner((struct owner){ { 1 } });
	return view_open(s.reader, view, &err);
}

static enum code search_entries(void *filter)
{
	OWN_STRUCT(view) view = NULL;

	TRY(begin_search(&view));
	return view_entries(view, filter, 0, 0, found_entry, NULL, &err);
}

static enum code search_agents(void *filter)
{
	OWN_STRUCT(view) view = NULL;

	TRY(begin_search(&view));
	return view_agents(view, filter, 0, 0, found_agent, NULL, &err);
}

/* The digits say how often the three changed objects must have been found. */
static void check_found(const char *changed)
{
	for (int i = 0; i < OBJECTS; i++)
		CHECK_NUM(times_found[i], i >= DELETED && i <= RENAMED ? changed[i - DELETED] - '0' : 1);
}

static void check_entries(struct entry_filter filter, const char *changed)
{
	state_begin(&s);
	for (int i = 0; i < OBJECTS; i++)
		CHECK_NUM(state_create(&s, entry(i, "/parent", "/web"))->code, CODE_OK);
	change = change_entries;
	CHECK_CODE(run_task(search_entries, &filter), CODE_OK);
	check_found(changed);
	state_end(&s);
}

SLOW_TEST(a_search_of_entries_finds_those_that_still_match)
{
	Pb__Selector common = PB__SELECTOR__INIT;
	Pb__SelectorMatch match = PB__SELECTOR_MATCH__INIT;

	common.type = "k";
	common.value = "common";
	match.selectors = &(Pb__Selector *){ &common };
	match.n_selectors = 1;
	match.match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY;
	fixture_open();
	check_entries((struct entry_filter){ 0 }, "111");
	check_entries((struct entry_filter){ .selectors = &match, .may_yield = true }, "011");
	check_entries((struct entry_filter){ .parent_id = ID("/parent"), .may_yield = true }, "001");
	check_entries((struct entry_filter){ .spiffe_id = ID("/web"), .may_yield = true }, "010");
	check_entries((struct entry_filter){ ID("/web"), ID("/parent"), .may_yield = true }, "000");
	fixture_close();
}

static void delete_agent(void)
{
	Pb__AgentDelete command = PB__AGENT_DELETE__INIT;

	command.id = FORMAT(ID("/spire/agent/x509pop/%d"), DELETED);
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_AGENT_DELETE, &command)->code, CODE_OK);
}

TEST_WITH(fixture_open, fixture_close, a_search_of_agents_continues_in_the_new_state)
{
	struct agent_filter filter = AGENT_FILTER_ALL;

	state_begin(&s);
	for (int i = 0; i < OBJECTS; i++)
		state_add_agent(&s, FORMAT(ID("/spire/agent/x509pop/%d"), i));
	filter.may_yield = true;
	change = delete_agent;
	CHECK_CODE(run_task(search_agents, &filter), CODE_OK);
	check_found("011");
	state_end(&s);
}
