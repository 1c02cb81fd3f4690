/* SPDX-License-Identifier: Apache-2.0 */
#include "base/file.h"
#include "base/string_list.h"
#include "cmd/cluster/snapshot_assess.h"
#include "cmd/setup/first_start.h"
#include "cmd/setup/node_address.h"
#include "cmd/setup/node_config.h"
#include "cmd/setup/node_restore.h"
#include "config/hcl.h"
#include "lib/test.h"
#include "net/own_address.h"
#include "setup/config_text.h"
#include "setup/waiter.h"

#include <sys/stat.h>
#include <unistd.h>

static struct err err;

static const char *put_file(struct arena *arena, const char *name, const char *text)
{
	const char *path = arena_printf(arena, "%s/%s", test_dir(), name);

	CHECK_CODE(file_replace(path, (struct span){ (const uint8_t *)text, strlen(text) }, NULL, &err), CODE_OK);
	return path;
}

static const char *text_of(struct arena *arena, const char *path)
{
	struct span text;

	return file_read(path, arena, &text, &err) == CODE_OK ? (const char *)text.data : "(missing)";
}

static enum config_origin origin_of(struct arena *arena, const char *path)
{
	enum config_origin origin;

	CHECK_CODE(config_origin_of(path, arena, &origin, &err), CODE_OK);
	return origin;
}

static enum config_origin origin_of_text(struct arena *arena, const char *text)
{
	return origin_of(arena, put_file(arena, "origin.conf", text));
}

TEST(a_quoted_value_parses_as_itself)
{
	static const char *const values[] = {
		"",         "plain",       "a\"b\\c",  "x\" }\nadmin_ids = [\"y", "${HOME} $PATH ${",
		"\t\r\x7f", "caf\xc3\xa9", "\xff\xc3",
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) {
		const char *text = arena_printf(arena, "key = %s", config_quote(arena, values[i]));
		struct hcl_value *root;

		CHECK(strpbrk(text, "$\n") == NULL);
		CHECK_CODE(hcl_parse(text, strlen(text), arena, &root, &err), CODE_OK);
		CHECK_STR(root->items->value->text, values[i]);
		CHECK(root->items->next == NULL);
	}
}

TEST(a_shell_word_is_quoted_only_if_needed)
{
	OWN_STRUCT(arena) arena = arena_new();

	CHECK_STR(shell_word(arena, "/etc/a-b_c.conf"), "/etc/a-b_c.conf");
	CHECK_STR(shell_word(arena, ""), "''");
	CHECK_STR(shell_word(arena, "it's $(id)"), "'it'\\''s $(id)'");
}

/* If this fails after a change to a sample, add the new settings to `samples` in src/setup/config_text.c. */
TEST(the_packaged_samples_are_recognized)
{
	OWN_STRUCT(arena) arena = arena_new();

	CHECK_NUM(origin_of(arena, "deploy/server.conf"), CONFIG_SAMPLE);
	CHECK_NUM(origin_of(arena, "deploy/agent.conf"), CONFIG_SAMPLE);
}

TEST(any_change_of_a_setting_makes_a_sample_the_operators)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *sample = text_of(arena, "deploy/server.conf"), *link = arena_printf(arena, "%s/link", test_dir());
	char *changed = arena_strdup(arena, sample);

	CHECK_NUM(origin_of_text(arena, arena_printf(arena, "# Another release's comment\n%s", sample)), CONFIG_SAMPLE);
	CHECK_NUM(symlink("origin.conf", link), 0);
	CHECK_NUM(origin_of(arena, link), CONFIG_OPERATOR);
	CHECK_NUM(origin_of_text(arena, arena_printf(arena, "%snaming {}\n", sample)), CONFIG_OPERATOR);
	CHECK_NUM(origin_of_text(arena, arena_printf(arena, "%s}", sample)), CONFIG_OPERATOR);
	strstr(changed, "\"example.org\"")[1] = 'E';
	CHECK_NUM(origin_of_text(arena, changed), CONFIG_OPERATOR);
	*strstr(strcpy(changed, sample), "\ntelemetry") = '\0';
	CHECK_NUM(origin_of_text(arena, changed), CONFIG_OPERATOR);
	CHECK_NUM(origin_of_text(arena, ""), CONFIG_ABSENT);
	CHECK_NUM(origin_of(arena, "deploy/no-such.conf"), CONFIG_ABSENT);
}

TEST(even_a_new_comment_makes_a_generated_file_the_operators)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *text = config_stamp(arena, "trefoil init", NODE_FILE_NOTE, "a = 1\n");

	CHECK_NUM(origin_of_text(arena, text), CONFIG_GENERATED);
	CHECK_NUM(origin_of_text(arena, arena_printf(arena, "%s# mine\n", text)), CONFIG_OPERATOR);
	CHECK_NUM(origin_of_text(arena, arena_printf(arena, "# mine\n%s", text)), CONFIG_OPERATOR);
	CHECK_NUM(origin_of_text(arena, "# Written by `\n"), CONFIG_OPERATOR);
}

TEST(a_write_sets_the_mode_and_a_dry_run_shows_no_secret)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = arena_printf(arena, "%s/new/levels/file", test_dir());
	struct setup_file file = { path, "s3cret\n", 0640, .secret = true };
	char report[1024] = "";
	struct setup setup = { arena, fmemopen(report, sizeof report, "w"), .dry_run = true };
	struct stat st;
	bool changed;

	CHECK_CODE(setup_write(&setup, &file, &changed, &err), CODE_OK);
	CHECK(changed && strstr(report, "Would write") != NULL && strstr(report, "s3cret") == NULL);
	CHECK(access(arena_printf(arena, "%s/new", test_dir()), F_OK) != 0);
	setup.dry_run = false;
	CHECK_CODE(setup_write(&setup, &file, &changed, &err), CODE_OK);
	CHECK_STR(text_of(arena, path), "s3cret\n");
	CHECK_NUM(chmod(path, 0600), 0); /* as after a crash between the rename and the chmod */
	CHECK_CODE(setup_write(&setup, &file, &changed, &err), CODE_OK);
	CHECK(!changed && stat(path, &st) == 0 && (st.st_mode & 0777) == 0640);
	file.owner = "no-such-user";
	CHECK_CODE(setup_write(&setup, &file, NULL, &err), CODE_NOT_FOUND);
	fclose(setup.out);
}

TEST(a_wait_ends_with_its_subject_and_the_last_detail)
{
	WAITER(waiter, "the test", 1);
	enum code rc;

	while ((rc = waiter_pause(&waiter, "still busy", &err)) == CODE_OK)
		continue;
	CHECK_NUM(rc, CODE_DEADLINE_EXCEEDED);
	CHECK(strstr(err.text, "waiting for the test: still busy") != NULL);
}

TEST(the_bootstrap_flag_comes_and_goes_beside_other_flags)
{
	static const char *const cases[][3] = {
		/* before, with the flag, without the flag */
		{ "", "TREFOIL_FLAGS=-bootstrap\n", "(missing)" },
		{ "TREFOIL_FLAGS=-bootstrap", "TREFOIL_FLAGS=-bootstrap\n", "(missing)" },
		{ "TREFOIL_FLAGS=-allowDump\n", "TREFOIL_FLAGS=-bootstrap -allowDump\n", "TREFOIL_FLAGS=-allowDump\n" },
		{ "# why\nA=b\n", "# why\nA=b\nTREFOIL_FLAGS=-bootstrap\n", "# why\nA=b\n" },
		{ "TREFOIL_FLAGS=\"-expandEnv --bootstrap=true\" \r\n", "TREFOIL_FLAGS=\"-bootstrap -expandEnv\"\n",
		  "TREFOIL_FLAGS=\"-expandEnv\"\n" },
	};
	OWN_STRUCT(arena) arena = arena_new();
	const struct setup setup = { arena, fopen("/dev/null", "w") };

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const char *path = put_file(arena, "first-start", cases[i][0]);

		CHECK_CODE(first_start_set_bootstrap(&setup, path, true, &err), CODE_OK);
		CHECK_STR(text_of(arena, path), cases[i][1]);
		CHECK_CODE(first_start_set_bootstrap(&setup, path, false, &err), CODE_OK);
		CHECK_STR(text_of(arena, path), cases[i][2]);
	}
	fclose(setup.out);
}

TEST(a_host_name_becomes_a_valid_node_name)
{
	OWN_STRUCT(arena) arena = arena_new();
	char *long_name = memset(arena_zalloc(arena, 100), 'a', 99);

	CHECK_STR(node_name_from_host("Web_01.example.org", arena), "web-01");
	CHECK_STR(node_name_from_host("--a  b\xc3\xa9-", arena), "a-b");
	CHECK_NUM(strlen(node_name_from_host(long_name, arena)), 63);
	CHECK(node_name_from_host("localhost.localdomain", arena) == NULL);
	CHECK(node_name_from_host("_", arena) == NULL);
}

TEST(an_address_is_an_ip_address_or_a_name)
{
	static const char *const wrong[] = { "10.0.0.1:8082", "10.0.0.300", "https://n1", "a b", "*.example.org", "." };
	OWN_STRUCT(arena) arena = arena_new();
	struct node_address address;

	CHECK_CODE(node_address_given("[0:0::1]", arena, &address, &err), CODE_OK);
	CHECK(strcmp(address.host, "::1") == 0 && address.advice == NULL);
	CHECK_CODE(node_address_given("n1.example.org.", arena, &address, &err), CODE_OK);
	CHECK_STR(address.host, "n1.example.org.");
	for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++)
		CHECK_CODE(node_address_given(wrong[i], arena, &address, &err), CODE_INVALID_ARGUMENT);
}

TEST(only_a_specific_bind_address_is_advertised)
{
	static const char *const wildcards[] = { "", "0.0.0.0", "::", "[::]", "0:0::0" };
	OWN_STRUCT(arena) arena = arena_new();
	struct node_address address;

	for (size_t i = 0; i < sizeof wildcards / sizeof wildcards[0]; i++)
		CHECK(!node_address_bound(wildcards[i], arena, &address));
	CHECK(node_address_bound("[::1]", arena, &address));
	CHECK_STR(address.host, "::1");
}

TEST(a_transient_address_yields_to_a_lasting_one_of_its_network)
{
	static const struct own_address all[] = {
		{ "10.0.0.1", "eth0" },
		{ "fd00::1", "eth0" },
		{ "2001:db8:1:2::1", "eth0" },
		{ "2001:db8:1:2:aaaa::2", "eth1" },
		{ "2001:db8:1:2:aaaa::1", "eth0", true },
		{ "10.0.1.1", "eth1", true },
	};
	static const size_t expected[] = { 0, 1, 2, 3, 2, 5 };

	for (size_t i = 0; i < 6; i++)
		CHECK_STR(own_address_lasting(all, 6, &all[i])->ip, all[expected[i]].ip);
}

TEST(the_deadline_is_the_expiry_of_an_online_agent_that_needs_a_token)
{
	Pb__AgentSvid svid = { .serial = "1", .not_before = 1000, .not_after = 2000 };
	Pb__SnapshotAgent agent = { .svid = &svid };

	CHECK_NUM(assessment_agent_deadline(&agent, 1550, 0), 2000);
	CHECK_NUM(assessment_agent_deadline(&agent, 1900, 0), RESTORE_NO_DEADLINE);
	CHECK_NUM(assessment_agent_deadline(&agent, 2100, 0), RESTORE_NO_DEADLINE);
	agent.renewed = &(Pb__AgentSvid){ .serial = "2", .not_before = 1500, .not_after = 2500 };
	CHECK_NUM(assessment_agent_deadline(&agent, 1550, 0), 2500);
	CHECK_NUM(assessment_agent_deadline(&agent, 1550, 9000), 9000); /* it can return */
	agent.can_reattest = true;
	CHECK_NUM(assessment_agent_deadline(&agent, 1550, 0), RESTORE_NO_DEADLINE);
	agent.can_reattest = false;
	svid.serial = ""; /* banned */
	CHECK_NUM(assessment_agent_deadline(&agent, 1550, 0), RESTORE_NO_DEADLINE);
}

/* Fails if deploy/cluster.conf loses a line that node_config.c fills in. */
TEST(every_value_reaches_the_configuration)
{
	const struct node_values values = {
		"other.test",
		"node-7",
		"fd00::7",
		"127.0.0.7",
		"/data/it's \"$x\"",
		"/sockets/s",
		"/tokens/t",
		1001,
		1002,
		1003,
		1004,
		{ (const char *[]){ "a.test:1", "[fd00::7]:1002" }, 2 },
	};
	OWN_STRUCT(arena) arena = arena_new();
	const char *text = node_config_text(&values, arena);
	struct config_notes notes;
	struct node_values loaded;
	struct config config;

	CHECK_CODE(node_config_parse(text, "server.conf", "", arena, &config, &notes, &err), CODE_OK);
	CHECK_NUM(notes.n, 0);
	loaded = node_config_values(&config, arena);
	CHECK_STR(loaded.trust_domain, values.trust_domain);
	CHECK_STR(loaded.name, values.name);
	CHECK_STR(loaded.host, values.host);
	CHECK_STR(loaded.data_dir, values.data_dir);
	CHECK_STR(loaded.socket_path, values.socket_path);
	CHECK_STR(loaded.token_file, values.token_file);
	CHECK(loaded.server_port == 1001 && loaded.peer_port == 1002 && loaded.health_port == 1003 &&
	      loaded.metrics_port == 1004 && loaded.known_members.n == 2);
	CHECK_STR(config.cluster.api_advertise, "[fd00::7]:1001");
	CHECK(strstr(text, "\"0.0.0.0\"") == NULL && strstr(text, "/var/lib") == NULL &&
	      strstr(text, "10.0.0.") == NULL);
	CHECK(strstr(text, "# backup \"local\" {") != NULL && strstr(text, "Sample") == NULL);
}
