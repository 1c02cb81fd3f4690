/* SPDX-License-Identifier: Apache-2.0 */
/* The order is: read and check everything, write the configuration, restore the data. The data has a record of the
 * request, by which a second run recognizes its own result and only starts the service. */
#include "cmd/setup/node_restore.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/host_name.h"
#include "base/loop.h"
#include "base/path.h"
#include "base/url.h"
#include "cli/terminal.h"
#include "cmd/cluster/snapshot_input.h"
#include "cmd/cluster/snapshot_rebuild.h"
#include "cmd/setup/node_start.h"
#include "config/settings.h"
#include "raft/node.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define S3 "s3://"

struct restore {
	struct node_plan *plan;
	const struct restore_flags *flags;
	struct arena *arena;
	const char *request; /* the first line of the record */
	struct backup_destination destination;
	bool has_aws_keys; /* in this process's environment */
	struct node_restored *out;
};

/* --- reading the backup --- */

/* A call on a hung mount cannot be interrupted, so the process exits from another thread. */
static struct {
	atomic_bool has_read;
	int64_t timeout_s;
} watchdog;

static void *watch_reading(void *unused)
{
	sleep((unsigned)watchdog.timeout_s);
	if (atomic_load(&watchdog.has_read))
		return unused;
	terminal_say("Error: cannot read the backup within %" PRId64 " s; check its mount or its service, or raise "
		     "-timeout. Nothing was changed",
		     watchdog.timeout_s);
	_exit(1);
}

/* If `path` ends with the key of a backup, removes that key, and chooses the key's cluster. */
static bool split_key(char *path, struct backup_destination *destination, struct arena *arena)
{
	for (char *key = path; *key != '\0'; key += strcspn(key, "/"), key += *key == '/') {
		const char *trust_domain = arena_strndup(arena, key, strcspn(key, "/"));
		struct catalog_entry entry;

		if (!catalog_parse_key(key, trust_domain, arena, &entry))
			continue;
		destination->trust_domain = trust_domain;
		destination->cluster_id = entry.cluster_id;
		*key = '\0';
		return true;
	}
	return false;
}

static enum code use_bucket(struct restore *r, struct snapshot_input *input, struct err *err)
{
	struct config_backup_s3 *s3 = arena_zalloc(r->arena, sizeof *s3);
	char *prefix = arena_strdup(r->arena, r->flags->source + strlen(S3));

	s3->bucket = strsep(&prefix, "/");
	s3->region = r->flags->region[0] != '\0' ? r->flags->region : getenv("AWS_REGION");
	s3->endpoint = r->flags->endpoint[0] != '\0' ? r->flags->endpoint : NULL;
	if (s3->bucket[0] == '\0' || s3->region == NULL || s3->region[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "a restore from S3 needs " S3 "BUCKET/PREFIX, and the bucket's region in -region or "
			       "AWS_REGION");
	if (s3->endpoint != NULL && !url_is_endpoint(s3->endpoint))
		return err_set(err, CODE_INVALID_ARGUMENT, "-endpoint must be an http or https URL with a host");
	if (prefix != NULL && split_key(prefix, &r->destination, r->arena))
		input->name = r->flags->source;
	s3->prefix = path_join(r->arena, "/", prefix) + 1;
	if (s3->prefix[0] != '\0')
		s3->prefix = arena_printf(r->arena, "%s/", s3->prefix);
	r->destination.block.s3 = s3;
	return CODE_OK;
}

static enum code find_input(struct restore *r, struct snapshot_input *input, struct err *err)
{
	const struct node_plan *plan = r->plan;
	const char *source = r->flags->source,
		   *known = plan->origin == CONFIG_OPERATOR ? plan->config.trust_domain : "";
	struct stat st = { 0 };

	r->destination.trust_domain = plan->trust_domain != NULL ? plan->trust_domain : known;
	r->destination.cluster_id = r->flags->cluster;
	input->destination = &r->destination;
	input->name = SNAPSHOT_LATEST;
	if (strncmp(source, S3, strlen(S3)) == 0)
		return use_bucket(r, input, err);
	if (strcmp(source, "-") != 0 && stat(source, &st) != 0)
		return err_set(err, CODE_NOT_FOUND,
			       "cannot open %s: %m; -restore takes a directory, a file or " S3 "BUCKET/PREFIX",
			       go_quoted(r->arena, source));
	if (S_ISDIR(st.st_mode)) {
		r->destination.block.directory = node_absolute_path(r->arena, source);
	} else {
		input->destination = NULL;
		input->name = source;
	}
	return CODE_OK;
}

/* --- the configuration --- */

static bool service_can_write(const struct node_plan *plan, const char *directory)
{
	return !plan->for_unit || strncmp(arena_printf(plan->setup.arena, "%s/", directory), SERVICE_BACKUP_DIR "/",
					  strlen(SERVICE_BACKUP_DIR "/")) == 0;
}

/* A backup of release 0.3.0 has no settings. */
static enum code derive_settings(const struct restore *r, const struct snapshot_file *file, struct err *err)
{
	const struct config_backup *source = &r->destination.block;
	struct backup_setting backup = { "local", source->directory, "", "", file->recipients };
	bool has_old_upstream = access(SETTINGS_OLD_UPSTREAM_DIR "/ca.key", F_OK) == 0;
	struct settings settings = { r->arena };

	if (source->s3 != NULL)
		backup = (struct backup_setting){ "offsite", storage_location(source, "", r->arena), source->s3->region,
						  r->flags->endpoint, file->recipients };
	else if (r->plan->for_unit && (source->directory == NULL || !service_can_write(r->plan, source->directory)))
		backup.destination = SERVICE_BACKUP_DIR;
	if (backup.destination != NULL && backup.recipients.n > 0)
		TRY(settings_use_backup(&settings, &backup, err));
	if (validity_of(&file->authorities, file->about.head->node_id).upstream)
		TRY(settings_use_upstream(&settings,
					  has_old_upstream ? SETTINGS_OLD_UPSTREAM_DIR : SETTINGS_UPSTREAM_DIR, err));
	r->plan->settings = settings_text(&settings);
	return CODE_OK;
}

static int64_t port_of(const char *address)
{
	int64_t port = 0;

	return host_port(address) != NULL && go_parse_int(host_port(address), &port) == GO_INT_OK ? port : 0;
}

/* Agents look for the lost members, so the node takes the address of one if it can, and in any case the ports. */
static void follow_lost_member(struct node_options *options, const struct snapshot_authorities *lost,
			       struct arena *arena)
{
	const Pb__Member *model = NULL;
	struct node_address given = { 0 }, theirs;
	char host[HOST_NAME_MAX_BYTES];

	if (!node_address_bound(options->address, arena, &given))
		node_address_bound(options->bind_address, arena, &given);
	for (size_t i = 0; i < lost->n_members; i++) {
		const Pb__Member *member = lost->members[i];

		if (member->removed || !node_address_bound(host_canonical(member->api_address, host), arena, &theirs))
			continue;
		if (given.host != NULL ? strcmp(given.host, theirs.host) == 0 : theirs.is_local) {
			if (options->address[0] == '\0')
				options->address = arena_strdup(arena, theirs.host);
			model = member;
			break;
		}
		if (model == NULL)
			model = member;
	}
	if (model != NULL && options->server_port == 0)
		options->server_port = port_of(model->api_address);
	if (model != NULL && options->peer_port == 0)
		options->peer_port = port_of(model->address);
}

static void warn_of_address(const struct restore *r, const struct snapshot_authorities *lost)
{
	const char *own = r->plan->config.cluster.api_advertise;
	OWN_BUF known = { 0 };

	for (size_t i = 0; i < lost->n_members; i++) {
		const char *address = lost->members[i]->api_address;

		if (lost->members[i]->removed || address[0] == '\0')
			continue;
		if (host_same_address(address, own))
			return;
		buf_printf(&known, "%s%s", known.len > 0 ? ", " : "", printable(address));
	}
	if (known.len > 0)
		terminal_say(
			"Warning: this node is at %s, but the lost members were at %s. Agents cannot find the "
			"cluster until a node has one of those addresses, or their DNS name or load balancer leads "
			"here",
			own, buf_text(&known));
}

static void warn_of_settings(const struct restore *r, const Pb__SnapshotHead *head)
{
	const struct node_plan *plan = r->plan;

	if (plan->origin != CONFIG_OPERATOR && !head->has_settings)
		terminal_say("Warning: this backup is from a release that stored no settings. Add any other settings "
			     "of the lost cluster with `" NAME " settings set`");
	for (size_t i = 0; plan->origin != CONFIG_OPERATOR && i < head->n_unshared; i++)
		terminal_say("Warning: the lost node also had the setting %s, which no backup contains; add it to %s",
			     printable(head->unshared[i]), plan->path);
	if (plan->config.n_backups == 0)
		terminal_say("Warning: backups are off; turn them on with `" NAME " snapshot schedule`");
	for (size_t i = 0; i < plan->config.n_backups; i++) {
		const struct config_backup *block = &plan->config.backups[i];

		if (block->directory != NULL && !service_can_write(plan, block->directory))
			terminal_say("Warning: backups to %s fail unless the user " NAME " owns that directory, and a "
				     "drop-in file adds it to the service's ReadWritePaths",
				     printable(block->directory));
		if (block->s3 != NULL && block->s3->access_key_id == NULL && r->has_aws_keys)
			terminal_say(
				"Warning: the service does not get this shell's AWS keys. For its backups, put them "
				"into " SETTINGS_ENVIRONMENT " on every node (docs/operate/backup-restore.md)");
	}
}

/* --- the restore --- */

static enum code stop_service(const struct node_plan *plan, struct err *err)
{
	struct unit_state state = { 0 };

	if (!plan->options->no_start)
		TRY(unit_state(&plan->unit, &state, err));
	return state.pid != 0 || state.busy ? unit_run(&plan->unit, "stop", err) : CODE_OK;
}

static enum code restore_file(struct cli *cli, const void *restore, const struct snapshot_file *input, struct err *err)
{
	const struct restore *r = restore;
	const Pb__SnapshotHead *head = input->about.head;
	struct node_plan *plan = r->plan;
	struct node_options *options = arena_memdup(r->arena, plan->options, sizeof *options);
	struct rebuild_options writing = { "", "", .new_ca = r->flags->new_ca };
	struct snapshot_file file = *input;
	struct restored_agents agents;
	struct rebuild *rebuild;
	char time[GO_TIME_MAX];

	atomic_store(&watchdog.has_read, true);
	if (plan->trust_domain != NULL && strcmp(plan->trust_domain, head->trust_domain) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the backup belongs to trust domain \"%s\"; omit -trustDomain",
			       printable(head->trust_domain));
	plan->trust_domain = head->trust_domain;
	plan->settings = head->node_settings;
	if (plan->origin != CONFIG_OPERATOR && !head->has_settings)
		TRY(derive_settings(r, &file, err));
	if (plan->origin != CONFIG_OPERATOR)
		follow_lost_member(options, &file.authorities, r->arena);
	plan->options = options;
	TRY(node_plan_make(plan, err));
	TRY(snapshot_rebuild_check_target(&plan->config, err));
	file.config = &plan->config;
	TRY(snapshot_rebuild_check(cli, &writing, &file, &rebuild, err));
	agents = snapshot_rebuild_agents(rebuild);
	*r->out = (struct node_restored){ arena_strdup(r->arena, printable(file.name)),
					  agents.deadline_s,
					  agents.cannot_return,
					  head->taken_at,
					  file.about.end->entries,
					  file.about.end->agents };
	if (snapshot_rebuild_has_new_ca(rebuild))
		r->out->deadline_s = RESTORE_NEW_CA;

	setup_say(&plan->setup,
		  "Backup       : %s\nTaken at     : %s (later changes are lost)\nEntries      : %" PRIu64
		  "\nAgents       : %" PRIu64 "\nCannot return: %s",
		  r->out->file, go_time_rfc3339(head->taken_at, time), file.about.end->entries, file.about.end->agents,
		  assessment_agents_text(&agents, r->arena));
	TRY(node_write_config(plan, err));
	writing.settings = plan->settings;
	writing.record = arena_printf(r->arena, "%s%" PRId64 ",%" PRIu64 " %s", r->request, r->out->deadline_s,
				      r->out->cannot_return, r->out->file);
	TRY(stop_service(plan, err));
	if (!plan->setup.dry_run)
		TRY(snapshot_rebuild_write(rebuild, err));
	setup_say(&plan->setup, "%s the backup to %s", plan->setup.dry_run ? "Would restore" : "Restored",
		  plan->config.data_dir);
	warn_of_address(r, &file.authorities);
	warn_of_settings(r, head);
	return CODE_OK;
}

static enum code recognize_data(const struct restore *r, const char *data_dir, struct err *err)
{
	struct span record;
	char *rest;

	if (file_read(path_join(r->arena, data_dir, REBUILD_RECORD), r->arena, &record, &(struct err){ 0 }) !=
		    CODE_OK ||
	    strncmp((const char *)record.data, r->request, strlen(r->request)) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s already has the data of a server; to replace that server with the backup, first run "
			       "`%s`; to restore entries into a running cluster, use `" NAME " snapshot restore`",
			       data_dir, node_reset_command(r->plan));
	r->out->deadline_s = strtoll((const char *)record.data + strlen(r->request), &rest, 10);
	r->out->cannot_return = *rest == ',' ? strtoull(rest + 1, &rest, 10) : 0;
	r->out->file = arena_strdup(r->arena, printable(rest + (*rest == ' ')));
	r->plan->restores = false;
	setup_say(&r->plan->setup,
		  "This node was already restored from %s.\nIt keeps its data. To restore again, first run `%s`.\n",
		  r->out->file, node_reset_command(r->plan));
	return CODE_OK;
}

enum code node_restore(struct node_plan *plan, struct cli *cli, const struct restore_flags *flags,
		       struct node_restored *out, struct err *err)
{
	const struct node_options *options = plan->options;
	const char *data_dir = options->data_dir[0] != '\0'    ? node_absolute_path(cli->arena, options->data_dir)
			       : plan->origin != CONFIG_ABSENT ? plan->config.data_dir
							       : NODE_DATA_DIR;
	const struct snapshot_input_flags input_flags = { flags->identity, flags->keys };
	struct snapshot_input input = { "init -restore", &input_flags, data_dir };
	const char *aws_key = getenv("AWS_ACCESS_KEY_ID"), *source = flags->source, *found;
	struct restore r = { plan, flags, cli->arena, .out = out };

	log_to_standard_error();
	log_set_level(LOG_WARN);
	r.has_aws_keys = aws_key != NULL && aws_key[0] != '\0' && access(SETTINGS_ENVIRONMENT, F_OK) != 0;
	if (strncmp(source, S3, strlen(S3)) != 0)
		source = node_absolute_path(cli->arena, source);
	r.request = arena_printf(cli->arena, "%s %s %s\n", go_quoted(cli->arena, source),
				 go_quoted(cli->arena, flags->cluster),
				 go_quoted(cli->arena, plan->upstream != NULL ? plan->upstream : ""));
	TRY(node_look_for_data(data_dir, cli->arena, &found, err));
	if (found != NULL && node_check_empty(data_dir, &(struct err){ 0 }) != CODE_OK)
		return recognize_data(&r, data_dir, err);
	watchdog.timeout_s = options->cli.timeout_ns / GO_SECOND;
	pthread_detach(xthread(watch_reading, NULL));
	TRY(find_input(&r, &input, err));
	return snapshot_with_input(cli, &input, restore_file, &r, err);
}

/* --- the outcome --- */

void node_restore_print(const struct node_restored *restored)
{
	char time[GO_TIME_MAX];

	if (restored->deadline_s == RESTORE_NEW_CA)
		printf("\nThe cluster has a new CA, so agents need a new token or bundle "
		       "(docs/incidents/agents-after-outage.md).\n");
	else if (restored->deadline_s == RESTORE_NO_DEADLINE)
		printf("\nNo agent that was online at the time of the backup depends on a token.\n");
	else
		printf("\nDeadline for agents: %s%s\n"
		       "An agent that first reconnects after that time may need a new token.\n",
		       go_time_rfc3339(restored->deadline_s, time),
		       restored->deadline_s < clock_wall_s() ? " (this time has passed)" : "");
	printf("`" NAME " status` shows how many agents have returned.\n");
}

void node_restore_put(struct buf *out, const struct node_restored *restored)
{
	char time[GO_TIME_MAX];

	json_write(
		out, J_STR("restored_from", restored->file), J_BOOL("new_ca", restored->deadline_s == RESTORE_NEW_CA),
		J_STR("agents_deadline", restored->deadline_s > 0 ? go_time_rfc3339(restored->deadline_s, time) : ""),
		J_NUM("agents_cannot_return", restored->cannot_return));
	if (restored->taken_at_s != 0)
		json_write(out, J_STR("taken_at", go_time_rfc3339(restored->taken_at_s, time)),
			   J_NUM("entries", restored->entries), J_NUM("agents", restored->agents));
}
