/* SPDX-License-Identifier: Apache-2.0 */
/* What must be on the disk before it is acknowledged, and what need not be. This process counts what is synced: one that
 * is only killed, as others are, finds what it wrote also without that. */
#include "availability/renewals.h"
#include "base/fault.h"
#include "lib/state.h"
#include "lib/wal_log.h"
#include "proto/pb.h"
#include "raft/log/vote.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { FILES = 1024 };

static atomic_int synced;
static atomic_bool renamed;         /* since the last sync of a directory */
static atomic_bool unsynced[FILES]; /* segments, by descriptor: written to since the last sync */

int fdatasync(int fd)
{
	struct stat st;

	synced++;
	unsynced[fd] = false;
	if (fstat(fd, &st) == 0 && S_ISDIR(st.st_mode))
		renamed = false;
	return 0;
}

int fsync(int fd)
{
	return fdatasync(fd);
}

int rename(const char *from, const char *to)
{
	renamed = true;
	return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

/* Zeros are the room that is made ahead. */
ssize_t pwrite(int fd, const void *data, size_t len, off_t at)
{
	const char *bytes = data;
	struct stat st;

	if (fstat(fd, &st) == 0 && st.st_size == SEGMENT && (bytes[0] != 0 || memcmp(bytes, bytes + 1, len - 1) != 0))
		unsynced[fd] = true;
	return syscall(SYS_pwrite64, fd, data, len, at);
}

static int syncs_of(struct state *s, Pb__Command__KindCase kind, void *message)
{
	int before = synced;

	state_do(s, kind, message);
	return synced - before;
}

TEST(v6_what_takes_trust_away_is_on_the_disk)
{
	Pb__AgentBan ban = PB__AGENT_BAN__INIT;
	Pb__AgentDelete gone = PB__AGENT_DELETE__INIT;
	Pb__AuthorityTaint taint = PB__AUTHORITY_TAINT__INIT;
	Pb__AuthorityRevoke revoke = PB__AUTHORITY_REVOKE__INIT;
	Pb__EntryCreate create = PB__ENTRY_CREATE__INIT;
	struct state s;

	state_begin(&s);
	ban.id = gone.id = "spiffe://example.org/spire/agent/t/1";
	taint.trust_domain = revoke.trust_domain = "example.org";
	taint.x509_subject_key_id = revoke.x509_subject_key_id = "00";
	for (int i = 0; i < 3; i++) {
		create.entry = state_entry(&s,
					   i == 0   ? "e0"
					   : i == 1 ? "e1"
						    : "e2",
					   "/spire/server", "/w",
					   i == 0   ? "t:1"
					   : i == 1 ? "t:2"
						    : "t:3");
		if (i > 0) /* the first frames of a WAL come with its header */
			CHECK_NUM(syncs_of(&s, PB__COMMAND__KIND_ENTRY_CREATE, &create), 0);
		else
			state_do(&s, PB__COMMAND__KIND_ENTRY_CREATE, &create);
		CHECK(syncs_of(&s, PB__COMMAND__KIND_AGENT_BAN, &ban) > 0);
		CHECK(syncs_of(&s, PB__COMMAND__KIND_AGENT_DELETE, &gone) > 0);
		CHECK(syncs_of(&s, PB__COMMAND__KIND_AUTHORITY_TAINT, &taint) > 0);
		CHECK(syncs_of(&s, PB__COMMAND__KIND_AUTHORITY_REVOKE, &revoke) > 0);
	}
	state_end(&s);
}

TEST(v6_what_a_restore_takes_away_is_on_the_disk)
{
	Pb__Restore in = PB__RESTORE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct store_item item = { &command, NULL };
	struct store_parcel parcel = { .items = &item, .n = 1 };
	struct store_step step = { .parcels = &parcel, .n_parcels = 1 };
	struct snapshot_about about;
	struct err err = { 0 };
	struct state s;
	int before;

	state_begin(&s);
	step.snapshot = state_path(&s, "snapshot");
	CHECK_CODE(snapshot_take(s.path, step.snapshot, &state_taker, NULL, NULL, s.arena, &about, &err), CODE_OK);
	state_add_entries(&s, 3);
	command.format = COMMAND_FORMAT;
	command.kind_case = PB__COMMAND__KIND_RESTORE;
	command.restore = &in;
	in.digest = (ProtobufCBinaryData){ SNAPSHOT_DIGEST, about.digest };
	step.index = store_applied(s.store) + 1;
	step.stamp_ms = s.now_ms;
	before = synced;
	CHECK_CODE(store_apply_steps(s.store, &step, 1, s.arena, &err), CODE_OK);
	CHECK_NUM(item.outcome->restored->deleted, 3);
	CHECK(synced > before);
	state_end(&s);
}

static const char *file_of(const char *name)
{
	static char path[256];

	snprintf(path, sizeof path, "%s/%s", test_dir(), name);
	return path;
}

static atomic_int too_early;

/* In the log's own thread: it writes nothing meanwhile. */
static void stored(struct message *message)
{
	too_early += renamed;
	for (int fd = 0; fd < FILES; fd++)
		too_early += unsynced[fd];
	written_done(message);
}

/* Over several segments: what ends one is on the disk, too, when what begins the next one counts, and so is the name of that. */
TEST(entries_are_on_the_disk_before_they_count)
{
	enum { WRITES = 60, AT_ONCE = 20 };
	struct wal_options options = options_of(file_of("log"));
	struct wal *wal = NULL;
	struct err err = { 0 };

	CHECK_CODE(wal_open(&options, NULL, &wal, &err), CODE_OK);
	for (uint64_t i = 0; i < WRITES; i++) {
		struct written *written = written_new(1 + i * AT_ONCE, AT_ONCE, 1);

		written->write.done.deliver = stored;
		wal_write(wal, &written->write);
		written_wait(written);
	}
	CHECK_NUM(too_early, 0);
	wal_close(wal);
}

TEST(a_vote_is_on_the_disk_before_it_is_given)
{
	struct vote *vote;
	struct vote_state now;
	struct err err = { 0 };
	int before;

	CHECK_CODE(vote_open(file_of("vote"), NODE, true, &vote, &now, &err), CODE_OK);
	before = synced;
	vote_write(vote, 5, 2);
	CHECK(synced > before);
	vote_close(vote);
}

TEST(v4_a_renewal_is_on_the_disk_before_the_agent_has_it)
{
	struct agent_record record = { .id = "spiffe://example.org/spire/agent/t/1", .serial = "7", .new_serial = "" };
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	struct renewals *renewals;
	struct err err = { 0 };
	int before;

	CHECK_CODE(renewals_open(file_of("renewals"), NODE, &renewals, &err), CODE_OK);
	svid.serial = "8";
	before = synced;
	CHECK_CODE(renewals_note_renewal(renewals, &record, "7", &svid, &err), CODE_OK);
	CHECK(synced > before);
	renewals_close(renewals);
}

/* Two creates with a ban between them, a step each. */
static struct store_step *three_steps(struct state *s)
{
	struct store_step *steps = arena_zalloc(s->arena, 3 * sizeof *steps);

	for (int i = 0; i < 3; i++) {
		struct store_parcel *parcel = arena_alloc(s->arena, sizeof *parcel);
		Pb__Command *command = pb_new(&pb__command__descriptor, s->arena);

		command->format = COMMAND_FORMAT;
		command->kind_case = i == 1 ? PB__COMMAND__KIND_AGENT_BAN : PB__COMMAND__KIND_ENTRY_CREATE;
		if (i == 1) {
			command->agent_ban = pb_new(&pb__agent_ban__descriptor, s->arena);
		} else {
			command->entry_create = pb_new(&pb__entry_create__descriptor, s->arena);
			command->entry_create->entry = state_entry(s, i == 0 ? "a" : "b", "/p", i == 0 ? "/a" : "/b", "t:1");
		}
		*parcel = (struct store_parcel){ 7, (uint64_t)i + 1, arena_zalloc(s->arena, sizeof *parcel->items), 1 };
		parcel->items->command = command;
		steps[i] = (struct store_step){ store_applied(s->store) + 1 + (uint64_t)i, 1, 5000L * i, parcel, 1 };
	}
	return steps;
}

TEST(v11_steps_in_one_transaction_come_to_the_same_or_to_nothing)
{
	struct store_step *apart, *together;
	struct err err = { 0 };
	struct state a, b;
	int before;

	state_begin(&a);
	state_begin(&b);
	together = three_steps(&b);
	fault_arm("store.commit", 1);
	CHECK_CODE(store_apply_steps(b.store, together, 3, b.arena, &err), CODE_INTERNAL);
	state_reopen(&b);
	CHECK_NUM(store_applied(b.store), store_applied(a.store));
	state_add_entries(&a, 1);
	state_add_entries(&b, 1); /* the WAL's header has had its sync */
	apart = three_steps(&a);
	together = three_steps(&b);
	before = synced;
	CHECK_CODE(store_apply_steps(b.store, together, 3, b.arena, &err), CODE_OK);
	CHECK(synced > before); /* V6, wherever the ban stands */
	for (int i = 0; i < 3; i++) {
		CHECK_CODE(store_apply_steps(a.store, &apart[i], 1, a.arena, &err), CODE_OK);
		state_check_digest(&a);
		CHECK_BYTES(together[i].digest, apart[i].digest, 32);
		CHECK_NUM(together[i].parcels->items->outcome->revision, apart[i].index);
	}
	state_check_digest(&b);
	state_end(&a);
	state_end(&b);
}
