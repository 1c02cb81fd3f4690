/* SPDX-License-Identifier: Apache-2.0 */
/* The journal of renewals without a leader (availability.md V4): its file under cuts, damage and a full disk; what lies
 * over a record. */
#include "availability/renewals.h"
#include "availability/renewals_file.h"
#include "base/fault.h"
#include "lib/test.h"

#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define NODE "11111111-1111-1111-1111-111111111111"
#define ID "spiffe://example.org/spire/agent/t/1"

static const char *path(void)
{
	static char text[256];

	snprintf(text, sizeof text, "%s/renewals", test_dir());
	return text;
}

static struct renewals *open_it(void)
{
	struct renewals *r;
	struct err err = { 0 };

	CHECK_CODE(renewals_open(path(), NODE, &r, &err), CODE_OK);
	return r;
}

static struct renewals *afresh(void)
{
	unlink(path());
	return open_it();
}

static void check_refused(enum code code, const char *part)
{
	struct renewals *r;
	struct err err = { 0 };

	CHECK_CODE(renewals_open(path(), NODE, &r, &err), code);
	if (strstr(err.text, part) == NULL)
		fail_msg("'%s' is not in: %s", part, err.text);
}

static struct agent_record record_of(const char *serial, const char *new_serial)
{
	return (struct agent_record){ .id = ID,
				      .serial = serial,
				      .not_before = 1,
				      .not_after = 100,
				      .new_serial = new_serial,
				      .new_not_before = 2,
				      .new_not_after = 200,
				      .incarnation = 7 };
}

static Pb__AgentSvid svid_of(const char *serial)
{
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;

	svid.serial = serial;
	svid.not_before = 50;
	svid.not_after = 500;
	return svid;
}

static enum code renew_as(struct renewals *r, struct agent_record record, const char *presented, const char *serial,
			  struct err *err)
{
	Pb__AgentSvid svid = svid_of(serial);

	*err = (struct err){ 0 };
	return renewals_note_renewal(r, &record, presented, &svid, err);
}

static void renew(struct renewals *r, struct agent_record record, const char *presented, const char *serial)
{
	struct err err;

	CHECK_CODE(renew_as(r, record, presented, serial, &err), CODE_OK);
}

static void use(struct renewals *r, struct agent_record record, const char *presented)
{
	struct err err = { 0 };

	CHECK_CODE(renewals_note_use(r, &record, presented, &err), CODE_OK);
}

/* What lies over the record. */
static void check_over(struct renewals *r, struct agent_record record, const char *serial, const char *new_serial)
{
	struct arena *arena = arena_new();

	CHECK(renewals_overlay(r, &record, arena));
	CHECK_STR(record.serial, serial);
	CHECK_STR(record.new_serial, new_serial);
	arena_free(arena);
}

static void check_not_over(struct renewals *r, struct agent_record record)
{
	struct arena *arena = arena_new();
	struct agent_record same = record;

	CHECK(!renewals_overlay(r, &record, arena));
	CHECK(memcmp(&record, &same, sizeof record) == 0);
	arena_free(arena);
}

/* What is to be replayed, of one agent. */
static void check_replay(struct renewals *r, const char *parent, const char *current, const char *renewed)
{
	struct arena *arena = arena_new();
	struct renewal *list;

	CHECK_NUM(renewals_list(r, 10, arena, &list), 1);
	CHECK_STR(list[0].message->id, ID);
	CHECK_NUM(list[0].message->incarnation, 7);
	CHECK_STR(list[0].message->parent, parent);
	CHECK_STR(list[0].message->current == NULL ? "" : list[0].message->current->serial, current);
	CHECK_STR(list[0].message->renewed == NULL ? "" : list[0].message->renewed->serial, renewed);
	arena_free(arena);
}

TEST(v4_each_step_lies_over_the_record_and_outlives_a_restart)
{
	struct renewals *r = afresh();
	struct agent_record record = record_of("100", "");

	CHECK(!renewals_pending(r));
	CHECK(!renewals_pending(NULL));
	check_not_over(r, record);
	renew(r, record, "100", "200");
	CHECK(renewals_pending(r));
	check_over(r, record, "100", "200");
	check_replay(r, "100", "", "200");
	use(r, record, "100"); /* is the current one: nothing to note */
	check_replay(r, "100", "", "200");
	use(r, record, "200");
	check_over(r, record, "200", "");
	check_replay(r, "100", "200", "");
	renewals_close(r);
	r = open_it();
	CHECK(renewals_pending(r));
	check_over(r, record, "200", "");
	renew(r, record, "200", "300"); /* the second one, without a first use before it */
	renew(r, record, "300", "400");
	check_over(r, record, "300", "400");
	check_replay(r, "100", "300", "400");
	renewals_close(r);
	r = open_it();
	check_over(r, record, "300", "400");
	renewals_close(r);
}

TEST(v4_the_first_use_of_what_a_leader_renewed_is_noted)
{
	struct renewals *r = afresh();
	struct agent_record record = record_of("100", "200");

	use(r, record, "200");
	check_over(r, record, "200", "");
	check_replay(r, "200", "", "");
	renew(r, record, "200", "300");
	check_over(r, record, "200", "300");
	check_replay(r, "200", "", "300");
	renewals_close(r);
}

TEST(v4_only_the_current_and_the_renewed_serial_go_on)
{
	struct renewals *r = afresh();
	struct agent_record record = record_of("100", "");
	struct err err;

	CHECK_CODE(renew_as(r, record, "99", "200", &err), CODE_FAILED_PRECONDITION);
	CHECK_CODE(renew_as(r, record, "", "200", &err), CODE_FAILED_PRECONDITION);
	CHECK_CODE(renew_as(r, record_of("", ""), "", "200", &err), CODE_FAILED_PRECONDITION); /* banned */
	renew(r, record, "100", "200");
	use(r, record, "200");
	CHECK_CODE(renew_as(r, record, "100", "300", &err), CODE_FAILED_PRECONDITION); /* it has been given up here */
	check_over(r, record, "200", "");
	renewals_close(r);
}

TEST(v4_a_record_that_has_gone_another_way_is_left_alone)
{
	struct renewals *r = afresh();
	struct agent_record record = record_of("100", ""), again = record;

	renew(r, record, "100", "200");
	check_not_over(r, record_of("", ""));                 /* banned */
	check_not_over(r, record_of("101", ""));              /* renewed elsewhere, and used */
	check_over(r, record_of("100", "101"), "100", "200"); /* that was not used */
	again.incarnation = 8;
	check_not_over(r, again);                     /* attested again, with a serial of chance the same */
	renew(r, record_of("101", ""), "101", "102"); /* what was noted before is void */
	check_replay(r, "101", "", "102");
	renewals_close(r);
}

TEST(v4_what_is_settled_goes_and_what_came_meanwhile_goes_on_from_there)
{
	struct renewals *r = afresh();
	struct agent_record record = record_of("100", "");
	struct arena *arena = arena_new();
	struct renewal *list;
	struct err err = { 0 };
	struct stat st;

	renew(r, record, "100", "200");
	use(r, record, "200");
	CHECK_NUM(renewals_list(r, 10, arena, &list), 1);
	renew(r, record, "200", "300"); /* while that is on its way */
	CHECK_CODE(renewals_settle(r, list, 1, &err), CODE_OK);
	check_replay(r, "200", "200", "300");
	check_over(r, record_of("200", ""), "200", "300"); /* the state has it now */
	renewals_close(r);
	r = open_it();
	check_replay(r, "200", "200", "300");
	CHECK_NUM(renewals_list(r, 10, arena, &list), 1);
	CHECK_CODE(renewals_settle(r, list, 1, &err), CODE_OK);
	CHECK(!renewals_pending(r));
	CHECK_CODE(renewals_settle(r, list, 1, &err), CODE_OK); /* again is harmless */
	CHECK_NUM(stat(path(), &st), 0);
	CHECK_NUM(st.st_size, 64);
	renewals_close(r);
	r = open_it();
	CHECK(!renewals_pending(r));
	renewals_close(r);
	arena_free(arena);
}

TEST(v4_the_file_stays_short)
{
	struct renewals *r = afresh();
	struct agent_record record = record_of("s0", "");
	char names[2][32] = { "s0", "" };
	struct stat st;

	for (int i = 1; i < 20000; i++) { /* 1.5 MB if nothing went */
		snprintf(names[i % 2], sizeof names[0], "s%d", i);
		renew(r, record, names[(i - 1) % 2], names[i % 2]);
	}
	CHECK_NUM(stat(path(), &st), 0);
	CHECK(st.st_size <= (1 << 20) + 4096);
	check_over(r, record, "s19998", "s19999");
	renewals_close(r);
	r = open_it();
	check_over(r, record, "s19998", "s19999");
	renewals_close(r);
}

/* --- the file --- */

static off_t length(void)
{
	struct stat st;

	CHECK_NUM(stat(path(), &st), 0);
	return st.st_size;
}

static void flip(off_t at)
{
	int fd = open(path(), O_RDWR);
	uint8_t byte;

	CHECK_NUM(pread(fd, &byte, 1, at), 1);
	byte ^= 0x40;
	CHECK_NUM(pwrite(fd, &byte, 1, at), 1);
	close(fd);
}

TEST(v4_a_torn_end_goes_at_every_byte)
{
	struct renewals *r = afresh();
	struct agent_record record = record_of("100", "");
	off_t first, whole;

	renew(r, record, "100", "200");
	first = length();
	use(r, record, "200");
	whole = length();
	renewals_close(r);
	for (off_t cut = whole - 1; cut > first; cut--) {
		CHECK_NUM(truncate(path(), cut), 0);
		r = open_it();
		check_over(r, record, "100", "200");
		CHECK_NUM(length(), first);
		use(r, record, "200");
		CHECK_NUM(length(), whole);
		renewals_close(r);
	}
	flip(whole - 1); /* its last sector was not written */
	r = open_it();
	check_over(r, record, "100", "200");
	renewals_close(r);
}

TEST(v4_damage_to_what_was_synced_is_named)
{
	struct renewals *r = afresh();
	struct agent_record record = record_of("100", "");
	off_t first, whole;

	renew(r, record, "100", "200");
	first = length();
	use(r, record, "200");
	whole = length();
	renewals_close(r);
	for (off_t at = 64; at < first; at++) { /* a good record behind it says that it had been synced */
		flip(at);
		check_refused(CODE_DATA_LOSS, "is corrupt at byte 64; move the file away");
		flip(at);
	}
	for (off_t at = 0; at < 64; at++) { /* the header */
		flip(at);
		check_refused(CODE_DATA_LOSS, "is corrupt at byte 0");
		flip(at);
	}
	CHECK_NUM(length(), whole);
	r = open_it();
	check_over(r, record, "200", "");
	renewals_close(r);
	CHECK_NUM(truncate(path(), 10), 0);
	check_refused(CODE_DATA_LOSS, "is corrupt at byte 0");
}

TEST(v4_damage_in_a_file_that_was_written_anew_is_named)
{
	struct renewals_file *file;
	struct err err = { 0 };
	const struct span records[] = { { (const uint8_t *)"one", 3 }, { (const uint8_t *)"two", 3 } };

	unlink(path());
	CHECK_CODE(renewals_file_open(path(), NODE, NULL, NULL, &file, &err), CODE_OK);
	CHECK_CODE(renewals_file_rewrite(file, records, 2, &err), CODE_OK);
	renewals_file_close(file);
	flip(64 + 17);
	check_refused(CODE_DATA_LOSS, "is corrupt at byte 64");
	unlink(path());
}

TEST(v4_another_nodes_journal_is_refused)
{
	struct renewals *r = afresh();
	struct err err = { 0 };

	renewals_close(r);
	CHECK_CODE(renewals_open(path(), "22222222-2222-2222-2222-222222222222", &r, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "belongs to node " NODE ", not to this node (2222") != NULL);
}

TEST(v4_on_a_full_disk_nothing_has_happened)
{
	struct renewals *r = afresh();
	struct agent_record record = record_of("100", "");
	struct err err;
	off_t before;

	renew(r, record, "100", "200");
	before = length();
	fault_arm("renewals.write", 1);
	CHECK_CODE(renew_as(r, record, "200", "300", &err), CODE_UNAVAILABLE);
	CHECK(fault_fired());
	fault_disarm();
	CHECK(strstr(err.text, "no space left") != NULL);
	check_over(r, record, "100", "200");
	CHECK_NUM(length(), before);
	renew(r, record, "200", "300"); /* there is room again */
	check_over(r, record, "200", "300");
	fault_arm("renewals.rewrite", 1);
	CHECK_CODE(renewals_settle(r, NULL, 0, &err), CODE_INTERNAL);
	fault_disarm();
	check_over(r, record, "200", "300");
	fault_arm("renewals.sync", 1); /* after that nobody knows what the file holds */
	CHECK_CODE(renew_as(r, record, "300", "400", &err), CODE_UNAVAILABLE);
	fault_disarm();
	CHECK_CODE(renew_as(r, record, "300", "401", &err), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "an earlier sync to disk failed") != NULL);
	check_over(r, record, "200", "300");
	renewals_close(r);
	renewals_close(open_it());
}

/* --- from several threads --- */

static struct renewals *shared;

static void *renew_many(void *arg)
{
	char id[64], names[2][16] = { "0", "" };
	struct agent_record record = record_of("0", "");

	snprintf(id, sizeof id, ID "%d", (int)(intptr_t)arg);
	record.id = id;
	for (int i = 1; i < 100; i++) {
		snprintf(names[i % 2], sizeof names[0], "%d", i);
		renew(shared, record, names[(i - 1) % 2], names[i % 2]);
		check_over(shared, record, names[(i - 1) % 2], names[i % 2]);
	}
	return NULL;
}

TEST(v4_many_agents_renew_at_once)
{
	pthread_t threads[8];
	struct arena *arena = arena_new();
	struct renewal *list;

	shared = afresh();
	for (int i = 0; i < 8; i++)
		CHECK_NUM(pthread_create(&threads[i], NULL, renew_many, (void *)(intptr_t)i), 0);
	for (int i = 0; i < 8; i++)
		pthread_join(threads[i], NULL);
	CHECK_NUM(renewals_list(shared, 100, arena, &list), 8);
	for (int i = 0; i < 8; i++)
		CHECK_STR(list[i].message->renewed->serial, "99");
	renewals_close(shared);
	arena_free(arena);
}
