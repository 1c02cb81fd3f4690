/* SPDX-License-Identifier: Apache-2.0 */
/* `upstreamauthority init` and `renew`: the files for UpstreamAuthority "disk". Neither command needs a server. */
#include "base/duration_text.h"
#include "base/file_access.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/id.h"
#include "base/path.h"
#include "base/pem_text.h"
#include "base/secret.h"
#include "base/string_list.h"
#include "cli/terminal.h"
#include "cmd/admin/new_tree.h"
#include "cmd/admin/offline_root.h"
#include "cmd/admin/root_key.h"
#include "cmd/commands.h"
#include "config/settings.h"
#include "setup/setup.h"

#include <stdlib.h>
#include <string.h>

#define INSTALLED SETTINGS_UPSTREAM_DIR
#define CONFIG_BLOCK                                                                                                   \
	"UpstreamAuthority \"disk\" {\n"                                                                               \
	"  plugin_data {\n"                                                                                            \
	"    cert_file_path   = \"" INSTALLED "/ca.crt\"\n"                                                            \
	"    key_file_path    = \"" INSTALLED "/ca.key\"\n"                                                            \
	"    bundle_file_path = \"" INSTALLED "/root.crt\"\n"                                                          \
	"  }\n"                                                                                                        \
	"}\n"

enum { DAY_S = 24 * 3600, TTL_MIN_S = 60, TTL_MAX_DAYS = 36500 };

struct create_options {
	struct cli_flags cli;
	const char *trust_domain, *key_type, *passphrase_file, *intermediate_ttl;
	const char *root_ttl;             /* of init */
	const char *root_cert, *root_key; /* of renew */
};

/* One run of either command. */
struct creation {
	bool is_init;
	const char *directory;
	struct offline_ca_request request; /* for the intermediate CA */
	struct offline_ca root, intermediate;
	struct buf passphrase, root_cert, root_key, ca_cert, ca_key;
};

static void creation_done(struct creation *c)
{
	offline_ca_done(&c->root);
	offline_ca_done(&c->intermediate);
	secret_done(&c->passphrase);
	secret_done(&c->root_key);
	secret_done(&c->ca_key);
	buf_done(&c->root_cert);
	buf_done(&c->ca_cert);
}
#define OWN_CREATION __attribute__((cleanup(creation_done))) struct creation

/* --- files --- */

struct layout {
	struct new_directory directories[3];
	size_t n;
};

/* The root comes first, so that a crash cannot leave an intermediate CA whose root key is lost. */
static struct layout layout_of(const struct creation *c)
{
	/* A copy of ca.key keeps its mode, and gets the service's group from the directory on the node. */
	const struct new_file root_cert = { "root.crt", 0644, buf_span(&c->root_cert) };
	const struct new_directory offline = { "offline",
					       0700,
					       { root_cert, { "root.key", 0600, buf_span(&c->root_key) } } },
				   agent = { "agent", 0755, { { "bundle.pem", 0644, root_cert.content } } },
				   node = { "node",
					    0700,
					    { root_cert,
					      { "ca.crt", 0644, buf_span(&c->ca_cert) },
					      { "ca.key", 0640, buf_span(&c->ca_key) } } };

	return c->is_init ? (struct layout){ { offline, agent, node }, 3 } : (struct layout){ { node }, 1 };
}

static const char *path_of(const struct cli *cli, const struct creation *c, const char *name)
{
	return path_join(cli->arena, c->directory, name);
}

static enum code issue_and_write(struct cli *cli, struct creation *c, struct err *err)
{
	struct layout layout;

	TRY(BUSY("Generating a key", offline_root_issue(&c->root, &c->request, cli->arena, &c->intermediate, err)));
	TRY(root_key_encode(c->intermediate.key, (struct span){ 0 }, &c->ca_key, err));
	pem_write(&c->root_cert, "CERTIFICATE", c->root.cert);
	pem_write(&c->ca_cert, "CERTIFICATE", c->intermediate.cert);
	layout = layout_of(c);
	TRY(new_tree_write(c->directory, layout.directories, layout.n, err));
	file_access_warn(path_of(cli, c, "node/ca.key"), FILE_SECRET); /* some file systems ignore modes */
	if (c->intermediate.facts.not_after_s == c->root.facts.not_after_s)
		terminal_say("Warning: the intermediate CA expires together with the root CA; replace the root before "
			     "then (docs/deploy/upstream-ca.md)");
	return CODE_OK;
}

/* --- flags --- */

static enum code parse_ttl(const char *flag, const char *text, int64_t *out_s, struct err *err)
{
	int64_t ns, ttl_s = duration_parse(text, &ns) ? ns / GO_SECOND : 0;

	if (ttl_s < TTL_MIN_S || ttl_s > (int64_t)TTL_MAX_DAYS * DAY_S)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "invalid value \"%s\" for -%s: give a lifetime from 1m to %dd, such as 365d or 720h",
			       printable(text), flag, TTL_MAX_DAYS);
	*out_s = ttl_s;
	return CODE_OK;
}

static enum code parse_trust_domain(const char *text, struct arena *arena, const char **out, struct err *err)
{
	if (id_parse_td(text, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid value \"%s\" for -trustDomain", printable(text));
	return CODE_OK;
}

/* Reads what both commands have in common, and fails early if the output exists. */
static enum code begin(struct cli *cli, const struct create_options *o, struct creation *c, struct err *err)
{
	struct layout layout = layout_of(c);

	if (cli->rest.argc != 1 || cli->rest.argv[0][0] == '\0' || strcmp(cli->rest.argv[0], "-") == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "give exactly one directory for the new files");
	c->directory = cli->rest.argv[0];
	if (key_type_parse(o->key_type, &c->request.key_type, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid value for -keyType");
	TRY(parse_ttl("intermediateTTL", o->intermediate_ttl, &c->request.ttl_s, err));
	if (o->trust_domain[0] != '\0')
		TRY(parse_trust_domain(o->trust_domain, cli->arena, &c->request.trust_domain, err));
	TRY(new_tree_check(c->directory, layout.directories, layout.n, err));
	return o->passphrase_file == NULL ? CODE_OK : root_key_read_passphrase(o->passphrase_file, &c->passphrase, err);
}

static enum code set_passphrase_file(void *field, const char *text, struct arena *arena,
				     struct err *err __attribute__((unused)))
{
	*(const char **)field = strcmp(text, "-") == 0 ? "/dev/stdin" : arena_strdup(arena, text);
	return CODE_OK;
}

/* --- output --- */

static void print_as_json(const struct cli *cli, const struct creation *c)
{
	char root_end[GO_TIME_MAX], end[GO_TIME_MAX];

	print_object(stdout, J_STR("trust_domain", c->request.trust_domain),
		     J_OBJECT("root", J_STR("subject_key_id", c->root.facts.subject_key_id),
			      J_STR("expires_at", go_time_rfc3339(c->root.facts.not_after_s, root_end)),
			      J_IF(c->is_init, J_STR("cert_file", path_of(cli, c, "offline/root.crt")),
				   J_STR("key_file", path_of(cli, c, "offline/root.key")),
				   J_BOOL("key_encrypted", c->passphrase.len > 0))),
		     J_OBJECT("intermediate", J_STR("subject_key_id", c->intermediate.facts.subject_key_id),
			      J_STR("expires_at", go_time_rfc3339(c->intermediate.facts.not_after_s, end)),
			      J_STR("cert_file", path_of(cli, c, "node/ca.crt")),
			      J_STR("key_file", path_of(cli, c, "node/ca.key")),
			      J_STR("bundle_file", path_of(cli, c, "node/root.crt"))),
		     J_IF(c->is_init, J_STR("bootstrap_bundle_file", path_of(cli, c, "agent/bundle.pem"))),
		     J_STR("config", CONFIG_BLOCK));
}

static void print_ca(const char *key, const struct x509_facts *facts)
{
	char end[GO_TIME_MAX];

	printf("%-16s : %s, expires at %s\n", key, facts->subject_key_id[0] != '\0' ? facts->subject_key_id : "no ID",
	       go_time_rfc3339(facts->not_after_s, end));
}

static void print_result(const struct cli *cli, const struct creation *c)
{
	if (cli_json(cli)) {
		print_as_json(cli, c);
		return;
	}
	printf("Trust domain     : %s\n", c->request.trust_domain);
	print_ca("Root CA", &c->root.facts);
	print_ca("Intermediate CA", &c->intermediate.facts);
	if (c->is_init)
		printf("Keep offline     : %s (root.crt, root.key %s a passphrase)\n",
		       printable(path_of(cli, c, "offline")), c->passphrase.len > 0 ? "with" : "without");
	printf("For each node    : %s (ca.crt, ca.key, root.crt)\n", printable(path_of(cli, c, "node")));
	if (c->is_init)
		printf("For each agent   : %s\n", printable(path_of(cli, c, "agent/bundle.pem")));
	printf("\nNext steps (docs/deploy/upstream-ca.md):\n"
	       "1. Copy the node files to each node:\n\n    scp %s/* root@NODE:" INSTALLED "/\n\n",
	       printable(shell_word(cli->arena, path_of(cli, c, "node"))));
	if (c->is_init)
		printf("2. For a new cluster, pass `-upstream " INSTALLED "` to `" NAME " init`.\n"
		       "   For a running one, run `" NAME " upstreamauthority use " INSTALLED "`.\n"
		       "3. Move the offline directory to offline storage, and keep a second copy. Never put it on a "
		       "node.\n"
		       "4. Before the intermediate CA expires, run `" NAME " upstreamauthority renew`.\n");
	else
		printf("2. If the nodes already use this root and this directory, run `" NAME
		       " localauthority x509 prepare`,\n"
		       "   with -cluster in a cluster. Otherwise run `" NAME " upstreamauthority use " INSTALLED
		       "`.\n");
}

/* --- commands --- */

static enum code run_init(struct cli *cli, const void *options, struct err *err)
{
	const struct create_options *o = options;
	OWN_CREATION c = { .is_init = true };
	struct offline_ca_request root;

	if (o->trust_domain[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-trustDomain is required; use the trust_domain of the server's configuration");
	TRY(begin(cli, o, &c, err));
	root = c.request;
	TRY(parse_ttl("rootTTL", o->root_ttl, &root.ttl_s, err));
	TRY(BUSY("Generating a key", offline_root_create(&root, cli->arena, &c.root, err)));
	TRY(root_key_encode(c.root.key, buf_span(&c.passphrase), &c.root_key, err));
	TRY(issue_and_write(cli, &c, err));
	print_result(cli, &c);
	return CODE_OK;
}

/* A root from `init` names its trust domain. Other roots usually do not. */
static enum code choose_trust_domain(struct creation *c, struct arena *arena, struct err *err)
{
	const char *uri = c->root.facts.uri, *named = NULL;

	if (uri != NULL && strstr(uri, ":/") != NULL)
		id_parse_td(uri, arena, &named, NULL);
	if (c->request.trust_domain == NULL)
		c->request.trust_domain = named;
	if (c->request.trust_domain == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the root certificate names no trust domain; pass -trustDomain");
	if (named != NULL && strcmp(named, c->request.trust_domain) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the root certificate belongs to trust domain \"%s\", not \"%s\"", named,
			       c->request.trust_domain);
	return CODE_OK;
}

static enum code run_renew(struct cli *cli, const void *options, struct err *err)
{
	const struct create_options *o = options;
	OWN_CREATION c = { 0 };

	if (o->root_cert[0] == '\0' || o->root_key[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-rootCert and -rootKey are required; `" NAME
			       " upstreamauthority init` wrote these files into the directory \"offline\"");
	TRY(begin(cli, o, &c, err));
	TRY(offline_root_load(o->root_cert, o->root_key, buf_span(&c.passphrase), cli->arena, &c.root, err));
	TRY(choose_trust_domain(&c, cli->arena, err));
	TRY(issue_and_write(cli, &c, err));
	print_result(cli, &c);
	return CODE_OK;
}

#define COMMON_FLAGS                                                                                                   \
	CLI_OUTPUT_FLAG(struct create_options),                                                                        \
		FLAG_STRING(struct create_options, intermediate_ttl, "intermediateTTL", "365d",                        \
			    "Lifetime of the intermediate CA, in days (365d) or as a duration (720h)"),                \
		FLAG_STRING(struct create_options, key_type, "keyType", "ec-p256",                                     \
			    "Type of each new key: ec-p256, ec-p384, rsa-2048 or rsa-4096"),                           \
		FLAG_VALUE(struct create_options, passphrase_file, "passphraseFile", set_passphrase_file,              \
			   "File whose first line is the passphrase of the root key; - is standard input")

static const struct flag init_flags[] = {
	COMMON_FLAGS,
	FLAG_STRING(struct create_options, trust_domain, "trustDomain", "", "Name of the trust domain. Required"),
	FLAG_STRING(struct create_options, root_ttl, "rootTTL", "3650d",
		    "Lifetime of the root CA, in days (3650d) or as a duration (87600h)"),
	FLAG_END,
};
static const struct flag renew_flags[] = {
	COMMON_FLAGS,
	FLAG_STRING(struct create_options, trust_domain, "trustDomain", "",
		    "Name of the trust domain. Required unless the root certificate contains it"),
	FLAG_STRING(struct create_options, root_cert, "rootCert", "", "File with the root certificate. Required"),
	FLAG_STRING(struct create_options, root_key, "rootKey", "", "File with the root's private key. Required"),
	FLAG_END,
};

const struct cli_command cmd_upstreamauthority_init = { { "upstreamauthority init", init_flags, "DIR",
							  .lenient = "intermediateTTL rootTTL keyType trustDomain" },
							sizeof(struct create_options),
							run_init };
const struct cli_command cmd_upstreamauthority_renew = {
	{ "upstreamauthority renew", renew_flags, "DIR",
	  .lenient = "intermediateTTL keyType trustDomain rootCert rootKey" },
	sizeof(struct create_options),
	run_renew
};
