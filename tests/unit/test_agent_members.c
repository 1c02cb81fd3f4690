/* SPDX-License-Identifier: Apache-2.0 */
/* Which lists of members the agent accepts, and in which order it dials. Its configured address is 127.0.0.1:8081. */
#include "agent/sync/inside.h"
#include "base/string_list.h"
#include "lib/agent_fixture.h"

#include <sys/stat.h>

#define CONFIGURED "127.0.0.1:8081"
#define FOLLOWS INSECURE "follow_members = true"
#define STAMP "# Written by `trefoil-agent enroll`. You can edit this file. Checksum as written: 0\n"

struct heard {
	const char *members, *from; /* separated by spaces; NULL: 10.0.0.1:1 */
	uint64_t history_id, revision;
	bool leaderless;
};

static const char *dial_list(void)
{
	struct strings all = members_dial_list(&agent, arena);

	return strings_join(arena, all.items, all.n, " ");
}

static enum code learn(void *arg)
{
	const struct heard *heard = arg;
	const char *from = heard->from != NULL ? heard->from : "10.0.0.1:1";
	Pb__News news = PB__NEWS__INIT;

	news.members = arena_alloc(arena, (strlen(heard->members) + 1) * sizeof *news.members);
	TEXTS_FOR (address, texts_of(heard->members))
		news.members[news.n_members++] = address;
	news.history_id = heard->history_id;
	news.revision = heard->revision;
	news.leaderless = heard->leaderless;
	members_learn(&agent, &news, from, from);
	return CODE_OK;
}

static const char *after(struct heard heard)
{
	run_task(learn, &heard);
	AWAIT(!agent.members.is_saving);
	return dial_list();
}

AGENT_TEST(only_a_newer_list_replaces_the_learned_one)
{
	CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
	CHECK_STR(after((struct heard){ "b:1 a:1 a:1", NULL, 7, 100 }), "a:1 b:1 " CONFIGURED);
	CHECK_STR(after((struct heard){ "", NULL, 7, 101 }), "a:1 b:1 " CONFIGURED);
	CHECK_STR(after((struct heard){ "a:1", NULL, 7, 99 }), "a:1 b:1 " CONFIGURED);
	CHECK_STR(after((struct heard){ "c:1", NULL, 6, 500, .leaderless = true }), "a:1 b:1 " CONFIGURED);
	CHECK_STR(after((struct heard){ "c:1", NULL, UINT64_MAX, 5 }), "c:1 " CONFIGURED);
	CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
	CHECK_STR(after((struct heard){ "a:1", NULL, UINT64_MAX, 4 }), "c:1 " CONFIGURED);
}

AGENT_TEST(unusable_addresses_are_skipped)
{
	const char *many = "z:1";

	CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
	CHECK_STR(after((struct heard){ "0.0.0.0:1 [::]:1 a a:0 a,b:1 a/b:1 127.0.0.2:1 [::1]:1 localhost:1 b:1" }),
		  "b:1 " CONFIGURED);
	CHECK_STR(after((struct heard){ "0.0.0.0:1" }), "b:1 " CONFIGURED);
	CHECK_STR(after((struct heard){ "127.0.0.2:1 " CONFIGURED, CONFIGURED }), CONFIGURED " 127.0.0.2:1");
	for (int i = 1; i < 20; i++)
		many = FORMAT("%s a:%d", many, i);
	after((struct heard){ many });
	CHECK_NUM(agent.members.addresses.n, 16);
}

AGENT_TEST(a_configured_address_stays_first_while_it_is_the_way_to_the_members)
{
	CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
	CHECK_STR(after((struct heard){ "a:1", CONFIGURED }), CONFIGURED " a:1");
	CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
	CHECK_STR(dial_list(), CONFIGURED " a:1");
	CHECK_STR(after((struct heard){ "a:1", "a:1" }), "a:1 " CONFIGURED);
}

AGENT_TEST(the_saved_list_is_ignored_if_it_is_damaged_or_the_configuration_has_changed)
{
	static const char *const damaged[] = { "", "{", "[]", "{\"members\":[\"a:1\"]}", "{\"members\":[1]}" };

	CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
	after((struct heard){ "a:1" });
	CHECK_CODE(open_agent(INSECURE "follow_members = false", PLUGINS), CODE_OK);
	CHECK_STR(after((struct heard){ "a:1 " CONFIGURED }), CONFIGURED);
	server_port = 8082;
	CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
	CHECK_STR(dial_list(), "127.0.0.1:8082");
	server_port = 8081;
	for (size_t i = 0; i < LENGTH(damaged); i++) {
		write_text("data/members.json", damaged[i]);
		CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
		CHECK_STR(dial_list(), CONFIGURED);
	}
}

AGENT_TEST(a_list_that_cannot_be_saved_is_used_and_saved_later)
{
	CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
	CHECK(mkdir(path_of("data/members.json"), 0700) == 0);
	CHECK_STR(after((struct heard){ "a:1" }), "a:1 " CONFIGURED);
	CHECK(agent.members.has_logged_failure && rmdir(path_of("data/members.json")) == 0);
	after((struct heard){ "a:1" });
	CHECK_CODE(open_agent(FOLLOWS, PLUGINS), CODE_OK);
	CHECK_STR(dial_list(), "a:1 " CONFIGURED);
}

static enum follow_members follow_of(const char *first_line, const char *keys)
{
	CHECK_CODE(load_file(FORMAT("%s%s", first_line, config_text(keys, PLUGINS)), no_flags()), CODE_OK);
	return config.agent->follow;
}

AGENT_TEST(without_the_key_only_an_enrolled_agent_with_the_address_of_a_member_follows)
{
	CHECK_NUM(follow_of("", INSECURE), FOLLOW_NEVER);
	CHECK_NUM(follow_of(STAMP, INSECURE "follow_members = false"), FOLLOW_NEVER);
	CHECK_NUM(follow_of(STAMP, INSECURE), FOLLOW_IF_DIRECT);
	CHECK_CODE(open_agent(INSECURE, PLUGINS), CODE_OK);
	config.agent->follow = FOLLOW_IF_DIRECT;
	CHECK_STR(after((struct heard){ "a:1", CONFIGURED }), CONFIGURED);
	CHECK_STR(after((struct heard){ "a:1 " CONFIGURED, CONFIGURED }), CONFIGURED " a:1");
	CHECK_STR(after((struct heard){ "a:1 b:1", "a:1" }), "a:1 b:1 " CONFIGURED);
}
