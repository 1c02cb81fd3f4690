/* SPDX-License-Identifier: Apache-2.0 */
/* Starts a replica. The calling thread recovers the state database, the log and the vote record. A task of the Raft
 * loop then bootstraps a cluster, joins one or resumes as a member, and starts the core (availability.md V17).
 *
 * The calling thread waits for that task, so only one thread uses struct startup at a time. */
#include "raft/replica.h"

#include "base/fault.h"
#include "base/offload.h"
#include "base/rand.h"
#include "base/reason.h"
#include "base/systemd.h"
#include "raft/bootstrap_check.h"
#include "raft/capacity.h"
#include "raft/clocks.h"
#include "raft/disk_writes.h"
#include "raft/introduction.h"
#include "raft/join.h"
#include "raft/join_status.h"
#include "raft/learned_members.h"
#include "raft/link/join_token.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/member_task.h"
#include "raft/own_row.h"
#include "raft/peers.h"
#include "raft/pipeline.h"
#include "raft/rebuild.h"
#include "raft/restore.h"
#include "raft/second_voter.h"
#include "raft/status.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum {
	CATCH_UP_POLL_MS = 20,
	VOTE_WAIT_MS = 5 * 1000, /* then a learner that has caught up serves without a vote */
};

const struct pair_kind member_record_kind = {
	.magic = "place", .version = 1, .body_len = sizeof(struct member_record), .what = "member record"
};

struct startup {
	struct replica *replica;
	const struct replica_options *options;
	const char *join_token; /* "": none */
	struct pair *record_file;
	struct vote_state vote;
	struct entry **entries; /* the log, until the core has started */
	size_t n_entries, cap_entries;
	uint64_t bare_up_to; /* commands up to this index were read without their payload */
	struct wal_write first_write;
	struct wait first_written;
	int64_t caught_up_ms; /* when this learner began to wait for its vote */
	enum code code;       /* the task's result */
	struct err err;
};

static void write_record(void *startup)
{
	struct startup *s = startup;

	pair_write(s->record_file, &s->replica->record);
}

/* A term alone is data only after a join. An interrupted bootstrap begins again. */
static bool has_data(const struct startup *s)
{
	return s->replica->position.index > 0 || s->n_entries > 0 ||
	       (s->vote.term > 0 && s->replica->record.joined != JOINED_FULLY);
}

/* --- checking the flags against the data --- */

/* A single server cannot join another cluster with its data. Ignoring the token would leave two clusters for one trust
 * domain. An expired token is a leftover from an earlier start. */
static enum code check_token(const struct startup *s, struct err *err)
{
	const struct replica *r = s->replica;
	OWN_STRUCT(arena) arena = arena_new();
	struct join_token token;

	if (r->position.conf.n > 1 || join_token_decode(s->join_token, arena, &token, NULL) != CODE_OK ||
	    token.expires_at <= clock_wall_s() || strcmp(token.cluster_id, r->record.cluster_id) == 0)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "this node already has data (cluster %s), but the cluster token is for cluster %s: to join that "
		       "cluster, start with an empty data_dir; to keep this node's data, start without the token",
		       r->record.cluster_id, token.cluster_id);
}

/* A node that has lost its data must not bootstrap a second cluster by default (V17). */
static enum code check_intent(const struct startup *s, bool is_new, struct err *err)
{
	bool clustered = s->replica->cluster != NULL, joins = s->join_token[0] != '\0';

	if (!is_new) {
		if (clustered && has_data(s) && joins)
			TRY(check_token(s, err));
		if (clustered && has_data(s) && (joins || s->options->bootstrap))
			log_info("This node is already a member; ignoring -bootstrap and -join",
				 KV("subsystem_name", "raft"));
		return CODE_OK;
	}
	if (!clustered && joins)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-join needs a cluster {} block in the configuration (name, bind_port, advertise)");
	if (clustered && joins && s->options->bootstrap)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-bootstrap creates a cluster and -join joins an existing one: pass only one of them");
	if (clustered && !joins && !s->options->bootstrap)
		return err_because(err, CODE_FAILED_PRECONDITION, REASON_NO_TOKEN,
				   "this node has no data: to create a new cluster, run `" NAME " init` or start the "
				   "node with -bootstrap (systemd: TREFOIL_FLAGS in /etc/" NAME "/first-start); to "
				   "join a cluster, get a token from `" NAME " cluster token` on any member, and run "
				   "`" NAME " join TOKEN` or start the node with -join TOKEN (systemd: /etc/" NAME
				   "/join); if all servers are lost, restore a backup with `" NAME
				   " init -restore BACKUP -identity KEY`");
	return CODE_OK;
}

static enum code check_membership(const struct startup *s, struct err *err)
{
	const struct replica *r = s->replica;

	if (r->cluster == NULL && r->position.conf.n > 1)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the data directory belongs to a cluster of %u members, but the configuration has no "
			       "cluster {} block: add the block again",
			       r->position.conf.n);
	if (r->record.joined != JOINED_FULLY && !has_data(s) && !learned_members_exist(r) && s->join_token[0] == '\0')
		return err_because(err, CODE_FAILED_PRECONDITION, REASON_NO_TOKEN,
				   "this node did not finish joining the cluster: start it with -join TOKEN again (the "
				   "same token, or a new one)");
	return CODE_OK;
}

/* --- recovery --- */

static enum code add_entry(void *startup, struct entry *entry, struct err *err __attribute__((unused)))
{
	struct startup *s = startup;

	if (s->n_entries == s->cap_entries)
		s->entries = xrealloc(s->entries, (s->cap_entries = 2 * s->cap_entries + 256) * sizeof *s->entries);
	s->entries[s->n_entries++] = entry_ref(entry);
	return CODE_OK;
}

static void release_entries(struct startup *s)
{
	while (s->n_entries > 0)
		entry_unref(s->entries[--s->n_entries]);
	free(TAKE(s->entries));
}

static enum code open_raft_dir(struct startup *s, bool is_new, struct arena *arena, struct err *err)
{
	struct replica *r = s->replica;
	const struct wal_options options = {
		.dir = arena_printf(arena, "%s/log", r->raft_dir), .owner = r->node_id, .make = is_new, .loop = r->loop
	};
	struct wal_visitor visitor = { .entry = add_entry, .ctx = s };

	if (is_new && mkdir(r->raft_dir, 0700) != 0 && errno != EEXIST)
		return err_errno(err, CODE_INTERNAL, errno, "mkdir", r->raft_dir);
	if (is_new) {
		r->record = (struct member_record){ .id = FIRST_MEMBER, .epoch = 1 };
		rand_uuid4(r->record.cluster_id);
	}
	TRY(pair_open(arena_printf(arena, "%s/member", r->raft_dir), &member_record_kind, r->node_id, is_new,
		      &r->record, &s->record_file, err));
	/* Applied commands need no payload, unless a snapshot may replace the state before the core starts. */
	if (r->record.joined == JOINED_FULLY && !rebuild_is_pending(r))
		visitor.bare_up_to = s->bare_up_to = r->position.index;
	TRY(wal_open(&options, &visitor, &r->wal, err));
	restore_remove_uploads(r);
	return vote_open(arena_printf(arena, "%s/vote", r->raft_dir), r->node_id, is_new, &r->vote, &s->vote, err);
}

/* The caller has published the new cluster's ID. That ID replaces the one from an earlier attempt. */
static void adopt_cluster_id(struct startup *s)
{
	struct member_record *record = &s->replica->record;

	if (s->options->cluster_id == NULL || has_data(s) || strcmp(record->cluster_id, s->options->cluster_id) == 0)
		return;
	*record = (struct member_record){ .id = FIRST_MEMBER, .epoch = 1 };
	snprintf(record->cluster_id, sizeof record->cluster_id, "%s", s->options->cluster_id);
	write_record(s);
}

/* `cluster recover` raises the epoch only in the state database (offline.c). */
static enum code adopt_epoch(struct startup *s, const char *path, struct arena *arena, struct err *err)
{
	struct reader *reader;
	struct view *view;
	const char *id;
	uint64_t epoch = 0;
	enum code rc;

	TRY(reader_open(path, &reader, err));
	rc = view_open(reader, &view, err);
	if (rc == CODE_OK) {
		rc = view_cluster(view, arena, &id, &epoch, err);
		view_close(view);
	}
	reader_close(reader);
	if (rc == CODE_OK && epoch > s->replica->record.epoch) {
		s->replica->record.epoch = epoch;
		write_record(s);
	}
	return rc;
}

static enum code recover(struct startup *s, struct err *err)
{
	struct replica *r = s->replica;
	OWN_STRUCT(arena) arena = arena_new();
	struct stat st;
	bool is_new = stat(arena_printf(arena, "%s/vote", r->raft_dir), &st) != 0; /* this file is created last */
	const char *path;

	if (is_new) /* before anything is written */
		TRY(check_intent(s, true, err));
	if (s->options->data_dir != NULL) {
		TRY(generations_open(s->options->data_dir, r->node_id, &r->generations, err));
		r->seat = seat_new(generations_path(r->generations));
	}
	path = seat_path(r->seat, arena);
	TRY(pipeline_open_state(r, path, &r->position, err));
	if (r->position.index > 0 && is_new)
		return err_set(err, CODE_DATA_LOSS,
			       "state database '%s' is at index %llu, but its Raft log (%s) is missing: restore the "
			       "whole data directory",
			       path, (unsigned long long)r->position.index, r->raft_dir);
	TRY(open_raft_dir(s, is_new, arena, err));
	if (r->position.index == 0 && s->n_entries > 1 && r->record.joined == JOINED_FULLY)
		log_warn("The state database is missing or empty, but the Raft log has entries",
			 KV("subsystem_name", "raft"), KV("path", path));
	adopt_cluster_id(s);
	TRY(adopt_epoch(s, path, arena, err));
	TRY(peers_check_excluded(r, err));
	r->id = r->record.id;
	if (r->record.joined != JOINED_FULLY)
		learned_members_load(r);
	/* A rejected bootstrap or join leaves files, but no data. */
	TRY(check_intent(s, !has_data(s) && r->record.joined == JOINED_FULLY, err));
	return check_membership(s, err);
}

/* --- the task --- */

static enum code start_core(struct startup *s, struct err *err)
{
	struct replica *r = s->replica;
	const struct core_recovered recovered = {
		.term = s->vote.term, .voted_for = s->vote.voted_for, .entries = s->entries, .n = s->n_entries
	};

	pipeline_start(r);
	assert(s->n_entries == 0 || r->position.index >= s->bare_up_to);
	TRY(replica_start_core(r, recovered, err));
	release_entries(s);
	if (r->cluster == NULL)
		return CODE_OK;
	member_table_reload(r);
	peers_set_members(r);
	member_task_start(r);
	own_row_register(r);
	bootstrap_check_start_discovery(r);
	member_reports_start(r);
	introduction_start(r);
	return CODE_OK;
}

static void first_entry_written(struct message *message)
{
	wait_done(&LIST_ITEM(message, struct startup, first_write.done)->first_written);
}

/* Writes term 1 and the configuration with one voter. */
static enum code bootstrap(struct startup *s, struct err *err)
{
	struct replica *r = s->replica;
	struct conf conf = { 0 };
	char address[CONF_ADDRESS_MAX + 1];
	struct entry *entry;

	if (s->options->cluster_id == NULL)
		TRY(bootstrap_check(r, err));
	snprintf(address, sizeof address, "%llu", (unsigned long long)r->id);
	TRY(conf_add(&conf, r->id, address, CONF_VOTER, err));
	entry = core_founding_entry(&conf);
	add_entry(s, entry, err);
	s->vote.term = entry->term;
	entry_unref(entry);
	TRY(disk_writes_store_term(r, s->vote.term, err));
	s->first_write =
		(struct wal_write){ .done.deliver = first_entry_written, .first = 1, .entries = s->entries, .n = 1 };
	wal_write(r->wal, &s->first_write);
	return task_wait(&s->first_written, INT64_MAX);
}

/* The leader has refused this node's promotion, and a voter has failed. Waiting longer would only delay the repair,
 * because stable_for counts from when this node serves. */
static bool vote_is_blocked(struct replica *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster = status_current(r, arena);

	return cluster.self->refusal[0] != '\0' && membership_failed_voters(cluster.membership) != 0;
}

/* A new member serves once it has applied all committed entries. If it is meant to vote, it first waits a few seconds
 * for its promotion. */
static bool may_serve(struct startup *s)
{
	struct replica *r = s->replica;
	const Pb__Member *self = member_table_get(r, r->id);
	struct core_status status;
	struct replica_status here;

	core_status(r->core, &status);
	replica_status(r, &here);
	if (status.now.leader == 0 || !status.conf_committed || conf_get(&status.conf, r->id) == NULL ||
	    here.applied < status.commit || here.applied == 0 || self == NULL)
		return false;
	if (self->signer || self->spare || conf_is_voter(&status.conf, r->id))
		return true;
	if (s->caught_up_ms == 0)
		s->caught_up_ms = clock_mono_ms();
	if (clock_mono_ms() - s->caught_up_ms < fault_number("member.vote_wait_ms", VOTE_WAIT_MS) &&
	    !vote_is_blocked(r))
		return false;
	log_warn("This node has caught up and is serving, but is not a voter yet; `" NAME
		 " cluster status` shows the reason",
		 KV("subsystem_name", "raft"));
	return true;
}

static void publish_joining(const struct startup *s, uint64_t epoch)
{
	if (s->options->joining != NULL)
		atomic_store(s->options->joining, epoch);
}

/* An earlier process joined, and exited before it had caught up. */
static bool was_admitted(const struct startup *s)
{
	const struct replica *r = s->replica;

	if (r->record.joined == JOINED_AS_SECOND_VOTER && has_data(s))
		return true;
	return r->record.joined != JOINED_FULLY && r->position.index == 0 && learned_members_exist(r);
}

static enum code join(struct startup *s, struct err *err)
{
	struct replica *r = s->replica;
	enum code rc = CODE_UNAVAILABLE;

	systemd_say("", "Joining the cluster");
	if (!has_data(s) && s->join_token[0] != '\0')
		rc = join_cluster(r, s->options, err);
	if (rc == CODE_OK)
		write_record(s);
	else if (was_admitted(s)) /* the earlier process has used the token */
		member_table_reload(r);
	else
		return rc;
	publish_joining(s, r->record.epoch);
	join_status_start(r);
	if (r->record.joined == JOINED_AS_SECOND_VOTER) {
		TRY(second_voter_await(r, &s->vote, err));
		if (s->vote.term > 0)
			TRY(disk_writes_store_term(r, s->vote.term, err));
		r->record.joined = JOINED_CATCHING_UP;
		write_record(s);
	}
	TRY(start_core(s, err));
	for (;;) {
		TRY(raft_loop_sleep(CATCH_UP_POLL_MS, err));
		if (may_serve(s))
			break;
		peers_warn_if_unreached(r);
	}
	r->record.joined = JOINED_FULLY;
	offload_wait(write_record, s); /* the node may be a voter, so its loop must not block */
	publish_joining(s, 0);
	return CODE_OK;
}

/* A single server always takes its state as current. So it applies its whole log before anything reads the state. */
static enum code start_alone(struct startup *s, struct err *err)
{
	uint64_t last = s->n_entries > 0 ? s->entries[s->n_entries - 1]->index : 0;

	TRY(start_core(s, err));
	return replica_await(s->replica, last, INT64_MAX, err);
}

static enum code start(struct startup *s, struct err *err)
{
	struct replica *r = s->replica;

	TRY(peers_open(r, s->vote.starts, err));
	if (r->cluster != NULL && (was_admitted(s) || (!has_data(s) && s->join_token[0] != '\0')))
		return join(s, err);
	if (!has_data(s))
		TRY(bootstrap(s, err));
	if (r->cluster != NULL && rebuild_is_pending(r))
		TRY(rebuild_run(r, &s->vote, err));
	return r->cluster == NULL ? start_alone(s, err) : start_core(s, err);
}

static void start_task(void *startup)
{
	struct startup *s = startup;

	s->code = start(s, &s->err);
}

enum code replica_start(const struct replica_options *options, struct replica **out, struct err *err)
{
	struct replica *r = replica_new(options);
	struct startup s = { r, options, options->join_token == NULL ? "" : options->join_token };
	enum code rc = recover(&s, err);

	if (rc == CODE_OK) {
		clocks_begin(r, store_stamp_ms(r->store));
		capacity_measure(r);
		pipeline_publish_state(r);
		raft_loop_start(r);
		raft_loop_run_blocking(r, "start", start_task, &s, INT64_MAX);
	}
	release_entries(&s);
	pair_close(s.record_file);
	if (rc != CODE_OK) {
		replica_free(r);
		return rc;
	}
	if (s.code != CODE_OK) {
		replica_stop(r);
		return err_set(err, s.code, "%s", s.err.text);
	}
	*out = r;
	return CODE_OK;
}
