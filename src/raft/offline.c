/* SPDX-License-Identifier: Apache-2.0 */
/* Recovery and restore of a data directory: see offline.h.
 *
 *   recover   copy of the state -> the log's entries on it -> the new epoch in it -> term raised -> the pointer moves
 *             (the next start finds a log that does not reach the state, and drops it: consensus.md "Startup")
 *   restore   mark "unfinished" -> keys -> state, member record, log, vote record -> mark removed */
#include "raft/offline.h"

#include "base/string_list.h"
#include "raft/node.h"
#include "raft/owner.h"
#include "raft/pipeline.h"
#include "raft/restore.h"
#include "store/copy.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/rand.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

OWNABLE_STRUCT(store, store_close)
OWNABLE_STRUCT(reader, reader_close)
OWNABLE_STRUCT(checkpointer, checkpointer_close)

enum { FRESH_S = 60 }; /* a snapshot that was just taken is restored unchanged */

static const uint64_t no_wal_limit = UINT64_MAX;

/* The lost members may have changed the trust bundle since `known_s`, and neither partners nor CA handovers accept a
 * sequence number that goes down. No cluster makes a change every second, so the number grows by the seconds since
 * then. It also reaches the current time, so that a second attempt from other data exceeds the first. */
static void raise_sequence(struct restore_place *place, int64_t known_s)
{
	place->sequence_step = known_s > 0 && known_s < place->now_s ? (uint64_t)(place->now_s - known_s) : 1;
	place->sequence_min = (uint64_t)place->now_s;
}

/* --- a directory that is there --- */

struct directory {
	const char *path, *raft;
	struct node *node;
	struct generations *generations;
	struct member_record place;
	struct position state;
	struct entry **entries;
	size_t n, cap;
	Pb__Member **members;
	size_t n_members;
	struct conf conf; /* the newest one that is here */
};

static void directory_close(struct directory *dir)
{
	for (size_t i = 0; i < dir->n; i++)
		entry_unref(dir->entries[i]);
	free(dir->entries);
	generations_close(dir->generations);
	if (dir->node != NULL)
		owner_give(dir->path);
	node_close(dir->node);
}
#define OWN_DIRECTORY __attribute__((cleanup(directory_close))) struct directory

static enum code take_entry(void *ctx, struct entry *entry, struct err *err __attribute__((unused)))
{
	struct directory *dir = ctx;

	if (dir->n == dir->cap)
		dir->entries = xrealloc(dir->entries, (dir->cap = 2 * dir->cap + 256) * sizeof *dir->entries);
	dir->entries[dir->n++] = entry_ref(entry);
	return CODE_OK;
}

static enum code read_record(struct directory *dir, struct arena *arena, struct err *err)
{
	struct pair *file = NULL;

	TRY(pair_open(arena_printf(arena, "%s/member", dir->raft), &member_record_kind, node_id(dir->node), false,
		      &dir->place, &file, err));
	pair_close(file);
	dir->place.cluster_id[sizeof dir->place.cluster_id - 1] = '\0';
	return CODE_OK;
}

static enum code read_log(struct directory *dir, struct arena *arena, struct err *err)
{
	const struct wal_options options = { .dir = arena_printf(arena, "%s/log", dir->raft),
					     .owner = node_id(dir->node) };
	const struct wal_visitor visitor = { take_entry, dir };
	struct wal *wal = NULL;

	TRY(wal_open(&options, &visitor, &wal, err));
	wal_close(wal);
	return CODE_OK;
}

static void read_done(struct store **store)
{
	store_abandon(*store);
}

static enum code read_state(struct directory *dir, struct arena *arena, struct offline_about *out, struct err *err)
{
	const char *path = generations_path(dir->generations);
	__attribute__((cleanup(read_done))) struct store *store = NULL;
	OWN_STRUCT(reader) reader = NULL;
	OWN_STRUCT(view) view = NULL;

	TRY(store_open_to_inspect(path, "", &store, err));
	TRY(pipeline_position(store, &dir->state, err));
	out->trust_domain = arena_strdup(arena, store_trust_domain(store));
	TRY(reader_open(path, &reader, err));
	TRY(view_open(reader, &view, err));
	TRY(view_cluster(view, arena, &out->cluster_id, &out->epoch, err));
	return view_members(view, arena, &dir->members, &dir->n_members, err);
}

/* A log that a copy of the state has overtaken says nothing (as at a start). */
static void drop_stale_log(struct directory *dir)
{
	uint64_t at = dir->state.index;
	const struct entry *last = dir->n == 0 ? NULL : dir->entries[dir->n - 1];
	bool stale = last != NULL && at > 0 && dir->entries[0]->index <= at &&
		     (last->index < at || dir->entries[at - dir->entries[0]->index]->term != dir->state.term);

	for (size_t i = 0; stale && i < dir->n; i++)
		entry_unref(dir->entries[i]);
	dir->n = stale ? 0 : dir->n;
}

static enum code find_conf(struct directory *dir, struct err *err)
{
	dir->conf = dir->state.conf;
	for (size_t i = 0; i < dir->n; i++)
		if (dir->entries[i]->type == ENTRY_CHANGE && dir->entries[i]->index > dir->state.conf_index)
			TRY(conf_decode(dir->entries[i]->data, dir->entries[i]->len, &dir->conf, err));
	return CODE_OK;
}

static enum code directory_open(const char *data_dir, struct arena *arena, struct directory *dir,
				struct offline_about *out, struct err *err)
{
	dir->path = data_dir;
	dir->raft = arena_printf(arena, "%s/raft", data_dir);
	if (access(arena_printf(arena, "%s/vote", dir->raft), F_OK) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "\"%s\" does not contain a member's data: %s", data_dir,
			       strerror(errno));
	TRY(node_open(data_dir, &dir->node, err));
	TRY(generations_open(data_dir, node_id(dir->node), &dir->generations, err));
	TRY(read_record(dir, arena, err));
	TRY(read_state(dir, arena, out, err));
	TRY(read_log(dir, arena, err));
	drop_stale_log(dir);
	if (dir->n > 0 && dir->entries[0]->index > dir->state.index + 1)
		return err_set(err, CODE_DATA_LOSS,
			       "the Raft log in \"%s\" starts at index %llu, but the state database is at index "
			       "%llu: the entries in between are missing",
			       dir->raft, (unsigned long long)dir->entries[0]->index,
			       (unsigned long long)dir->state.index);
	return find_conf(dir, err);
}

static const char *name_of(const struct directory *dir, uint64_t id, struct arena *arena)
{
	for (size_t i = 0; i < dir->n_members; i++)
		if (dir->members[i]->id == id)
			return dir->members[i]->name;
	return arena_printf(arena, "member %llu", (unsigned long long)id);
}

static void describe(const struct directory *dir, struct arena *arena, struct offline_about *out)
{
	const struct entry *last = dir->n == 0 ? NULL : dir->entries[dir->n - 1];
	const char *voters[CONF_MAX];

	out->data_dir = dir->path;
	out->member = dir->place.id;
	if (out->epoch < dir->place.epoch)
		out->epoch = dir->place.epoch;
	if (out->cluster_id[0] == '\0')
		out->cluster_id = arena_strdup(arena, dir->place.cluster_id);
	out->name = name_of(dir, dir->place.id, arena);
	out->applied = dir->state.index;
	out->last = last == NULL || last->index < dir->state.index ? dir->state.index : last->index;
	out->last_term = last == NULL || last->index < dir->state.index ? dir->state.term : last->term;
	out->n_voters = 0;
	for (unsigned i = 0; i < dir->conf.n; i++)
		if (dir->conf.servers[i].role == CONF_VOTER)
			voters[out->n_voters++] = name_of(dir, dir->conf.servers[i].id, arena);
	out->voters = strings_join(arena, voters, out->n_voters, ", ");
	out->alone = dir->conf.n == 1 && dir->conf.servers[0].id == dir->place.id;
	out->votes = dir->place.joined != JOINED_AS_SECOND_VOTER && conf_is_voter(&dir->conf, dir->place.id);
}

enum code offline_look(const char *data_dir, struct arena *arena, struct offline_about *out, struct err *err)
{
	OWN_DIRECTORY dir = { 0 };
	struct offline_about about = { 0 };

	TRY(directory_open(data_dir, arena, &dir, &about, err));
	describe(&dir, arena, &about);
	*out = about;
	return CODE_OK;
}

/* --- recovery --- */

static enum code conf_of_one(uint64_t id, struct buf *out, struct err *err)
{
	struct conf conf = { 0 };
	char address[CONF_ADDRESS_MAX + 1];

	snprintf(address, sizeof address, "%llu", (unsigned long long)id);
	TRY(conf_add(&conf, id, address, CONF_VOTER, err));
	conf_encode(&conf, out);
	return CODE_OK;
}

/* All that the log holds is in the state afterwards: what was acknowledged anywhere and is here is kept, and so is what
 * nobody knows about. */
static enum code apply_log(const struct directory *dir, struct store *store, struct err *err)
{
	for (size_t i = 0; i < dir->n; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct store_step step;
		const char *missing;

		if (dir->entries[i]->index <= store_applied(store))
			continue;
		pipeline_step(dir->entries[i], store_stamp_ms(store), &step, arena);
		missing = restore_name_file(dir->raft, &step, arena);
		if (missing != NULL)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "Raft log entry %llu restores a snapshot file that is missing: copy the file to "
				       "\"%s\" (the name ends with the digest that `snapshot inspect` shows), then run "
				       "this command again",
				       (unsigned long long)step.index, missing);
		TRY(store_apply_steps(store, &step, 1, arena, err));
	}
	return CODE_OK;
}

/* Nothing is left in a WAL beside it: the one file is the state. */
static enum code settle(const char *path, struct store **store, struct err *err)
{
	OWN_STRUCT(checkpointer) checkpointer = NULL;
	uint32_t left = 0;
	int fd;

	TRY(checkpointer_open(path, &checkpointer, err));
	TRY(checkpointer_run(checkpointer, true, &left, err));
	if (left > 0)
		return err_set(err, CODE_INTERNAL, "cannot checkpoint '%s': %u frames remain in its WAL", path, left);
	checkpointer_close(TAKE(checkpointer));
	store_close(TAKE(*store));
	fd = open(path, O_RDWR | O_CLOEXEC);
	if (fd < 0 || fault_at("offline.sync") || fsync(fd) != 0) {
		err_errno(err, CODE_INTERNAL, errno, "sync", path);
		if (fd >= 0)
			close(fd);
		return CODE_INTERNAL;
	}
	close(fd);
	return file_sync_parent(path) ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "sync", path);
}

static enum code recover_copy(const struct directory *dir, const char *copy, struct restore_place *place,
			      struct restore_report *report, struct err *err)
{
	OWN_STRUCT(store) store = NULL;
	OWN_BUF conf = { 0 };

	TRY(store_open(copy, "", &store, err));
	TRY(apply_log(dir, store, err));
	TRY(conf_of_one(dir->place.id, &conf, err));
	place->member = dir->place.id;
	place->index = store_applied(store) + 1;
	place->conf = (struct span){ conf.data, conf.len };
	raise_sequence(place, store_stamp_ms(store) / 1000);
	TRY(store_recover(store, place, report, err));
	return settle(copy, &store, err);
}

/* Above whatever has been promised or written here. */
static enum code raise_term(const struct directory *dir, const struct offline_about *about, struct arena *arena,
			    uint64_t *term, struct err *err)
{
	OWN_STRUCT(vote) vote = NULL;
	struct vote_state state;

	TRY(vote_open(arena_printf(arena, "%s/vote", dir->raft), node_id(dir->node), false, &vote, &state, err));
	*term = (state.term > about->last_term ? state.term : about->last_term) + 1;
	vote_write(vote, *term, 0);
	return CODE_OK;
}

static enum code may_recover(const struct directory *dir, const struct offline_about *about, struct err *err)
{
	if (about->alone)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" already belongs to a single-node cluster (epoch %llu) and needs no recovery: "
			       "start the server",
			       dir->path, (unsigned long long)about->epoch);
	if (dir->place.joined == JOINED_AS_SECOND_VOTER || dir->conf.n == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "cannot recover from \"%s\": this node has not finished joining the cluster", dir->path);
	return CODE_OK;
}

enum code offline_recover(const char *data_dir, struct arena *arena, struct restore_report *report, uint64_t *epoch,
			  uint64_t *revision, struct err *err)
{
	OWN_DIRECTORY dir = { 0 };
	struct offline_about about = { 0 };
	struct restore_place place = { .now_s = clock_wall_s() };
	struct store_position copied;
	const char *copy;

	TRY(directory_open(data_dir, arena, &dir, &about, err));
	describe(&dir, arena, &about);
	TRY(may_recover(&dir, &about, err));
	copy = generations_temporary(dir.generations, "recover", arena);
	store_remove_files(copy);
	TRY(store_copy(generations_path(dir.generations), copy, no_wal_limit, NULL, NULL, arena, &copied, err));
	TRY(raise_term(&dir, &about, arena, &place.term, err));
	place.cluster_id = about.cluster_id;
	place.epoch = about.epoch + 1;
	TRY(recover_copy(&dir, copy, &place, report, err));
	owner_give(data_dir); /* before it counts, and what is made from here on at the end */
	generations_install(dir.generations, copy, place.index);
	*epoch = place.epoch;
	*revision = place.index;
	return CODE_OK;
}

/* --- a look at all that it holds --- */

static enum code read_copy(const struct directory *dir, const char *copy, offline_read_fn *look, void *ctx, struct arena *arena,
			   struct err *err)
{
	__attribute__((cleanup(read_done))) struct store *store = NULL;
	OWN_STRUCT(reader) reader = NULL;
	OWN_STRUCT(view) view = NULL;
	struct store_position copied;

	TRY(store_copy(generations_path(dir->generations), copy, no_wal_limit, NULL, NULL, arena, &copied, err));
	TRY(store_open(copy, "", &store, err));
	TRY(apply_log(dir, store, err));
	TRY(reader_open(copy, &reader, err));
	TRY(view_open(reader, &view, err));
	return look(ctx, view, node_id(dir->node), err);
}

enum code offline_read(const char *data_dir, offline_read_fn *look, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_DIRECTORY dir = { 0 };
	struct offline_about about = { 0 };
	const char *copy;
	enum code rc;

	TRY(directory_open(data_dir, arena, &dir, &about, err));
	copy = generations_temporary(dir.generations, "read", arena);
	store_remove_files(copy);
	rc = read_copy(&dir, copy, look, ctx, arena, err);
	store_remove_files(copy);
	return rc;
}

/* --- restore --- */

/* Who the new node is, and an id that no member has had. */
static enum code choose_member(const char *path, const char *as, struct arena *arena, const Pb__SnapshotHead *head,
			       Pb__Member *out, struct err *err)
{
	OWN_STRUCT(snapshot) in = NULL;
	enum snapshot_kind kind;
	struct span bytes;
	bool found = as == NULL;

	pb__member__init(out);
	out->node_id = head->node_id;
	out->name = head->node;
	TRY(snapshot_open(path, &in, err));
	for (;;) {
		const Pb__Member *member;

		TRY(snapshot_next(in, &kind, &bytes, err));
		if (kind > SNAPSHOT_MEMBER)
			break;
		if (kind != SNAPSHOT_MEMBER)
			continue;
		member = snapshot_message(kind, bytes, arena);
		if (member->id > out->id)
			out->id = member->id;
		if (as == NULL || member->removed || strcmp(member->name, as) != 0)
			continue;
		found = true;
		out->node_id = member->node_id;
		out->name = member->name;
	}
	out->id++;
	if (!found)
		return err_set(err, CODE_INVALID_ARGUMENT, "the snapshot has no member named '%s'", as);
	return CODE_OK;
}

static enum code make_state(const char *data_dir, const struct record_source *source, const struct restore_place *place,
			    const Pb__Member *member, struct arena *arena, struct offline_restored *out,
			    struct err *err)
{
	const char *path = arena_printf(arena, "%s/state.db", data_dir);
	OWN_STRUCT(store) store = NULL;

	TRY(store_open(path, out->snapshot.head->trust_domain, &store, err));
	TRY(store_restore(store, source, place, member->node_id, member->name, &out->report, err));
	return settle(path, &store, err);
}

/* Member record, an empty log, and last the vote record: with it the node is one that has data. */
static enum code make_raft(const char *data_dir, const char *owner, const struct restore_place *at, struct arena *arena,
			   struct err *err)
{
	const char *dir = arena_printf(arena, "%s/raft", data_dir);
	const struct wal_options options = { .dir = arena_printf(arena, "%s/log", dir), .owner = owner, .make = true };
	struct member_record place = { .id = at->member, .epoch = at->epoch };
	OWN_STRUCT(pair) record = NULL;
	OWN_STRUCT(vote) vote = NULL;
	struct vote_state state;
	struct wal *wal = NULL;

	if (mkdir(dir, 0700) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "mkdir", dir);
	snprintf(place.cluster_id, sizeof place.cluster_id, "%s", at->cluster_id);
	TRY(pair_open(arena_printf(arena, "%s/member", dir), &member_record_kind, owner, true, &place, &record, err));
	TRY(wal_open(&options, NULL, &wal, err));
	wal_close(wal);
	TRY(vote_open(arena_printf(arena, "%s/vote", dir), owner, true, &vote, &state, err));
	vote_write(vote, at->term, 0);
	return CODE_OK;
}

static enum code make_data(const char *data_dir, struct node *node, const struct record_source *source, const Pb__Member *member,
			   struct arena *arena, struct offline_restored *out, struct err *err)
{
	struct restore_place place = { .now_s = clock_wall_s() };
	OWN_BUF conf = { 0 };
	char cluster[37];

	rand_uuid4(cluster);
	place.cluster_id = out->cluster_id = arena_strdup(arena, cluster);
	place.epoch = out->epoch = out->snapshot.head->epoch + 1;
	place.index = out->revision = out->snapshot.head->revision + 1;
	place.term = out->snapshot.head->term + 1;
	place.member = member->id;
	if (out->snapshot.head->taken_at > 0 && out->snapshot.head->taken_at < place.now_s - FRESH_S)
		raise_sequence(&place, out->snapshot.head->taken_at);
	TRY(conf_of_one(member->id, &conf, err));
	place.conf = (struct span){ conf.data, conf.len };
	out->name = arena_strdup(arena, member->name);
	TRY(make_state(data_dir, source, &place, member, arena, out, err));
	TRY(make_raft(data_dir, node_id(node), &place, arena, err));
	owner_give(data_dir);
	return node_made(node, err);
}

enum code offline_restore(const struct offline_request *request, struct arena *arena, struct offline_restored *out,
			  struct err *err)
{
	const struct record_source source = snapshot_records(request->snapshot);
	OWN_STRUCT(node) node = NULL;
	Pb__Member member;

	*out = (struct offline_restored){ 0 };
	if (request->verified != NULL)
		out->snapshot = *request->verified;
	else
		TRY(snapshot_verify(request->snapshot, NULL, arena, &out->snapshot, err));
	TRY(choose_member(request->snapshot, request->as, arena, out->snapshot.head, &member, err));
	if (request->name != NULL)
		member.name = request->name;
	TRY(node_make(request->data_dir, member.node_id, &node, err));
	if (request->before_state != NULL)
		TRY(request->before_state(request->ctx, err));
	return make_data(request->data_dir, node, &source, &member, arena, out, err);
}

enum code offline_fill(const char *data_dir, struct node *node, const Pb__SnapshotHead *head, const struct record_source *source,
		       struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct offline_restored made = { .snapshot = { .head = head } };
	Pb__Member member = PB__MEMBER__INIT;

	member.id = 1;
	member.node_id = node_id(node);
	member.name = head->node;
	return make_data(data_dir, node, source, &member, arena, &made, err);
}
