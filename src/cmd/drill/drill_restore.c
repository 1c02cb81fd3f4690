/* SPDX-License-Identifier: Apache-2.0 */
/* `drill restore F`: does this snapshot come back? It is restored into a directory of its own, a server of this program
 * is started on it, on a socket there and a free port of loopback, and what that serves is compared with the file. The
 * directory goes at the end, whatever came out; so does the server if this process is killed.
 *
 * If the keys match, the server starts with them and must sign with the backup's authorities, or hand over from
 * them if they have expired. Its key file is encrypted for a throwaway identity that exists only in memory. */
#include "cmd/cluster/snapshot_input.h"
#include "cmd/cluster/snapshot_rebuild.h"
#include "cmd/commands.h"
#include "cmd/drill/drill_signing.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/log.h"
#include "base/secret.h"
#include "cli/client.h"
#include "cli/context.h"
#include "cli/interrupt.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "entry.pb-c.h"
#include "health.pb-c.h"
#include "raft/offline.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { SERVE_MS = 60 * 1000, POLL_MS = 20, STOP_MS = 10 * 1000 };

struct drill_options {
	struct cli_flags cli;
	struct snapshot_input_flags input;
	const char *scratch;
};

struct drill {
	struct cli *cli;
	const char *dir, *conf, *sock, *log;
	pid_t server; /* 0: none */
	int64_t serve_ms;
	struct snapshot_about before, after;
	struct assessment assessment;
	struct restored_agents agents;
	int identity_fd; /* which the server inherits; -1: the server has no keys */
	struct drill_signing signing;
};

/* --- the scratch directory --- */

static enum code make_scratch(struct drill *drill, const char *parent, struct err *err)
{
	const char *base = parent[0] != '\0' ? parent : getenv("TMPDIR");
	char *dir = arena_printf(drill->cli->arena, "%s/" NAME "-drill-XXXXXX",
				 base == NULL || base[0] == '\0' ? "/tmp" : base);

	if (mkdtemp(dir) == NULL)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "mkdir", dir);
	drill->dir = dir;
	drill->conf = arena_printf(drill->cli->arena, "%s/server.conf", dir);
	drill->sock = arena_printf(drill->cli->arena, "%s/api.sock", dir);
	drill->log = arena_printf(drill->cli->arena, "%s/log", dir);
	return CODE_OK;
}

/* Files in directories in it, three deep at most: data/raft/log. What we did not make is not followed. */
static void remove_tree(const char *path, unsigned depth)
{
	OWN_STRUCT(arena) arena = arena_new();
	DIR *dir = opendir(path);

	for (struct dirent *file; dir != NULL && (file = readdir(dir)) != NULL;) {
		const char *name = arena_printf(arena, "%s/%s", path, file->d_name);
		struct stat st;

		if (strcmp(file->d_name, ".") == 0 || strcmp(file->d_name, "..") == 0 || lstat(name, &st) != 0)
			continue;
		if (!S_ISDIR(st.st_mode))
			unlink(name);
		else if (depth > 0)
			remove_tree(name, depth - 1);
	}
	if (dir != NULL)
		closedir(dir);
	rmdir(path);
}

/* One that was free a moment ago. */
static int free_port(void)
{
	struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof at;
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), port = 0;

	if (fd >= 0 && bind(fd, (struct sockaddr *)&at, sizeof at) == 0 &&
	    getsockname(fd, (struct sockaddr *)&at, &len) == 0)
		port = ntohs(at.sin_port);
	if (fd >= 0)
		close(fd);
	return port;
}

static enum code make_identity(struct drill *drill, struct err *err)
{
	OWN_AGE_IDENTITIES identities = { 0 };
	OWN_SECRET text = { 0 };

	TRY(age_identities_generate(&identities, err));
	age_identity_format(&identities.items[0], &text);
	drill->identity_fd = memfd_create("identity", 0);
	if (drill->identity_fd < 0 || fchmod(drill->identity_fd, 0600) != 0 ||
	    !file_pwrite(drill->identity_fd, text.data, text.len, 0))
		return err_errno(err, CODE_INTERNAL, errno, "create", "a file in memory");
	return CODE_OK;
}

static enum code write_conf(const struct drill *drill, struct err *err)
{
	OWN_BUF text = { 0 };

	buf_printf(
		&text,
		"server { bind_address = \"127.0.0.1\" bind_port = \"%d\" socket_path = \"%s\" trust_domain = \"%s\"\n"
		"data_dir = \"%s/data\" log_level = \"WARN\" }\n"
		"plugins { NodeAttestor \"join_token\" { plugin_data {} }\n",
		free_port(), drill->sock, drill->before.head->trust_domain, drill->dir);
	if (drill->identity_fd < 0)
		buf_puts(&text, "KeyManager \"memory\" { plugin_data {} } }\n");
	else
		buf_printf(&text,
			   "KeyManager \"disk\" { plugin_data { keys_path = \"%s/data/keys.json\"\n"
			   "encryption_key_file = \"/proc/self/fd/%d\" } } }\n",
			   drill->dir, drill->identity_fd);
	return cli_write_file(drill->conf, (struct span){ text.data, text.len }, 0600, err);
}

/* Stores the keys as a real restore does. */
static enum code write_keys(struct drill *drill, struct err *err)
{
	const struct backup_source_flags flags = { .config = drill->conf };
	struct config_notes notes;
	struct config config;

	TRY(backup_source_load(&flags, drill->cli->arena, &config, err));
	TRY(config_plugins(&config, drill->cli->arena, &notes, err));
	return snapshot_restore_keys(&config, &drill->assessment, err);
}

/* --- the server --- */

static enum code start(struct drill *drill, struct err *err)
{
	pid_t parent = getpid();
	int log;

	fault_at("drill.start");
	log = open(drill->log, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	if (log < 0)
		return err_errno(err, CODE_INTERNAL, errno, "open", drill->log);
	fflush(NULL);
	drill->server = fork();
	if (drill->server == 0) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		if (getppid() != parent)
			_exit(1);
		dup2(log, STDOUT_FILENO);
		dup2(log, STDERR_FILENO);
		if (fault_is_allowed())
			execl("/proc/self/exe", NAME, FAULT_FLAG, "run", "-config", drill->conf, (char *)NULL);
		else
			execl("/proc/self/exe", NAME, "run", "-config", drill->conf, (char *)NULL);
		_exit(127);
	}
	close(log);
	if (drill->server < 0) {
		drill->server = 0;
		return err_set(err, CODE_INTERNAL, "cannot start the temporary server: %s", strerror(errno));
	}
	return CODE_OK;
}

/* SIGTERM, then SIGKILL. */
static void stop(struct drill *drill)
{
	int64_t end_ms = clock_mono_ms() + STOP_MS;

	if (drill->server <= 0)
		return;
	kill(drill->server, SIGTERM);
	while (waitpid(drill->server, NULL, WNOHANG) == 0) {
		if (clock_mono_ms() > end_ms)
			kill(drill->server, SIGKILL);
		usleep(POLL_MS * 1000);
	}
	drill->server = 0;
}

static const char *last_words(const struct drill *drill)
{
	struct span text;
	size_t at;

	if (cli_read_file(drill->log, drill->cli->arena, &text, NULL) != CODE_OK || text.len == 0)
		return "no log output";
	for (at = text.len - 1; at > 0 && text.data[at - 1] != '\n'; at--)
		;
	return arena_strndup(drill->cli->arena, (const char *)text.data + at,
			     text.len - at - (text.data[text.len - 1] == '\n'));
}

/* It answers a read: all of it is there, and it would sign. */
static enum code ask(struct drill *drill, uint64_t *entries, struct err *err)
{
	const struct client_options options = { .unix_path = drill->sock };
	Pb__CountEntriesRequest request = PB__COUNT_ENTRIES_REQUEST__INIT;
	Pb__HealthCheckRequest health = PB__HEALTH_CHECK_REQUEST__INIT;
	OWN_STRUCT(client) client = NULL;
	const Pb__CountEntriesResponse *reply;

	TRY(client_open(&options, &client, err));
	client_timeout(client, SERVE_MS);
	TRY(client_rpc(client, RPC(Check, &health, NULL), drill->cli->arena, err));
	TRY(client_rpc(client, RPC(CountEntries, &request, &reply), drill->cli->arena, err));
	*entries = (uint64_t)reply->count;
	return CODE_OK;
}

static enum code await_service(struct drill *drill, uint64_t *entries, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + SERVE_MS;

	for (;;) {
		if (access(drill->sock, F_OK) == 0 && ask(drill, entries, err) == CODE_OK)
			return CODE_OK;
		if (waitpid(drill->server, NULL, WNOHANG) != 0) {
			drill->server = 0;
			return err_set(err, CODE_INTERNAL, "the temporary server exited: %s", last_words(drill));
		}
		if (clock_mono_ms() > end_ms)
			return err_set(err, CODE_DEADLINE_EXCEEDED,
				       "the temporary server was not ready within %d s: %s",
				       SERVE_MS / 1000, last_words(drill));
		usleep(POLL_MS * 1000);
	}
}

/* --- comparing --- */

/* The state as it was made, before the server ran: from then on it may fetch other bundles of other trust domains. */
static enum code check_state(struct drill *drill, const char *data, struct err *err)
{
	const struct snapshot_taker taker = { "", "", VERSION, 0 };
	const Pb__SnapshotEnd *want = drill->before.end;
	struct snapshot_about made;

	TRY(snapshot_take(arena_printf(drill->cli->arena, "%s/state.db", data),
			  arena_printf(drill->cli->arena, "%s/made", drill->dir), &taker, NULL, NULL, drill->cli->arena,
			  &made, err));
	if (made.end->roles != want->roles || made.end->content.len != want->content.len ||
	    memcmp(made.end->content.data, want->content.data, want->content.len) != 0)
		return err_set(err, CODE_DATA_LOSS,
			       "the digest of the restored state does not match the snapshot file");
	return CODE_OK;
}

static enum code compare(struct drill *drill, uint64_t entries, struct err *err)
{
	struct cli_flags flags = *drill->cli->flags;
	struct cli there = { .arena = drill->cli->arena, .flags = &flags };
	const Pb__SnapshotEnd *want = drill->before.end, *got;
	enum code rc;

	flags.socket_path = drill->sock;
	flags.servers = flags.instance = "";
	flags.context = CONTEXT_LOCAL;
	flags.timeout_ns = CLI_LONG_TIMEOUT_NS;
	rc = snapshot_fetch(&there, arena_printf(there.arena, "%s/again", drill->dir), &drill->after, err);
	client_close(there.client);
	TRY(rc);
	got = drill->after.end;
	if (entries != want->entries || got->entries != want->entries || got->agents != want->agents ||
	    got->bundles != want->bundles || got->relationships != want->relationships)
		return err_set(err, CODE_DATA_LOSS,
			       "the restored state differs from the snapshot file: the server has %" PRIu64
			       " entries, %" PRIu64 " agents, %" PRIu64 " federated bundles and %" PRIu64
			       " federation relationships; expected %" PRIu64 ", %" PRIu64 ", %" PRIu64 " and %" PRIu64,
			       entries, got->agents, got->bundles, got->relationships, want->entries, want->agents,
			       want->bundles, want->relationships);
	return CODE_OK;
}

static void print_result(bool passed)
{
	fputs("Result           : ", stdout);
	terminal_print(stdout, passed ? STYLE_GOOD : STYLE_BAD, passed ? "passed" : "failed");
	putchar('\n');
}

/* The cause follows on standard error. An interrupted drill has no result. */
static enum code print_failure(const struct drill *drill, enum code rc, const struct err *err)
{
	if (interrupted())
		return rc;
	if (cli_json(drill->cli))
		print_object(stdout, J_BOOL("passed", false), J_STR("file", drill->assessment.file->name),
			     J_STR("error", err->text));
	else
		print_result(false);
	return rc;
}

static void print_drill(const struct drill *drill)
{
	const char *path = drill->assessment.file->name;
	const char *digest = snapshot_digest_hex(&drill->before, drill->cli->arena);
	const Pb__SnapshotEnd *end = drill->before.end;

	if (!cli_json(drill->cli)) {
		print_result(true);
		printf("Restored         : %s, revision %" PRIu64 "\n", printable(path), drill->before.head->revision);
		printf("Time to serve    : %" PRId64 " ms\n", drill->serve_ms);
		printf("Equal            : %" PRIu64 " entries, %" PRIu64 " agents, %" PRIu64
		       " federated bundles, %" PRIu64 " federation relationships\n",
		       end->entries, end->agents, end->bundles, end->relationships);
		printf("Digest           : sha256:%s\n", digest);
		assessment_print(&drill->assessment, stdout);
		printf("Cannot return    : %s\n", assessment_agents_text(&drill->agents, drill->cli->arena));
		printf("Signing          : %s\n", drill->signing.summary);
		return;
	}
	print_object(
		stdout, J_BOOL("passed", true), J_STR("file", path), J_NUM("revision", drill->before.head->revision),
		J_NUM("serve_ms", drill->serve_ms), J_NUM("entries", end->entries), J_NUM("agents", end->agents),
		J_NUM("bundles", end->bundles), J_NUM("relationships", end->relationships), J_STR("digest", digest),
		J_RAW(NULL, assessment_json(&drill->assessment)), J_BOOL("x509_svid_verified", drill->signing.x509),
		J_BOOL("jwt_svid_verified", drill->signing.jwt), J_STR("signing", drill->signing.summary),
		J_NUM("agents_cannot_return", drill->agents.cannot_return));
}

static enum code drill_all(struct drill *drill, const struct snapshot_file *file, struct err *err)
{
	const char *data = arena_printf(drill->cli->arena, "%s/data", drill->dir);
	const struct offline_request request = { data, file->path, &file->about, assessment_as(&drill->assessment) };
	bool with_keys = drill_signing_is_possible(&drill->assessment);
	int64_t begin_ms = clock_mono_ms(), check_ms;
	struct offline_restored made;
	uint64_t entries = 0;

	TRY(offline_restore(&request, drill->cli->arena, &made, err));
	if (interrupted())
		return err_set(err, CODE_CANCELLED, "interrupted");
	check_ms = clock_mono_ms();
	TRY(check_state(drill, data, err));
	if (with_keys)
		TRY(make_identity(drill, err));
	TRY(write_conf(drill, err));
	if (with_keys)
		TRY(write_keys(drill, err));
	begin_ms += clock_mono_ms() - check_ms;
	TRY(start(drill, err));
	TRY(await_service(drill, &entries, err));
	drill->serve_ms = clock_mono_ms() - begin_ms;
	TRY(drill_signing_check(&drill->assessment, drill->sock, with_keys, &drill->signing, err));
	return compare(drill, entries, err);
}

/* Only reads the token. An external plugin is not started, because it could disturb the one of a running server.
 * Returns whether the token was searched. */
static bool search_hsm(struct assessment *assessment)
{
	const struct config *config = assessment->file->config;
	struct err why = { 0 };

	if (config == NULL || assessment->keys != KEYS_IN_KEY_MANAGER || config->key_manager->external ||
	    strcmp(config->key_manager->name, assessment->key_manager) != 0)
		return false;
	if (snapshot_find_keys(assessment, &why) == CODE_OK)
		return true;
	terminal_say("Warning: cannot check that the HSM has the keys of this backup: %s", why.text);
	return false;
}

/* A snapshot file without keys also serves to restore entries, at any age, so it only draws warnings. */
static enum code check_usable(struct assessment *assessment, struct err *err)
{
	const struct snapshot_file *file = assessment->file;

	if (!file->archive.is_tar && !file->archive.has_keys && file->config == NULL)
		return CODE_OK;
	if (file->archive.is_tar && assessment->keys == KEYS_NOT_INCLUDED && !assessment->validity.upstream)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" cannot rebuild the cluster: it contains no CA keys, so every agent would need a "
			       "new bootstrap bundle; see `" NAME
			       " status`, or pass a copy of the node's key file in -keys",
			       file->name);
	if (assessment_check(assessment, search_hsm(assessment), err) != CODE_OK ||
	    (file->config != NULL && assessment_check_upstream(assessment, file->config, err) != CODE_OK))
		return err_wrap(err, CODE_FAILED_PRECONDITION, "\"%s\" cannot rebuild the cluster", file->name);
	return CODE_OK;
}

static void warn_of_untested_keys(const struct assessment *assessment)
{
	if (assessment->keys == KEYS_IN_KEY_MANAGER && !assessment->validity.upstream)
		terminal_say("Warning: a restore needs the keys in KeyManager \"%s\", which the drill did not check; "
			     "check them with `" NAME " snapshot restore -dry-run`, -config and an empty -dataDir",
			     printable(assessment->key_manager));
}

static enum code drill_file(struct cli *cli, const void *options, const struct snapshot_file *file, struct err *err)
{
	struct drill drill = { .cli = cli, .before = file->about, .identity_fd = -1 };
	enum code rc;

	log_set_level(LOG_ERROR); /* standard output is the report's */
	TRY(assessment_make(file, "", cli->arena, &drill.assessment, err));
	rc = check_usable(&drill.assessment, err);
	rc = rc ?: assessment_read_agents(&drill.assessment, false, &drill.agents, err);
	if (rc != CODE_OK)
		return print_failure(&drill, rc, err);
	interrupt_defer();
	TRY(make_scratch(&drill, ((const struct drill_options *)options)->scratch, err));
	rc = BUSY("Restoring into a temporary directory", drill_all(&drill, file, err));
	stop(&drill);
	remove_tree(drill.dir, 3);
	if (drill.identity_fd >= 0)
		close(drill.identity_fd);
	if (rc != CODE_OK)
		return print_failure(&drill, rc, err);
	print_drill(&drill);
	assessment_warn(&drill.assessment);
	warn_of_untested_keys(&drill.assessment);
	return CODE_OK;
}

static enum code run_drill(struct cli *cli, const void *options, struct err *err)
{
	const struct drill_options *o = options;
	struct snapshot_input input = { "drill restore", &o->input, o->scratch };

	TRY(snapshot_input_configure(cli, &input, err));
	return snapshot_with_input(cli, &input, drill_file, options, err);
}

static const struct flag drill_flags[] = {
	CLI_OUTPUT_FLAG(struct drill_options),
	SNAPSHOT_INPUT_FLAGS(struct drill_options),
	FLAG_STRING(struct drill_options, scratch, "scratch", "",
		    "Create the temporary directory in this directory (default: $TMPDIR or /tmp)"),
	FLAG_END,
};
const struct cli_command cmd_drill_restore = { { "drill restore", drill_flags, "FILE", .only_reads = true },
					       sizeof(struct drill_options),
					       run_drill };
