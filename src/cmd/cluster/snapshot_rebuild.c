/* SPDX-License-Identifier: Apache-2.0 */
/* All checks come before the first write. The keys are written before the state, while the data directory is marked as
 * unfinished. After a crash, no server starts on that directory, and the same command can run again. */
#include "cmd/cluster/snapshot_rebuild.h"

#include "authority/missing_keys.h"
#include "authority/slots.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/gotime.h"
#include "base/loop.h"
#include "base/task.h"
#include "ca/key_cipher.h"
#include "cli/input.h"
#include "cli/terminal.h"
#include "cmd/cluster/restore_plan.h"
#include "config/backup.h"
#include "config/settings.h"
#include "kube_bootstrap/pod.h"
#include "preflight/paths.h"
#include "preflight/service_environment.h"
#include "raft/node.h"
#include "raft/offline.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct rebuild {
	struct cli *cli;
	const struct rebuild_options *options;
	const struct snapshot_file *file;
	const struct config *config; /* NULL: restore only the state */
	struct assessment assessment;
	struct missing_keys missing; /* of the assessment's node */
	bool writes_keys;
	bool new_ca; /* -newCA has overridden a refusal */
	struct restored_agents agents;
	const char *data_dir;
	struct offline_restored made;
};

/* --- directories --- */

/* With DynamicUser, /var/lib/trefoil is a link to private/trefoil, and the link can outlive its target. Returns that
 * target if it is missing, and otherwise `path`. */
static const char *real_directory(const char *path, struct arena *arena)
{
	char *link = arena_strdup(arena, path), *target = arena_zalloc(arena, PATH_MAX);

	for (size_t len = strlen(link); len > 1 && link[len - 1] == '/'; len--)
		link[len - 1] = '\0';
	if (access(link, F_OK) == 0 || readlink(link, target, PATH_MAX - 1) <= 0)
		return path;
	return target[0] == '/' ? target : arena_printf(arena, "%s/%s", dirname(link), target);
}

static const char *keys_directory(const struct config *config, struct arena *arena)
{
	return real_directory(dirname(arena_strdup(arena, config->key_manager->file)), arena);
}

enum code snapshot_rebuild_check_target(const struct config *config, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct preflight preflight = { PREFLIGHT_CHECK, config, arena };

	if (node_is_locked(config->data_dir))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "a running server uses the data directory \"%s\"; to restore entries into the running "
			       "cluster, pass -online; to replace the cluster, first run `" NAME " reset`",
			       config->data_dir);
	TRY(node_check_empty(config->data_dir, err));
	return preflight_own_directory(&preflight, "data_dir", real_directory(config->data_dir, arena), err);
}

/* --- the keys that the KeyManager already has --- */

struct claim {
	struct key_manager *manager;
	const Pb__Journal *journal;
	const char *node_id;
	enum code code;
	struct err *err;
};

static void run_claim(void *arg)
{
	struct claim *claim = arg;

	claim->code = journal_claim_keys(claim->journal, claim->manager, claim->node_id, claim->err);
	loop_stop(loop_self());
}

static enum code ask_manager(const struct rebuild *r, const struct restore_node *node, struct key_table *out,
			     struct missing_keys *missing, struct err *err)
{
	const struct key_manager_plugin *plugin = r->config->key_manager;
	struct claim claim = { NULL, validity_journal(&r->file->authorities, node->id), node->id, CODE_OK, err };
	struct loop *loop;

	TRY(plugin->open(r->config, plugin->keys, &claim.manager, err));
	loop = loop_new("keys");
	if (task_spawn(loop, "keys", run_claim, &claim) == NULL)
		out_of_memory(0);
	loop_run(loop);
	loop_free(loop);
	if (claim.code == CODE_OK) {
		*out = validity_public_keys(claim.manager);
		*missing = missing_keys_find(claim.journal, claim.manager, true, clock_wall_s());
	}
	key_manager_close(claim.manager);
	TRY(claim.code);
	/* A node that was moving to an HSM had some keys in the token, and the others in its backup. */
	return plugin->restore != NULL ? key_table_merge(out, &r->file->archive.keys, err) : CODE_OK;
}

/* A claim could rewrite the files. The node's keys may be in keys_path, in the file beside it, or in both. */
static enum code read_key_files(const struct key_manager_plugin *plugin, const char *node_id, struct key_table *out,
				struct err *err)
{
	char *own_path = key_file_beside(plugin->file, node_id);
	OWN_KEY_CIPHER cipher = { 0 };
	OWN_KEY_TABLE first = { 0 };
	enum code rc = key_cipher_open(plugin->encryption, &cipher, err);

	if (rc == CODE_OK)
		rc = key_cipher_read(&cipher, own_path, out, err);
	free(own_path);
	TRY(rc);
	rc = key_cipher_read(&cipher, plugin->file, &first, err);
	TRY(key_table_merge(out, &first, err));
	return out->there ? CODE_OK : rc;
}

/* Opens the KeyManager even if the file's keys match, so that a missing encryption key is found before any write. */
static enum code search_manager(struct rebuild *r, struct err *err)
{
	const struct key_manager_plugin *plugin = r->config->key_manager;
	struct assessment *a = &r->assessment;
	size_t i = 0;

	do {
		OWN_KEY_TABLE keys = { 0 };
		struct missing_keys missing = { 0 };

		TRY(plugin->file != NULL ? read_key_files(plugin, a->candidates[i].id, &keys, err)
					 : ask_manager(r, &a->candidates[i], &keys, &missing, err));
		if (keys.n > 0)
			assessment_offer_keys(a, &a->candidates[i], &keys, plugin->name);
		if (a->node == &a->candidates[i])
			r->missing = missing;
	} while (++i < a->n_candidates && a->keys != KEYS_MATCH);
	return CODE_OK;
}

static enum code check_manager(struct rebuild *r, struct err *err)
{
	service_environment_load();
	return BUSY("Checking the KeyManager", search_manager(r, err));
}

static bool uses_file_keys(const struct assessment *a, const struct key_manager_plugin *plugin)
{
	bool has_better_keys = plugin->file != NULL && a->key_manager != NULL && a->keys >= KEYS_MISMATCH;

	return plugin->restore != NULL && !has_better_keys &&
	       validity_key_coverage(&a->file->authorities, a->node->id, &a->file->archive.keys) != COVERS_NOTHING;
}

static enum code find_keys(struct rebuild *r, struct err *err)
{
	const struct key_manager_plugin *plugin = r->config->key_manager;
	struct assessment *a = &r->assessment;
	enum code rc;

	if (plugin->restore == NULL && a->key_manager == NULL) {
		a->keys = KEYS_NOT_INCLUDED; /* the file's keys have nowhere to go */
		a->coverage = COVERS_NOTHING;
	}
	rc = check_manager(r, err);
	r->writes_keys = uses_file_keys(a, plugin);
	if (rc == CODE_OK)
		return CODE_OK;
	err_wrap(err, rc, "cannot open KeyManager \"%s\"", plugin->name);
	if ((r->writes_keys && plugin->file != NULL) || (!a->validity.upstream && !r->options->new_ca))
		return rc;
	terminal_say("Warning: %s", err->text);
	return CODE_OK;
}

enum code snapshot_find_keys(struct assessment *assessment, struct err *err)
{
	struct rebuild r = { .file = assessment->file, .config = assessment->file->config, .assessment = *assessment };

	TRY(check_manager(&r, err));
	*assessment = r.assessment;
	return CODE_OK;
}

/* --- checks --- */

static const char *remedy(const struct rebuild *r)
{
	const struct assessment *a = &r->assessment;

	if (a->ca == CA_FUTURE)
		return "Correct the clock";
	if (a->ignores_upstream && validity_of(&r->file->authorities, a->node->id).upstream)
		return "This backup was taken with an upstream CA, so add its UpstreamAuthority to the configuration";
	if (a->ca == CA_EXPIRED && a->max_absence_s == 0 &&
	    clock_wall_s() < validity_of(&r->file->authorities, a->node->id).hands_over_until_s)
		return "Restore a newer backup, or use a configuration whose max_absence is not 0";
	if (a->ca == CA_NONE || a->ca == CA_EXPIRED)
		return "Restore a newer backup";
	if (a->validity.upstream)
		return "Configure the upstream CA that the cluster used";
	if (a->key_manager != NULL && r->config->key_manager->external)
		return "Configure the KeyManager as it was on the lost node, with the same account, region and key "
		       "identifier. With key_identifier_file, first put the lost node's identifier into that file, "
		       "because the plugin writes a new identifier if the file is missing. The names of the keys in "
		       "the KMS contain the old identifier (docs/deploy/key-storage.md)";
	if (a->key_manager != NULL && r->config->key_manager->file == NULL)
		return "Configure the KeyManager as it was on the lost node, or restore another backup";
	return "Pass the matching keys.json with -keys, or restore another backup";
}

static enum code check_agents_continue(const struct rebuild *r, struct err *err)
{
	const struct key_manager_plugin *plugin = r->config->key_manager;
	const struct assessment *a = &r->assessment;

	if (plugin->restore == NULL && r->file->archive.has_keys && a->keys != KEYS_MATCH && !a->validity.upstream)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "KeyManager \"%s\" cannot store the keys of this backup: without the keys, a restored "
			       "server creates a new CA, and every agent needs a new bootstrap bundle\n"
			       "Configure KeyManager \"disk\" or \"pkcs11\"",
			       plugin->name);
	if (assessment_check(a, true, err) == CODE_OK && assessment_check_upstream(a, r->config, err) == CODE_OK)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION, "%s\n%s", err->text, remedy(r));
}

static enum code check_keys_path(const struct config *config, struct arena *arena, struct err *err)
{
	struct preflight preflight = { PREFLIGHT_CHECK, config, arena };
	const char *directory = keys_directory(config, arena);

	/* -dataDir does not move keys_path. A server on the target directory has its own error. */
	if (node_is_locked(directory) && !node_is_locked(config->data_dir))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "keys_path \"%s\" is in the data directory of a running server; to test a backup, use "
			       "`" NAME " drill restore`",
			       config->key_manager->file);
	return preflight_own_directory(&preflight, "keys_path", directory, err);
}

static enum code check_with_config(struct rebuild *r, struct err *err)
{
	const struct config *config = r->config;
	const char *trust_domain = r->file->about.head->trust_domain;

	if (strcmp(trust_domain, config->trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "snapshot '%s' belongs to trust domain '%s', but the configuration has '%s'",
			       r->file->name, printable(trust_domain), config->trust_domain);
	if (config->upstream == NULL)
		assessment_ignore_upstream(&r->assessment);
	TRY(find_keys(r, err));
	if (r->writes_keys && config->key_manager->file != NULL)
		TRY(check_keys_path(config, r->cli->arena, err));
	if (check_agents_continue(r, err) == CODE_OK) {
		assessment_warn_outdated(&r->assessment);
		return CODE_OK;
	}
	/* An external plugin may have written files of its own when it started. */
	if (!r->options->new_ca)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "refusing to restore \"%s\": %s. To restore this backup anyway, pass -newCA. %s",
			       input_name(r->file->name), err->text,
			       config->key_manager->external ? "No data was restored" : "Nothing was changed");
	r->new_ca = true;
	terminal_say("Warning: %.*s", (int)strcspn(err->text, "\n"), err->text);
	return CODE_OK;
}

/* --- writing --- */

enum code snapshot_restore_keys(const struct config *config, const struct assessment *assessment, struct err *err)
{
	const struct key_manager_plugin *plugin = config->key_manager;
	struct key_table keys = assessment->file->archive.keys; /* borrowed */

	keys.node = arena_strdup(assessment->arena, assessment->node->id);
	return plugin->restore(config, plugin->keys, &keys, err);
}

/* An empty text removes what an earlier attempt has left. */
static enum code write_file(const struct rebuild *r, const char *name, const char *text, struct err *err)
{
	const char *path = arena_printf(r->cli->arena, "%s/%s", r->data_dir, name);

	if (text != NULL && text[0] != '\0')
		return file_replace(path, (struct span){ (const uint8_t *)text, strlen(text) }, NULL, err);
	return unlink(path) == 0 || errno == ENOENT ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "remove", path);
}

/* Otherwise the server would refuse to start without the keys that this restore has declared unnecessary. */
static enum code abandon_missing_keys(const struct rebuild *r, struct err *err)
{
	const struct assessment *a = &r->assessment;
	const Pb__Journal *journal = a->node != NULL ? validity_journal(&r->file->authorities, a->node->id) : NULL;
	struct missing_keys all = missing_keys_find(journal, NULL, true, clock_wall_s());

	if (r->config == NULL)
		return missing_keys_record(&all, KEYS_UNCHECKED, r->data_dir, err);
	if (!r->options->new_ca && !a->validity.upstream)
		return CODE_OK;
	if (r->config->key_manager->file != NULL && a->keys != KEYS_MATCH) /* `missing` covers no key files */
		return missing_keys_record(&all, KEYS_ABANDONED, r->data_dir, err);
	return missing_keys_record(&r->missing, KEYS_ABANDONED, r->data_dir, err);
}

static enum code write_before_state(void *ctx, struct err *err)
{
	const struct rebuild *r = ctx;
	enum code rc;

	TRY(write_file(r, SETTINGS_FILE, r->options->settings, err));
	TRY(write_file(r, REBUILD_RECORD, r->options->record, err));
	rc = r->writes_keys ? snapshot_restore_keys(r->config, &r->assessment, err) : CODE_OK;
	rc = rc ?: abandon_missing_keys(r, err);
	return rc == CODE_OK ? CODE_OK : err_wrap(err, rc, "cannot store the keys");
}

static void give_directory(const char *path, int flags, const struct passwd *user)
{
	int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags);

	if (fd >= 0 && fchown(fd, user->pw_uid, user->pw_gid) != 0)
		terminal_say("Warning: cannot give %s to the user " NAME ", so backups may fail: %s", path,
			     strerror(errno));
	if (fd >= 0)
		close(fd);
}

/* Backups that were copied back belong to root. The new cluster needs only the two directories above its own. Other
 * paths are left alone, because they may come from the backup's settings. */
static void give_backup_directory(const struct config *config, struct arena *arena)
{
	const struct passwd *user = geteuid() == 0 ? getpwnam(NAME) : NULL;

	for (size_t i = 0; user != NULL && config->trust_domain[0] != '.' && i < config->n_backups; i++) {
		if (config->backups[i].directory == NULL ||
		    strcmp(config->backups[i].directory, SERVICE_BACKUP_DIR) != 0)
			continue;
		mkdir(SERVICE_BACKUP_DIR, 0700);
		give_directory(SERVICE_BACKUP_DIR, 0, user);
		give_directory(arena_printf(arena, SERVICE_BACKUP_DIR "/%s", config->trust_domain), O_NOFOLLOW, user);
	}
}

enum code snapshot_rebuild_write(struct rebuild *r, struct err *err)
{
	const char *target = real_directory(r->data_dir, r->cli->arena);
	const struct offline_request request = {
		.data_dir = r->data_dir,
		.snapshot = r->file->path,
		.verified = &r->file->about,
		.as = assessment_as(&r->assessment),
		.name = r->config != NULL && r->config->cluster.enabled ? r->config->cluster.name : NULL,
		.before_state = write_before_state,
		.ctx = r,
	};

	if (r->config != NULL) {
		TRY(BUSY("Preparing the restore", pod_reserve_for_restore(r->config, err)));
		give_backup_directory(r->config, r->cli->arena);
	}
	if (target != r->data_dir)
		TRY(file_make_folders(target, 0700, err));
	return BUSY("Restoring", offline_restore(&request, r->cli->arena, &r->made, err));
}

/* --- printing --- */

static const char *keys_path(const struct rebuild *r)
{
	if (!r->writes_keys)
		return "";
	if (r->config->key_manager->file != NULL)
		return r->config->key_manager->file;
	return arena_printf(r->cli->arena, "%s/" KEY_FILE_OF_TAKEOVER, r->config->data_dir);
}

static void print_next_steps(const struct rebuild *r)
{
	const struct config *config = r->config;
	bool is_pod = config != NULL && config->cluster.kubernetes != NULL;
	unsigned step = 0;

	printf("\nNext steps:\n");
	if (config == NULL && r->file->archive.has_keys)
		printf("  %u. The keys were not restored. Run `" NAME " reset -dataDir DIRECTORY`, and repeat this "
		       "command with -config.\n",
		       ++step);
	else if (config == NULL && !r->assessment.validity.upstream)
		printf("  %u. If you have a backup of the keys, put it where the KeyManager expects it.\n", ++step);
	printf("  %u. %s.\n", ++step,
	       is_pod ? "Scale the StatefulSet up. The other pods need empty volumes, and join automatically"
		      : "Start the server, without -bootstrap and without a cluster token");
	if (r->new_ca)
		printf("  %u. Give each agent that cannot reconnect a new bootstrap bundle from `" NAME
		       " bundle show`.\n",
		       ++step);
	printf("  %u. Enroll the agents again that cannot return, or that first enrolled after the backup "
	       "(docs/incidents/agents-after-outage.md).\n",
	       ++step);
	if (config != NULL ? config->cluster.enabled && !is_pod : r->file->authorities.n_members > 0)
		printf("  %u. Join the other nodes, with empty data directories and a token from `" NAME
		       " cluster token`.\n",
		       ++step);
	printf("  %u. Repeat the changes that were made after the backup, especially bans and deletions.\n", ++step);
}

static void print_made(const struct rebuild *r, const char *data_dir, const struct offline_restored *made)
{
	const struct restore_report *report = &made->report;
	const char *digest = snapshot_digest_hex(&made->snapshot, r->cli->arena);
	char time[GO_TIME_MAX];

	if (cli_json(r->cli)) {
		print_object(stdout, J_STR("data_dir", data_dir), J_STR("name", made->name),
			     J_STR("taken_at", go_time_rfc3339(made->snapshot.head->taken_at, time)),
			     J_STR("cluster_id", made->cluster_id), J_NUM("epoch", made->epoch),
			     J_NUM("revision", made->revision), J_NUM("entries", report->entries),
			     J_NUM("agents", report->agents), J_NUM("agents_marked", report->marked),
			     J_NUM("bundles", made->snapshot.end->bundles),
			     J_NUM("relationships", report->relationships), J_NUM("roles", made->snapshot.end->roles),
			     J_NUM("members_removed", report->members), J_STR("digest", digest),
			     J_STR("file", r->file->name), J_RAW(NULL, assessment_json(&r->assessment)),
			     J_STR("keys_path", keys_path(r)), J_BOOL("new_ca", r->new_ca),
			     J_NUM("agents_cannot_return", r->agents.cannot_return));
		return;
	}
	printf("Restored         : %s, cluster %s, epoch %" PRIu64 ", revision %" PRIu64 "\n", data_dir,
	       made->cluster_id, made->epoch, made->revision);
	printf("From             : %s\n", printable(r->file->name));
	printf("Digest           : sha256:%s\n", digest);
	printf("Entries          : %" PRIu64 "\n", report->entries);
	printf("Agents           : %" PRIu64 " (%" PRIu64 " may present one SVID that is newer than the snapshot)\n",
	       report->agents, report->marked);
	printf("Cannot return    : %s\n", assessment_agents_text(&r->agents, r->cli->arena));
	printf("Federated bundles: %" PRIu64 "\n", made->snapshot.end->bundles);
	printf("Relationships    : %" PRIu64 "\n", report->relationships);
	if (made->snapshot.end->roles > 0)
		printf("Roles            : %" PRIu64 "\n", made->snapshot.end->roles);
	printf("Removed          : %" PRIu64 " former members\n", report->members);
	printf("Older            : the data is from %s; later changes are lost\n",
	       go_time_rfc3339(made->snapshot.head->taken_at, time));
	printf("Not in a snapshot: %sjoin tokens, request IDs\n", r->writes_keys ? "" : "CA keys, ");
	assessment_print(&r->assessment, stdout);
	if (keys_path(r)[0] != '\0')
		printf("Keys restored to : %s\n", keys_path(r));
	print_next_steps(r);
}

/* The backup is described even if the data directory is not empty yet. */
static enum code dry_run(const struct rebuild *r, struct err *err)
{
	const char *data_dir = r->config->data_dir;
	enum code rc = snapshot_rebuild_check_target(r->config, err);

	if (cli_json(r->cli)) {
		print_object(stdout, J_BOOL("dry_run", true), J_STR("data_dir", data_dir),
			     J_RAW(NULL, snapshot_json(r->file, r->cli->arena)),
			     J_RAW(NULL, assessment_json(&r->assessment)), J_STR("keys_path", keys_path(r)),
			     J_BOOL("new_ca", r->new_ca), J_NUM("agents_cannot_return", r->agents.cannot_return));
		return rc;
	}
	snapshot_print_summary(r->file, r->cli->arena, stdout);
	assessment_print(&r->assessment, stdout);
	printf("Cannot return    : %s\n", assessment_agents_text(&r->agents, r->cli->arena));
	if (rc == CODE_OK)
		printf("Would restore    : the state to %s%s%s\n", data_dir,
		       keys_path(r)[0] != '\0' ? ", and the keys to " : "", keys_path(r));
	return rc;
}

/* -newCA also overrides the lack of only one key, or of the JWT keys. */
static bool keeps_a_ca(const struct assessment *a)
{
	return a->coverage >= COVERS_A_CA && a->ca != CA_FUTURE && !a->validity.upstream;
}

enum code snapshot_rebuild_check(struct cli *cli, const struct rebuild_options *options,
				 const struct snapshot_file *file, struct rebuild **out, struct err *err)
{
	struct rebuild *r = arena_alloc(cli->arena, sizeof *r);
	struct partners partners = { cli->arena };

	*r = (struct rebuild){ cli, options, file, file->config };
	r->data_dir = r->config != NULL ? r->config->data_dir : options->data_dir;
	TRY(assessment_make(file, options->as, cli->arena, &r->assessment, err));
	r->assessment.skips_keys = r->config == NULL;
	if (r->config != NULL) {
		umask(umask(0) | 0027); /* as the server does */
		TRY(check_with_config(r, err));
	}
	TRY(assessment_read_agents(&r->assessment, r->new_ca && !keeps_a_ca(&r->assessment), &r->agents, err));
	TRY(partners_read(&partners, PARTNER_IN_FILE, file->path, err));
	restore_warn_bundles(&partners, false);
	*out = r;
	return CODE_OK;
}

bool snapshot_rebuild_has_new_ca(const struct rebuild *r)
{
	return r->new_ca;
}

struct restored_agents snapshot_rebuild_agents(const struct rebuild *r)
{
	return r->agents;
}

enum code snapshot_rebuild(struct cli *cli, const struct rebuild_options *options, const struct snapshot_file *file,
			   struct err *err)
{
	struct rebuild *r;

	TRY(snapshot_rebuild_check(cli, options, file, &r, err));
	if (r->config != NULL && options->dry_run)
		return dry_run(r, err);
	TRY(snapshot_rebuild_write(r, err));
	print_made(r, r->data_dir, &r->made);
	if (r->config == NULL)
		assessment_warn(&r->assessment);
	if (r->config == NULL && file->archive.has_keys)
		terminal_say(
			"Warning: the keys were not restored, because only -config says where they belong. A server "
			"that starts without its keys creates a new CA");
	return CODE_OK;
}
