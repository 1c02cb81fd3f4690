/* SPDX-License-Identifier: Apache-2.0 */
/* The shared settings: their keys and text, how they combine with a file, and their place in the state. */
#include "config/backup.h"
#include "config/generated.h"
#include "config/settings_effect.h"
#include "lib/load_config.h"
#include "lib/state.h"
#include "store/shared_settings.h"
#include "store/snapshot.h"

#include "base/string_list.h"

#define PARTNER "server.federation.federates_with.other.example.org"
#define WITH_PLUGINS(more) "server { " HEAD "} plugins { " MEMORY more " }"

static struct settings empty(void)
{
	printed("%s", ""); /* creates `made` */
	return (struct settings){ made };
}

/* Each argument is KEY=VALUE. */
#define SETTINGS(...) text_of((const char *[]){ __VA_ARGS__, NULL })
static const char *text_of(const char *const *assignments)
{
	struct settings settings = empty();

	for (; *assignments != NULL; assignments++) {
		char *value = arena_strdup(made, *assignments), *key = strsep(&value, "=");

		if (settings_set(&settings, key, value, &err) != CODE_OK)
			CHECK_STR(err.text, "");
	}
	return settings_text(&settings);
}

static void load_both(const char *file, const char *settings)
{
	struct config_flags flags = no_flags(write_file("server.conf", file, strlen(file)));

	arena_free(arena);
	arena = arena_new();
	flags.settings = settings;
	if (load_with(flags) != CODE_OK || config_plugins(&config, arena, &notes, &err) != CODE_OK)
		CHECK_STR(err.text, "");
}

static const char *joined(struct strings list)
{
	return strings_join(made, list.items, list.n, " ");
}

/* Each one as KEY:LINE, with ! if it affects an access. */
static const char *differences(const char *wanted, const char *key)
{
	struct setting_difference *found;
	const char *text = "";

	for (size_t i = 0,
		    n = settings_differences(&config, &config, wanted, (struct strings){ &key, 1 }, made, &found);
	     i < n; i++)
		text = printed("%s%s:%d%s ", text, found[i].key, found[i].line, found[i].affects_access ? "!" : "");
	return text;
}

TEST(equal_settings_have_equal_texts)
{
	const char *text = SETTINGS("server.CA_TTL=48h", "cluster.admin_ids=a , b ", "server.jwt_issuer=${x} \"\n\\");
	struct settings again = empty();

	CHECK_STR(text, "\"cluster.admin_ids\" = [\"a\", \"b\"]\n\"server.ca_ttl\" = \"48h\"\n"
			"\"server.jwt_issuer\" = \"\\x24{x} \\\"\\x0a\\\\\"\n");
	CHECK_CODE(settings_parse(&again, text, &err), CODE_OK);
	CHECK_STR(settings_text(&again), text);
	CHECK_STR(SETTINGS("cluster.admin_ids=[\"a\",\"b\",]"), SETTINGS("cluster.admin_ids=a,b"));
	load_both(SERVER(""), SETTINGS("server.jwt_issuer=${x} \"\n\\"));
	CHECK_STR(config.jwt_issuer, "${x} \"\n\\");
}

TEST(refused_settings)
{
	static const char *const rows[][3] = {
		{ "", "x", "is no key" },
		{ "server..ca_ttl", "x", "is no key" },
		{ "backup.a\" = \"b", "x", "is no key" },
		{ "server.ca_ttl.x", "x", "is not a key" },
		{ "server", "{}", "is not a shared setting" },
		{ "plugins", "{}", "is not a shared setting" },
		{ "server.trust_domain", "x", "is not a shared setting" },
		{ "server.log_file", "x", "is not a shared setting" },
		{ "cluster.name", "x", "is not a shared setting" },
		{ "plugins.KeyManager.disk.plugin_data.keys_path", "x", "is not a shared setting" },
		{ "plugins.Notifier.x.plugin_cmd", "x", "is not a shared setting" },
		{ "plugins.UpstreamAuthority.disk.PLUGIN_CMD", "x", "can name a program" },
		{ "plugins.UpstreamAuthority.disk.plugin_args", "x", "can name a program" },
		{ "plugins.UpstreamAuthority.disk.plugin_data_file", "x", "can name a program" },
		{ "plugins.NodeAttestor.aws_iid", "{}", "can name a program" },
		{ "plugins.CredentialComposer.mine.plugin_data", "{}", "can name a program" },
		{ "plugins.NodeAttestor.k8s_psat.plugin_data.clusters.a.kube_config_file", "x", "can name a program" },
		{ "registrar.kubernetes.clusters.a.kube_config_file", "x", "can name a program" },
		{ "backup.a.s3.access_key_id", "x", "stores no secrets" },
		{ "backup.a.s3.endpoint", "https://user:password@host", "stores no secrets" },
		{ "server.jwt_issuer", "-----BEGIN EC PRIVATE KEY-----", "stores no secrets" },
		{ "backup.a", "x", "is a block" },
		{ "backup.local.kep", "48", "is not a key" },
		{ "backup.\"a.keep", "1", "is no key" },
		{ "backup.a.keep", "many", "whole number" },
		{ "server.ca_ttl", "{}", "takes one value" },
		{ "server.admin_ids", "[[\"a\"]]", "a list of strings" },
		{ "server.admin_ids", "[\"a\"] plugin_dir = \"/\"", "not valid HCL" },
	};

	for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
		struct settings settings = empty();

		CHECK_CODE(settings_set(&settings, rows[i][0], rows[i][1], &err), CODE_INVALID_ARGUMENT);
		CHECK_STR(strstr(err.text, rows[i][2]) != NULL ? rows[i][2] : err.text, rows[i][2]);
		CHECK_CODE(settings_parse(&settings, printed("\"%s\" = %s\n", rows[i][0], rows[i][1]), &err),
			   CODE_INVALID_ARGUMENT);
		CHECK_NUM(settings.n, 0);
	}
}

static void note_option(const struct config_option *option, void *list)
{
	static const char *const words[] = { "secret", "password", "token", "pin", "cmd", "exec", "command", "args" };
	const char *name = strrchr(option->path, '.');
	struct settings settings = empty();
	char *key = string_replace(made, string_replace(made, option->path, "backup.", "backup.a."), "clusters.",
				   "clusters.a.");

	for (size_t i = 0; name != NULL && i < sizeof words / sizeof *words; i++)
		if (strstr(name, words[i]) != NULL && settings_set(&settings, key, "1", NULL) == CODE_OK)
			buf_printf(list, "%s ", key);
}

/* A new key in a shareable block becomes shareable automatically. */
TEST(no_shareable_key_looks_like_a_secret_or_a_program)
{
	OWN_BUF found = { 0 };

	config_each_option(note_option, &found);
	CHECK_STR(buf_text(&found), "");
}

TEST(every_kind_of_block_is_loaded)
{
	const char *text = SETTINGS(
		(PARTNER ".bundle_endpoint_url=https://other/"), (PARTNER ".bundle_endpoint_profile.https_web={}"),
		"backup.a.directory=/b", "backup.a.recipients=age1", "backup.a.keep=3", "cluster.autopilot.voters=5",
		"plugins.CredentialComposer.uniqueid={}", "server.disable_jwt_svids=true",
		"registrar.kubernetes.clusters.prod={}", "registrar.kubernetes.allow.pay=/pay/", "naming={}");

	load_both(SERVER("") " cluster { name = \"n1\" autopilot { stable_for = \"1s\" } }", text);
	CHECK_STR(config.federates_with[0].trust_domain, "other.example.org");
	CHECK(config.n_backups == 1 && config.backups[0].keep == 3 && config.registrar != NULL);
	CHECK(config.cluster.autopilot.voters == 5 && config.cluster.autopilot.stable_for_ms == 1000);
	CHECK(config.unique_id && config.disable_jwt_svids && config.naming.mode == NAMING_WARN);
	CHECK_STR(config.settings, text);
	load_both(SERVER(""), text);
	CHECK(!config.cluster.enabled);
}

TEST(a_file_has_the_last_word_on_each_unit)
{
	const char *text = SETTINGS("server.ca_ttl=48h", "server.agent_ttl=2h", "server.admin_ids=spiffe://a/shared",
				    "backup.a.directory=/shared", "backup.a.encrypt=false", "backup.a.keep=3",
				    "backup.b.directory=/b", "backup.b.encrypt=false");

	load_both(SERVER("CA_TTL = \"12h\" agent_ttl = \"2h\" admin_ids = []") " backup \"a\" { directory = \"/own\" "
									       "encrypt = false }",
		  text);
	CHECK(config.ca_ttl_s == 12 * 3600L && config.admin_ids.n == 0 && config.n_backups == 2);
	CHECK_STR(config.backups[0].directory, "/own");
	CHECK_NUM(config.backups[0].keep, 24);
	CHECK_STR(differences(text, "backup"), "backup.a.directory:1 backup.a.keep:1 ");
	CHECK_STR(differences(text, "server"), "server.admin_ids:1 server.ca_ttl:1 ");
	CHECK_STR(differences("", "backup.b.encrypt"), "backup.b.encrypt:0 ");
	load_both("{\"server\": {\"trust_domain\": \"a\", \"data_dir\": \"/d\", \"ca_ttl\": null},"
		  "\"plugins\": {\"KeyManager\": {\"memory\": {}}}}",
		  text);
	CHECK(config.ca_ttl_s == 48 * 3600L && differences(text, "server")[0] == '\0');
}

TEST(only_an_agent_ttl_that_a_person_wrote_overrides_the_shared_one)
{
	static const char old_note[] = "You can edit this file.";
	const struct {
		const char *note, *file;
		int64_t alone_h, shared_h;
	} cases[] = {
		{ old_note, SERVER("agent_ttl = \"4h\""), 4, 2 },
		{ old_note, SERVER("agent_ttl = \"3h\""), 3, 3 },
		{ NODE_FILE_NOTE, SERVER(""), 4, 2 },
		{ NODE_FILE_NOTE, SERVER("agent_ttl = \"4h\""), 4, 4 },
	};
	const char *text = SETTINGS("server.agent_ttl=2h");

	for (size_t i = 0; i < 2 * (sizeof cases / sizeof *cases); i++) {
		const char *file = config_stamp(made, i % 2 ? "trefoil join" : "trefoil init", cases[i / 2].note,
						cases[i / 2].file);

		for (int edits = 0; edits < 2; edits++, file = printed("# mine\n%s # mine too", file)) {
			load_both(file, "");
			CHECK_NUM(config.agent_ttl_s, cases[i / 2].alone_h * 3600);
			load_both(file, text);
			CHECK_NUM(config.agent_ttl_s, cases[i / 2].shared_h * 3600);
			CHECK((differences(text, "server")[0] == '\0') == (cases[i / 2].shared_h == 2));
		}
	}
	load_both(SERVER(""), "");
	CHECK_NUM(config.agent_ttl_s, 3600);
}

TEST(the_data_directory_has_the_settings_of_the_start)
{
	const char *text = SETTINGS("server.ca_ttl=48h"), *file;

	file = printed("server { trust_domain = \"a\" data_dir = \"%s\" }" PLUGINS, test_dir());
	write_file(SETTINGS_FILE, text, strlen(text));
	load_both(file, NULL);
	CHECK_NUM(config.ca_ttl_s, 48 * 3600L);
	write_file(SETTINGS_FILE, "\"server.plugin_dir\" = \"/\"", 25);
	check_refused(file, "cannot use the shared settings in");
}

TEST(an_import_leaves_out_secrets_and_programs)
{
	struct settings settings = empty();
	struct strings unshared;

	CHECK_CODE(settings_use_upstream(&settings, "/u", &err), CODE_OK);
	CHECK_CODE(load(WITH_PLUGINS("NodeAttestor \"join_token\" { plugin_data {} } "
				     "NodeAttestor \"x509pop\" { enabled = false plugin_data { mode = \"a\" } } "
				     "UpstreamAuthority \"disk\" { plugin_cmd = \"/p\" plugin_data { cert_file_path = "
				     "\"c\" } }") " backup \"a\" { encrypt = false s3 { region = \"r\" bucket = \"b\" "
						  "access_key_id = \"i\" secret_access_key = \"s\" } }"),
		   CODE_OK);
	unshared = settings_import(&settings, &config, false);
	CHECK_STR(settings_text(&settings), "");
	CHECK_STR(joined(unshared), "backup.a plugins.UpstreamAuthority.disk");
	CHECK_STR(differences("", "backup.a.s3.region"), "backup.a:1 ");
	CHECK_STR(differences("", "plugins.NodeAttestor"), "");
	unshared = settings_import(&settings, &config, true);
	CHECK_STR(settings_text(&settings),
		  SETTINGS("backup.a.encrypt=false", "backup.a.s3.bucket=b", "backup.a.s3.region=r"));
	CHECK_STR(joined(unshared),
		  "backup.a.s3.access_key_id backup.a.s3.secret_access_key plugins.UpstreamAuthority.disk");
}

TEST(the_state_and_its_snapshots_have_the_settings)
{
	Pb__SettingsSet set = PB__SETTINGS_SET__INIT;
	struct snapshot_taker taker = state_taker;
	struct snapshot_about about;
	const char *stored;
	struct state s;

	state_begin(&s);
	CHECK_CODE(view_shared_settings(state_view(&s), s.arena, &stored, &err), CODE_OK);
	CHECK(stored == NULL);
	set.text = SETTINGS("server.ca_ttl=48h", "server.agent_ttl=2h");
	CHECK(state_do(&s, PB__COMMAND__KIND_SETTINGS_SET, &set)->changed);
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_SETTINGS_SET, &set)->code, CODE_OK); /* a retry */
	state_reopen(&s);
	state_check_digest(&s);
	load_both(SERVER("ca_ttl = \"12h\""), set.text);
	taker.config = &config;
	CHECK_CODE(snapshot_take(s.path, state_path(&s, "snap"), &taker, NULL, NULL, s.arena, &about, &err), CODE_OK);
	CHECK_STR(about.head->shared_settings, set.text);
	CHECK_STR(about.head->node_settings, SETTINGS("server.ca_ttl=12h", "server.agent_ttl=2h"));
	state_end(&s);
}

#define ISSUER "exchange.issuer."

TEST(a_name_is_no_prefix_of_another)
{
	const char *others = SETTINGS(ISSUER "gitlab.com.url=a", ISSUER "GitLab.url=a", ISSUER "\"gitlab.url\".url=a",
				      ISSUER "ci.require.env.tier=a", ISSUER "ci.require.a.org/id=a");
	struct settings settings = settings_split(others, made);

	CHECK_CODE(settings_parse(&settings, SETTINGS(ISSUER "gitlab.url=a", ISSUER "ci.require.env=a"), &err),
		   CODE_OK);
	CHECK_NUM(settings_unset(&settings, "EXCHANGE.issuer.gitlab"), 1);
	CHECK_NUM(settings_unset(&settings, ISSUER "ci.require.env"), 1);
	CHECK_STR(settings_text(&settings), others);
	CHECK(strstr(others, "\"" ISSUER "gitlab.com.url\" = ") != NULL); /* as release 0.4.0 has stored it */
	CHECK(strstr(others, "\"" ISSUER "ci.require.\"a.org/id\"\" = ") != NULL);
	CHECK_STR(SETTINGS(ISSUER "\"gitlab.com\".url=a"), SETTINGS(ISSUER "gitlab.com.url=a"));
}

TEST(narrowed_settings_keep_only_unchanged_issuers)
{
	const char *base = SETTINGS(ISSUER "a.url=1", ISSUER "b.url=1", ISSUER "c.url=1", "server.ca_ttl=1h",
				    "server.admin_ids=x,y");
	const char *wanted = SETTINGS(ISSUER "a.url=1", ISSUER "b.url=1", ISSUER "b.require.x=1", ISSUER "d.url=1",
				      "server.admin_ids=x");

	CHECK_STR(settings_narrow(base, wanted, made),
		  SETTINGS(ISSUER "a.url=1", "server.ca_ttl=1h", "server.admin_ids=x"));
}
