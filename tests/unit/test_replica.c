/* SPDX-License-Identifier: Apache-2.0 */
/* The writer's thread: proposals of tasks and threads, batches, giving up, stopping, the lock on the directory. */
#include "lib/test.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/limits.h"
#include "base/task.h"
#include "raft/batches.h"
#include "raft/checkpoints.c"
#include "raft/member_reports.h"
#include "store/view.h"

#include <fcntl.h>
#include <glob.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

struct fixture {
	struct replica *replica;
	char path[128];
};

__attribute__((constructor)) static void let_idle_workers_exit(void)
{
	fault_number_set("offload.idle_ms", 0);
}

static bool has_worker_thread(void)
{
	OWN_STRUCT(arena) arena = arena_new();
	bool found = false;
	const char *name;
	glob_t threads;

	CHECK(glob("/proc/self/task/*/comm", 0, NULL, &threads) == 0);
	for (size_t i = 0; i < threads.gl_pathc; i++)
		found |= file_read_line(threads.gl_pathv[i], arena, &name, NULL) == CODE_OK &&
			 strcmp(name, "worker") == 0;
	globfree(&threads);
	return found;
}

/* ThreadSanitizer lets a child start threads only if the parent had none at the fork. */
static pid_t fork_without_workers(void)
{
	while (has_worker_thread())
		usleep(1000);
	return fork();
}

static void begin(struct fixture *f)
{
	static int n;
	struct err err = { 0 };

	snprintf(f->path, sizeof f->path, "%s/replica-%d.db", test_dir(), n++);
	CHECK_CODE(replica_start(&(struct replica_options){ f->path, "example.org" }, &f->replica, &err), CODE_OK);
}

static void make_entry(Pb__Command *command, int n, struct arena *arena)
{
	Pb__EntryCreate *create = arena_alloc(arena, sizeof *create);
	Pb__Entry *entry = arena_alloc(arena, sizeof *entry);
	Pb__SPIFFEID *ids = arena_alloc(arena, 2 * sizeof *ids);
	Pb__Selector *selector = arena_alloc(arena, sizeof *selector), **list = arena_alloc(arena, sizeof *list);

	*command = (Pb__Command)PB__COMMAND__INIT;
	*create = (Pb__EntryCreate)PB__ENTRY_CREATE__INIT;
	*entry = (Pb__Entry)PB__ENTRY__INIT;
	ids[0] = ids[1] = (Pb__SPIFFEID)PB__SPIFFEID__INIT;
	ids[0].trust_domain = ids[1].trust_domain = "example.org";
	ids[0].path = arena_printf(arena, "/w/%d", n);
	ids[1].path = "/spire/agent/x509pop/a";
	*selector = (Pb__Selector)PB__SELECTOR__INIT;
	selector->type = "unix";
	selector->value = "uid:1000";
	list[0] = selector;
	entry->id = arena_printf(arena, "id-%d", n);
	entry->spiffe_id = &ids[0];
	entry->parent_id = &ids[1];
	entry->selectors = list;
	entry->n_selectors = 1;
	create->entry = entry;
	command->kind_case = PB__COMMAND__KIND_ENTRY_CREATE;
	command->entry_create = create;
}

static uint64_t count(struct fixture *f)
{
	struct err err = { 0 };
	struct reader *reader;
	struct view *view;
	uint64_t n;

	CHECK_CODE(reader_open(f->path, &reader, &err), CODE_OK);
	CHECK_CODE(view_open(reader, &view, &err), CODE_OK);
	CHECK_CODE(view_entry_count(view, NULL, &n, &err), CODE_OK);
	view_close(view);
	reader_close(reader);
	return n;
}

TEST(thread_proposes_and_reads_its_write)
{
	struct fixture f;
	struct err err = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Command command;
	Pb__Outcome *out;
	struct replica_status status;

	begin(&f);
	make_entry(&command, 1, arena);
	CHECK_CODE(propose(f.replica, &command, INT64_MAX, arena, &out, &err), CODE_OK);
	CHECK_NUM(out->code, CODE_OK);
	CHECK_STR(out->entry->id, "id-1");
	CHECK_NUM(count(&f), 1);
	CHECK_CODE(propose(f.replica, &command, INT64_MAX, arena, &out, &err), CODE_OK);
	CHECK_NUM(out->code, CODE_ALREADY_EXISTS); /* a refusal is an outcome */
	replica_status(f.replica, &status);
	CHECK_NUM(status.applied, 3); /* the first entry is the configuration */
	replica_stop(f.replica);
	CHECK_NUM(count(&f), 1);
}

TEST(command_of_another_version_does_not_get_in)
{
	struct fixture f;
	struct err err = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *out;

	begin(&f);
	CHECK_CODE(propose(f.replica, &command, INT64_MAX, arena, &out, &err), CODE_UNIMPLEMENTED);
	make_entry(&command, 1, arena);
	command.format = 2;
	CHECK_CODE(propose(f.replica, &command, INT64_MAX, arena, &out, &err), CODE_UNIMPLEMENTED);
	CHECK_STR(err.text, "the command has format 2, but this version supports only format 1");
	replica_stop(f.replica);
}

/* What waits with it goes into other entries: a member that takes a copy in its place passes over it alone. */
TEST(v20_a_restore_is_alone_in_its_entry)
{
	static const struct snapshot_taker taker = { "", "", "", 0 };
	struct fixture f;
	struct err err = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Command commands[3], *all[3] = { &commands[0], &commands[1], &commands[2] };
	Pb__Restore restore = PB__RESTORE__INIT;
	Pb__Outcome *outs[3];
	struct snapshot_about about;
	struct replica_status before, after;
	OWN_BUF name = { 0 };
	const char *expired;

	begin(&f);
	for (int i = 0; i < 3; i++)
		make_entry(&commands[i], i, arena);
	CHECK_CODE(propose_all(f.replica, all, 3, clock_mono_ms() + 60000, arena, outs, &err), CODE_OK);
	buf_printf(&name, "%s.snap", f.path);
	CHECK_CODE(snapshot_take(f.path, buf_text(&name), &taker, NULL, NULL, arena, &about, &err), CODE_OK);
	name.len = 0;
	buf_printf(&name, "%s-raft/restore-", f.path);
	buf_hex(&name, about.digest, sizeof about.digest);
	CHECK_NUM(rename(arena_printf(arena, "%s.snap", f.path), buf_text(&name)), 0);
	replica_status(f.replica, &before);
	make_entry(&commands[0], 10, arena);
	make_entry(&commands[2], 11, arena);
	restore.digest = (ProtobufCBinaryData){ sizeof about.digest, about.digest };
	commands[1] = (Pb__Command)PB__COMMAND__INIT;
	commands[1].kind_case = PB__COMMAND__KIND_RESTORE;
	commands[1].unguarded_because = "a test";
	commands[1].restore = &restore;
	expired = arena_printf(arena, "%s-raft/restore-expired", f.path);
	CHECK_NUM(close(creat(expired, 0600)), 0);
	CHECK_NUM(utimensat(AT_FDCWD, expired, (struct timespec[2]){ { 1, 0 }, { 1, 0 } }, 0), 0);
	CHECK_CODE(propose_all(f.replica, all, 3, clock_mono_ms() + 60000, arena, outs, &err), CODE_OK);
	replica_status(f.replica, &after);
	CHECK_NUM(after.batches - before.batches, 3);
	CHECK_NUM(outs[1]->restored->deleted, 1);
	CHECK_NUM(outs[1]->restored->kept, 3);
	CHECK(outs[0]->revision < outs[1]->revision && outs[1]->revision < outs[2]->revision);
	CHECK_NUM(count(&f), 4);

	/* The same command can be committed again after the cleanup that follows a restore. */
	for (int64_t end_ms = clock_mono_ms() + 60000; access(expired, F_OK) == 0; usleep(1000))
		CHECK(clock_mono_ms() < end_ms);
	CHECK_NUM(access(buf_text(&name), F_OK), 0);
	CHECK_CODE(propose(f.replica, &commands[1], clock_mono_ms() + 60000, arena, &outs[1], &err), CODE_OK);
	CHECK_NUM(count(&f), 3);
	replica_stop(f.replica);
}

TEST(large_command_is_refused_by_name_and_the_others_are_done)
{
	enum { N = 3000 };
	struct fixture f;
	struct err err = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Command *commands[N];
	Pb__Outcome *outs[N];
	char *hint = arena_zalloc(arena, LIMIT_COMMAND + 1);
	struct replica_status status;

	begin(&f);
	memset(hint, 'x', LIMIT_COMMAND);
	for (int i = 0; i < N; i++) {
		commands[i] = arena_alloc(arena, sizeof *commands[i]);
		make_entry(commands[i], i, arena);
	}
	commands[1]->entry_create->entry->hint = hint;
	CHECK_CODE(propose_all(f.replica, commands, N, clock_mono_ms() + 60000, arena, outs, &err), CODE_OK);
	for (int i = 0; i < N; i++)
		CHECK_NUM(outs[i]->code, i == 1 ? CODE_RESOURCE_EXHAUSTED : CODE_OK);
	CHECK(strstr(outs[1]->message, "exceeds the limit of 1048576 bytes") != NULL);
	for (int i = 0; i < N; i++)
		if (i != 1)
			CHECK_STR(outs[i]->entry->spiffe_id->path, commands[i]->entry_create->entry->spiffe_id->path);
	CHECK_NUM(count(&f), N - 1);
	replica_status(f.replica, &status);
	CHECK(status.batches >= 3 && status.batches < 12); /* LIMIT_BATCH_COMMANDS, LIMIT_BATCH_BYTES */
	replica_stop(f.replica);
}

/* With too little room for the log writes are refused at once and nothing is changed; with room they go on. */
TEST(a_disk_that_is_nearly_full_refuses_writes)
{
	struct fixture f;
	struct err err = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	int64_t end_ms = clock_mono_ms() + 60 * 1000;
	Pb__Command command;
	Pb__Outcome *out;
	int n = 0;

	fault_number_set("log.room", 128); /* one segment: enough */
	begin(&f);
	make_entry(&command, n, arena);
	CHECK_CODE(propose(f.replica, &command, INT64_MAX, arena, &out, &err), CODE_OK);
	fault_number_set("log.room", 127);
	do { /* it looks ten times a second */
		CHECK(clock_mono_ms() < end_ms);
		make_entry(&command, ++n, arena);
	} while (propose(f.replica, &command, INT64_MAX, arena, &out, &err) == CODE_OK);
	CHECK_CODE(err.code, CODE_UNAVAILABLE);
	CHECK_STR(err.text, "a majority of the voters have no disk space for the Raft log: nothing was changed");
	CHECK_NUM(count(&f), n);
	fault_number_set("log.room", 65535);
	while (propose(f.replica, &command, INT64_MAX, arena, &out, &err) != CODE_OK)
		CHECK(clock_mono_ms() < end_ms);
	CHECK_NUM(count(&f), n + 1);
	replica_stop(f.replica);
}

enum { LOOPS = 2, TASKS = 50, EACH = 20 };

struct worker {
	struct fixture *f;
	int number;
	_Atomic int *left, *good;
};

static void work(void *arg)
{
	struct worker *worker = arg;

	for (int i = 0; i < EACH; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct err err = { 0 };
		Pb__Command command;
		Pb__Outcome *out;

		make_entry(&command, worker->number * EACH + i, arena);
		if (propose(worker->f->replica, &command, INT64_MAX, arena, &out, &err) == CODE_OK &&
		    out->code == CODE_OK)
			atomic_fetch_add(worker->good, 1);
	}
	atomic_fetch_sub(worker->left, 1);
}

static void wait_zero(_Atomic int *left)
{
	int64_t deadline = clock_mono_ms() + 60000;

	while (atomic_load(left) > 0 && clock_mono_ms() < deadline)
		usleep(1000);
	CHECK_NUM(atomic_load(left), 0);
}

TEST(tasks_of_several_loops_share_batches)
{
	struct fixture f;
	struct loop *loops[LOOPS];
	struct worker workers[LOOPS * TASKS];
	_Atomic int left = LOOPS * TASKS, good = 0;
	struct replica_status status;

	begin(&f);
	for (int i = 0; i < LOOPS; i++) {
		loops[i] = loop_new("test");
		for (int k = 0; k < TASKS; k++) {
			workers[i * TASKS + k] = (struct worker){ &f, i * TASKS + k, &left, &good };
			CHECK(task_spawn(loops[i], "work", work, &workers[i * TASKS + k]) != NULL);
		}
	}
	for (int i = 0; i < LOOPS; i++)
		loop_start(loops[i]);
	wait_zero(&left);
	CHECK_NUM(atomic_load(&good), LOOPS * TASKS * EACH);
	replica_status(f.replica, &status);
	CHECK_NUM(status.commands, LOOPS * TASKS * EACH);
	CHECK(status.batches < status.commands / 2);
	replica_stop(f.replica);
	for (int i = 0; i < LOOPS; i++) {
		loop_stop(loops[i]);
		loop_join(loops[i]);
		loop_free(loops[i]);
	}
	CHECK_NUM(count(&f), LOOPS * TASKS * EACH);
}

/* Refused at once and whole, and the next small one has its turn. */
TEST(changes_that_wait_have_a_limit)
{
	struct fixture f;
	struct err err = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	struct proposal *large = proposal_new(NULL, 1);
	uint8_t *bytes = arena_zalloc(arena, LIMIT_QUEUE_BYTES + 1);
	Pb__Command command;
	Pb__Outcome *out;

	begin(&f);
	buf_append(&large->commands, bytes, LIMIT_QUEUE_BYTES + 1);
	CHECK_CODE(batches_enqueue(f.replica, large, &err), CODE_UNAVAILABLE);
	CHECK_STR(err.text, "too many changes are queued (0 bytes): nothing was changed");
	proposal_unref(large);
	make_entry(&command, 1, arena);
	CHECK_CODE(propose(f.replica, &command, INT64_MAX, arena, &out, &err), CODE_OK);
	replica_stop(f.replica);
	CHECK_NUM(count(&f), 1);
}

struct quitter {
	struct fixture *f;
	enum code code;
	char text[ERR_TEXT_MAX];
	_Atomic int left;
};

static void give_up_at_once(void *arg)
{
	struct quitter *quitter = arg;
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	Pb__Command command;
	Pb__Outcome *out;

	make_entry(&command, 7, arena);
	quitter->code = propose(quitter->f->replica, &command, clock_mono_ms() - 1, arena, &out, &err);
	snprintf(quitter->text, sizeof quitter->text, "%s", err.text);
	atomic_store(&quitter->left, 0);
}

/* The deadline is over before the outcome can be there: the text says which of the two it is, and it is so. */
TEST(waiter_may_give_up)
{
	for (int round = 0; round < 20; round++) {
		struct fixture f;
		struct quitter quitter = { .f = &f, .left = 1 };
		struct loop *loop = loop_new("test");
		bool nothing;

		begin(&f);
		CHECK(task_spawn(loop, "quit", give_up_at_once, &quitter) != NULL);
		loop_start(loop);
		wait_zero(&quitter.left);
		replica_stop(f.replica);
		loop_stop(loop);
		loop_join(loop);
		loop_free(loop);
		CHECK_NUM(quitter.code, CODE_UNAVAILABLE);
		nothing = strcmp(quitter.text,
				 "the deadline passed while the change was still queued: nothing was changed") == 0;
		if (nothing)
			CHECK_NUM(count(&f), 0);
		else
			CHECK(strncmp(quitter.text, "outcome unknown: ", 17) == 0);
	}
}

TEST(file_of_another_trust_domain_is_refused)
{
	struct fixture f;
	struct err err = { 0 };
	struct replica *other;

	begin(&f);
	replica_stop(f.replica);
	CHECK_CODE(replica_start(&(struct replica_options){ f.path, "other.org" }, &other, &err),
		   CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text,
		     "belongs to trust domain 'example.org', but the configured trust domain is 'other.org'") != NULL);
}

/* A write that fails is nobody's outcome: the process ends, and what was acknowledged before is there. */
TEST(failed_write_ends_the_process)
{
	struct fixture f;
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	Pb__Command command;
	Pb__Outcome *out;
	int status;
	pid_t child;

	begin(&f);
	replica_stop(f.replica);
	fflush(NULL);
	child = fork_without_workers();
	if (child == 0) {
		if (replica_start(&(struct replica_options){ f.path, "example.org" }, &f.replica, &err) != CODE_OK)
			_exit(10);
		make_entry(&command, 1, arena);
		if (propose(f.replica, &command, INT64_MAX, arena, &out, &err) != CODE_OK)
			_exit(11);
		fault_arm("store.commit", 1);
		make_entry(&command, 2, arena);
		propose(f.replica, &command, INT64_MAX, arena, &out, &err);
		_exit(12); /* it must not come back */
	}
	CHECK(waitpid(child, &status, 0) == child);
	CHECK(WIFEXITED(status));
	CHECK_NUM(WEXITSTATUS(status), 1);
	CHECK_NUM(count(&f), 1);
}

static enum code restart(struct fixture *f, struct err *err)
{
	return replica_start(&(struct replica_options){ f->path, "example.org" }, &f->replica, err);
}

static void propose_one(struct fixture *f, int n)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	Pb__Command command;
	Pb__Outcome *out;

	make_entry(&command, n, arena);
	CHECK_CODE(propose(f->replica, &command, INT64_MAX, arena, &out, &err), CODE_OK);
	CHECK_NUM(out->code, CODE_OK);
}

TEST(a_restart_goes_on_where_it_was)
{
	struct replica_status before, after;
	struct err err = { 0 };
	struct fixture f;

	begin(&f);
	propose_one(&f, 1);
	replica_status(f.replica, &before);
	replica_stop(f.replica);
	CHECK_CODE(restart(&f, &err), CODE_OK);
	propose_one(&f, 2);
	replica_status(f.replica, &after);
	CHECK(after.applied > before.applied);
	replica_stop(f.replica);
	CHECK_NUM(count(&f), 2);
}

/* Killed between the log's fsync and the state's transaction, at each of the two: what was committed is carried out by the next
 * start, once. */
TEST(what_the_log_holds_is_carried_out_by_the_next_start)
{
	static const char *const points[] = { "store.begin", "store.commit", "store.committed" };

	for (size_t p = 0; p < sizeof points / sizeof points[0]; p++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct err err = { 0 };
		struct fixture f;
		Pb__Command command;
		Pb__Outcome *out;
		int status;
		pid_t child;

		begin(&f);
		replica_stop(f.replica);
		fflush(NULL);
		child = fork_without_workers();
		if (child == 0) {
			if (restart(&f, &err) != CODE_OK)
				_exit(10);
			make_entry(&command, 1, arena);
			fault_arm(points[p], 1);
			propose(f.replica, &command, INT64_MAX, arena, &out, &err);
			_exit(12);
		}
		CHECK(waitpid(child, &status, 0) == child);
		CHECK_NUM(WEXITSTATUS(status), 1);
		CHECK_CODE(restart(&f, &err), CODE_OK);
		propose_one(&f, 2); /* all that came before it is in the state */
		CHECK_NUM(count(&f), 2);
		replica_stop(f.replica);
	}
}

TEST(a_state_without_its_log_is_refused)
{
	struct err err = { 0 };
	struct fixture f;
	char from[160], to[160];

	begin(&f);
	propose_one(&f, 1);
	replica_stop(f.replica);
	snprintf(from, sizeof from, "%s-raft", f.path);
	snprintf(to, sizeof to, "%s-away", f.path);
	CHECK_NUM(rename(from, to), 0);
	CHECK_CODE(restart(&f, &err), CODE_DATA_LOSS);
	CHECK(strstr(err.text, f.path) != NULL && strstr(err.text, "restore the whole data directory") != NULL);
	CHECK_NUM(rename(to, from), 0);
	CHECK_CODE(restart(&f, &err), CODE_OK);
	replica_stop(f.replica);
}

/* The position up to which the log may be cut, once no checkpoint is under way. */
static uint64_t durable_index(struct replica *r)
{
	for (;; usleep(200)) {
		bool busy;
		uint64_t index;

		pthread_mutex_lock(&r->lock);
		busy = r->checkpoints->due || r->checkpoints->running;
		index = r->checkpoints->durable.index;
		pthread_mutex_unlock(&r->lock);
		if (!busy)
			return index;
	}
}

/* What a power cut leaves for sure: the file, without what stands in its WAL. */
static uint64_t index_of_file(struct fixture *f, struct arena *arena)
{
	const char *copy = arena_printf(arena, "%s.left", f->path);
	struct store_position position;
	struct err err = { 0 };
	static char bytes[1 << 20];
	FILE *from = fopen(f->path, "r"), *to = fopen(copy, "w");
	size_t n;

	CHECK(from != NULL && to != NULL);
	while ((n = fread(bytes, 1, sizeof bytes, from)) > 0)
		CHECK_NUM(fwrite(bytes, 1, n, to), n);
	fclose(from);
	fclose(to);
	CHECK_CODE(store_look(copy, "example.org", arena, &position, &err), CODE_OK);
	store_remove_files(copy);
	return position.index;
}

static atomic_bool slow_disk;
static atomic_int checkpoint_syncs;

int fdatasync(int fd)
{
	char thread[16] = "";

	pthread_getname_np(pthread_self(), thread, sizeof thread);
	checkpoint_syncs += strcmp(thread, "checkpoint") == 0;
	if (atomic_load(&slow_disk))
		usleep(1000);
	return (int)syscall(SYS_fdatasync, fd);
}

/* Writes go on while a checkpoint is made. */
TEST(v11_the_log_is_cut_no_further_than_the_state_is_on_the_disk)
{
	enum { ROUNDS = 40 };
	struct fixture f;
	int made = 0;

	fault_number_set("state.checkpoint", 8);
	atomic_store(&slow_disk, true);
	begin(&f);
	for (int round = 0; round < ROUNDS; round++) {
		OWN_STRUCT(arena) arena = arena_new();
		uint64_t durable;

		for (int i = 0; i <= round % 7; i++)
			propose_one(&f, ++made);
		durable = durable_index(f.replica);
		CHECK(index_of_file(&f, arena) >= durable);
	}
	CHECK(durable_index(f.replica) > 0);
	replica_stop(f.replica);
	atomic_store(&slow_disk, false);
	fault_number_set("state.checkpoint", CHECKPOINT_STEP);
}

TEST(v11_the_wal_is_synced_between_checkpoints)
{
	struct fixture f;

	fault_number_set("state.checkpoint", WAL_LONG);
	begin(&f);
	for (int made = 0, before = checkpoint_syncs; checkpoint_syncs < before + 2; made++) {
		CHECK(made < 1000);
		propose_one(&f, made);
	}
	CHECK_NUM(durable_index(f.replica), 0);
	replica_stop(f.replica);
	fault_number_set("state.checkpoint", CHECKPOINT_STEP);
}

/* --- gathering --- */

static void hold_applying(struct replica *r, bool hold)
{
	pthread_mutex_lock(&r->lock);
	if (hold)
		pipeline_hold(r);
	else
		pipeline_release(r);
	pthread_mutex_unlock(&r->lock);
}

static bool has_queued(struct replica *r, size_t n)
{
	bool has;

	pthread_mutex_lock(&r->lock);
	has = pipeline_backlog(r) >= n;
	pthread_mutex_unlock(&r->lock);
	return has;
}

struct proposer {
	pthread_t thread;
	struct fixture *f;
	int n;
};

static void *propose_beside(void *arg)
{
	struct proposer *proposer = arg;

	propose_one(proposer->f, proposer->n);
	return NULL;
}

/* More than are let under way at once: proposals do not gather for ever behind parcels that hang. */
TEST(v11_entries_that_queue_share_a_transaction_and_keep_their_digests)
{
	enum { N = 6 };
	const int64_t deadline_ms = clock_mono_ms() + 60000;
	struct proposer proposers[N];
	struct replica_status before, after;
	struct fixture f;

	begin(&f);
	propose_one(&f, N);
	while (has_queued(f.replica, 1))
		CHECK(usleep(200) == 0 && clock_mono_ms() < deadline_ms);
	replica_status(f.replica, &before);
	hold_applying(f.replica, true);
	for (int i = 0; i < N; i++) {
		proposers[i] = (struct proposer){ .f = &f, .n = i };
		proposers[i].thread = xthread(propose_beside, &proposers[i]);
		while (!has_queued(f.replica, (size_t)i + 1))
			CHECK(usleep(200) == 0 && clock_mono_ms() < deadline_ms);
	}
	fault_arm("store.begin", 2); /* a second transaction would end the process */
	hold_applying(f.replica, false);
	for (int i = 0; i < N; i++)
		pthread_join(proposers[i].thread, NULL);
	fault_disarm();
	replica_status(f.replica, &after);
	CHECK_NUM(after.applied - before.applied, N);
	CHECK_NUM(count(&f), N + 1);
	for (uint64_t index = before.applied; index < after.applied; index++) {
		const struct digest_mark *one = judge_at(member_reports_digests(f.replica), index),
					 *next = judge_at(member_reports_digests(f.replica), index + 1);

		CHECK(one != NULL && next != NULL && memcmp(one->sum, next->sum, sizeof one->sum) != 0);
	}
	replica_stop(f.replica);
}

/* One transaction answers `answered` callers. Then `returning` callers propose. Returns the number of their entries. */
static uint64_t entries_after_a_round(int answered, int returning, long gather_ms, long pause_ms)
{
	struct proposer proposers[32];
	struct replica_status before, after;
	struct fixture f;

	fault_number_set("batch.gather", gather_ms);
	fault_number_set("batch.pause", pause_ms);
	begin(&f);
	propose_one(&f, 100);
	while (has_queued(f.replica, 1))
		usleep(200);
	hold_applying(f.replica, true);
	for (int i = 0; i < answered + returning; i++)
		proposers[i] = (struct proposer){ .f = &f, .n = i };
	for (int i = 0; i < answered; i++)
		for (proposers[i].thread = xthread(propose_beside, &proposers[i]); !has_queued(f.replica, i + 1u);)
			usleep(200);
	hold_applying(f.replica, false);
	for (int i = 0; i < answered; i++)
		pthread_join(proposers[i].thread, NULL);
	replica_status(f.replica, &before);
	for (int i = answered; i < answered + returning; i++, usleep(2000))
		proposers[i].thread = xthread(propose_beside, &proposers[i]);
	for (int i = answered; i < answered + returning; i++)
		pthread_join(proposers[i].thread, NULL);
	replica_status(f.replica, &after);
	replica_stop(f.replica);
	return after.applied - before.applied;
}

TEST(v11_busy_callers_share_a_batch_and_a_lone_caller_is_not_held)
{
	enum { HOUR_MS = 3600000 };

	CHECK_NUM(entries_after_a_round(16, 16, HOUR_MS, HOUR_MS), 1);
	CHECK_NUM(entries_after_a_round(15, 1, HOUR_MS, HOUR_MS), 1); /* too few to wait for */
	CHECK_NUM(entries_after_a_round(16, 1, HOUR_MS, 50), 1);      /* either limit is enough */
	CHECK_NUM(entries_after_a_round(16, 1, 50, HOUR_MS), 1);
}

struct late {
	uv_prepare_t prepare;
	struct message begin, last;
	struct replica *replica;
	int sleep_ms;
	_Atomic int left;
};

static void late_closed(uv_handle_t *prepare)
{
	atomic_store(&((struct late *)prepare)->left, 0);
}

static void late_delivered(struct message *message)
{
	struct late *late = LIST_ITEM(message, struct late, last);

	raft_loop_tick(late->replica);
	late->sleep_ms = uv_backend_timeout(loop_uv(loop_self()));
	uv_close((uv_handle_t *)&late->prepare, late_closed);
}

static void late_post(uv_prepare_t *prepare)
{
	loop_post(loop_self(), &((struct late *)prepare)->last);
}

static void late_begin(struct message *message)
{
	struct late *late = LIST_ITEM(message, struct late, begin);

	uv_prepare_init(loop_uv(loop_self()), &late->prepare);
	uv_prepare_start(&late->prepare, late_post);
}

TEST(the_raft_loop_does_not_sleep_on_what_comes_just_before_its_poll)
{
	struct late late = { .begin.deliver = late_begin, .last.deliver = late_delivered, .left = 1 };
	struct fixture f;

	begin(&f);
	propose_one(&f, 1);
	late.replica = f.replica;
	loop_post(f.replica->loop, &late.begin);
	wait_zero(&late.left);
	CHECK_NUM(late.sleep_ms, 0);
	replica_stop(f.replica);
}
