/* SPDX-License-Identifier: Apache-2.0 */
/* The names of backups, the choice of the latest one, and the retention decision. */
#include "backup/catalog.h"

#include "lib/test.h"

#include <string.h>

#define TD "example.org"

enum { HOUR = 3600, FILES_MAX = 16 };
static const int64_t noon = 1798200000; /* 2026-12-25T12:00:00Z */

TEST(a_key_names_the_cluster_the_time_the_node_and_the_revision)
{
	static const struct {
		const char *cluster_id, *node;
		bool encrypted;
		const char *key;
	} cases[] = {
		{ "c-1", "n1", true, TD "/c-1/20261225T120000Z-n1-r42.tar.age" },
		{ "c-1", "n1-r2", false, TD "/c-1/20261225T120000Z-n1-r2-r42.tar" },
		{ "c-1", "-r1-", true, TD "/c-1/20261225T120000Z--r1--r42.tar.age" },
		{ "", "", true, TD "/node-id/20261225T120000Z-server-r42.tar.age" },
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		Pb__SnapshotHead head = PB__SNAPSHOT_HEAD__INIT;
		struct catalog_entry made, parsed;

		head.trust_domain = arena_strdup(arena, TD);
		head.cluster_id = arena_strdup(arena, cases[i].cluster_id);
		head.node = arena_strdup(arena, cases[i].node);
		head.node_id = arena_strdup(arena, "node-id");
		head.taken_at = noon;
		head.revision = 42;
		made = catalog_entry_for(&head, cases[i].encrypted, arena);
		CHECK_STR(made.key, cases[i].key);
		CHECK(catalog_parse_key(made.key, TD, arena, &parsed));
		CHECK_STR(parsed.cluster_id, made.cluster_id);
		CHECK_STR(parsed.node, made.node);
		CHECK_NUM(parsed.taken_at, noon);
		CHECK_NUM(parsed.revision, 42);
		CHECK_NUM(parsed.encrypted, cases[i].encrypted);
	}
}

TEST(look_alikes_are_no_backups)
{
	static const char *const keys[] = {
		"",
		TD,
		TD "/c/",
		TD "/c/20261225T120000Z",
		TD "/c/20261225T120000Z-",
		TD "/c/20261225T120000Z-r1.tar.age",
		TD "/c/20261225T120000Z--r1.tar.age",
		TD "/c/20261225T120000Z-n1-r.tar.age",
		TD "/c/20261225T120000Z-n1-r01.tar.age",
		TD "/c/20261225T120000Z-n1-r+1.tar.age",
		TD "/c/20261225T120000Z-n1-r18446744073709551616.tar.age",
		TD "/c/20261225T120000Z-n1-r1",
		TD "/c/20261225T120000Z-n1-r1.age",
		TD "/c/20261225T120000Z-n1-r1.tar.gz",
		TD "/c/20261225T120000Z-n1-r1.tar.age.part",
		TD "/c/20261225T120000Z-n1-r1.tar.age.unverified",
		TD "/c/20261225T120000Z-n1-r1.tar.age\n",
		TD "/c/20261225T120000Z-n1-r1 (copy).tar.age",
		TD "/c/20261225T120000Z-N1-r1.tar.age",
		TD "/c/20261225T120000Z-n/1-r1.tar.age",
		TD "/c/20261225T120000Z_n1-r1.tar.age",
		TD "/c/20260230T120000Z-n1-r1.tar.age",
		TD "/c/20261225T120060Z-n1-r1.tar.age",
		TD "/c/2026125T120000Z-n1-r1.tar.age",
		TD "/c/keep-20261225T120000Z-n1-r1.tar.age",
		TD "/c/old/20261225T120000Z-n1-r1.tar.age",
		TD "/../20261225T120000Z-n1-r1.tar.age",
		TD "//20261225T120000Z-n1-r1.tar.age",
		TD "/20261225T120000Z-n1-r1.tar.age",
		TD ".uk/c/20261225T120000Z-n1-r1.tar.age",
	};
	OWN_STRUCT(arena) arena = arena_new();
	struct catalog_entry entry;

	for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
		if (catalog_parse_key(keys[i], TD, arena, &entry))
			fail_msg("\"%s\" counts as a backup", keys[i]);
}

/* A row of a table. The rows of a case are in the order of time. */
struct file {
	const char *node;
	int hours; /* after noon */
	bool chosen;
	uint64_t revision;
	const char *cluster_id; /* NULL: "c" */
	uint64_t epoch;
	uint32_t branch;
};

static struct catalog catalog_of(const struct file *files, struct arena *arena)
{
	struct catalog catalog = { arena_alloc(arena, FILES_MAX * sizeof *catalog.entries) };

	for (const struct file *file = files; file->node != NULL; file++, catalog.n++)
		catalog.entries[catalog.n] = (struct catalog_entry){ arena_printf(arena, "file %zu", catalog.n),
								     file->cluster_id != NULL ? file->cluster_id : "c",
								     file->node,
								     noon + (int64_t)file->hours * HOUR,
								     file->revision,
								     .epoch = file->epoch,
								     .branch = file->branch };
	return catalog;
}

TEST(latest_is_the_newest_state)
{
	static const struct {
		const char *what;
		struct file files[FILES_MAX];
	} cases[] = {
		{ "the newest", { { "n1", -2, false, 5 }, { "n2", -1, false, 5 }, { "n3", 0, true, 5 } } },
		{ "a partitioned node has old state", { { "n2", -1, true, 9 }, { "n1", 0, false, 5 } } },
		{ "an older round does not count", { { "n2", -2, false, 9 }, { "n1", 0, true, 5 } } },
		{ "a restore has discarded revision 9", { { "n1", -1, false, 9 }, { "n1", 0, true, 5 } } },
		{ "a file from the future", { { "n1", -5, true, 5 }, { "n1", 1, false, 9 } } },
		{ "only files from the future", { { "n1", 5, false, 5 }, { "n1", 9, true, 6 } } },
		{ "a recovery", { { "n2", -1, false, 67 }, { "n1", 0, true, 30, .epoch = 2 } } },
		{ "a discarded member returns",
		  { { "n1", -9, true, 30, .epoch = 2 }, { "n2", 0, false, 67, .epoch = 1 } } },
		{ "it has the name of a new member",
		  { { "n2", -1, true, 31, .epoch = 2 },
		    { "n1", 0, false, 30, .epoch = 2 },
		    { "n2", 0, false, 67, .epoch = 1 } } },
		{ "an unknown epoch with no newer state",
		  { { "n1", -1, true, 30, .epoch = 2 }, { "n2", 0, false, 30 } } },
		{ "two recoveries",
		  { { "n1", -2, false, 50, .epoch = 2, .branch = 1 },
		    { "n3", -1, true, 30, .epoch = 3 },
		    { "n2", 0, false, 67, .epoch = 2, .branch = 2 } } },
		{ "the new epoch is in the future", { { "n2", -1, false, 67 }, { "n1", 5, true, 30, .epoch = 2 } } },
		{ "the new epoch's backups were moved away",
		  { { "n2", -2, false, 5, .epoch = 1 }, { "n2", 0, true, 6 } } },
	};
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct catalog catalog = catalog_of(cases[i].files, arena);
		const struct catalog_entry *latest;

		/* This clock is a minute behind, which does not make the newest file one from the future. */
		CHECK_CODE(catalog_latest(&catalog, noon - 60, &latest, &err), CODE_OK);
		if (!cases[i].files[latest - catalog.entries].chosen)
			fail_msg("%s: chose %s", cases[i].what, latest->key);
	}
}

TEST(a_restored_cluster_hides_its_predecessors_if_that_is_unambiguous)
{
	static const struct {
		size_t left;
		struct file files[FILES_MAX];
	} cases[] = {
		{ 1,
		  { { "n1", -2, .cluster_id = "a" },
		    { "n1", -1, .cluster_id = "b", .epoch = 2 },
		    { "n1", .epoch = 3 } } },
		{ 2, { { "n1", -2, .cluster_id = "a" }, { "n1", -1, .epoch = 2 }, { "n2", .epoch = 3 } } },
		/* An unrelated cluster, two restores of one backup, and a trial beside the running cluster */
		{ 2, { { "n1", -1, .cluster_id = "a" }, { "n1" } } },
		{ 2, { { "n1", -1, .cluster_id = "a", .epoch = 2 }, { "n1", .epoch = 2 } } },
		{ 2, { { "n1", -1, .cluster_id = "a", .epoch = 2 }, { "n1" } } },
		{ 3, { { "n1", -2, .epoch = 2 }, { "n1", -1, .cluster_id = "a" }, { "n1", .epoch = 3 } } },
		{ 0 },
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct catalog catalog = catalog_of(cases[i].files, arena);

		catalog_keep_successor(&catalog);
		CHECK_NUM(catalog.n, cases[i].left);
	}
}

TEST(latest_needs_exactly_one_cluster)
{
	static const struct file files[] = { { "n1", -3, .cluster_id = "old" },
					     { "n1", -2, .cluster_id = "old" },
					     { "n1", 0, .cluster_id = "new" },
					     { 0 } };
	OWN_STRUCT(arena) arena = arena_new();
	struct catalog catalog = catalog_of(files, arena);
	const struct catalog_entry *latest;
	struct err err = { 0 };

	CHECK_CODE(catalog_latest(&catalog, noon, &latest, &err), CODE_FAILED_PRECONDITION);
	CHECK_STR(err.text, "the backups belong to several clusters: new (newest backup 2026-12-25T12:00:00Z), old "
			    "(newest backup 2026-12-25T10:00:00Z); choose one with -cluster ID");
	catalog.n = 0;
	CHECK_CODE(catalog_latest(&catalog, noon, &latest, &err), CODE_NOT_FOUND);
}

TEST(latest_does_not_guess_between_two_histories)
{
	static const struct file cases[][FILES_MAX] = {
		{ { "n1", -9, false, 30, .epoch = 2, .branch = 1 }, { "n2", 0, false, 67, .epoch = 2, .branch = 2 } },
		{ { "n1", -1, false, 30, .epoch = 2 }, { "n2", 0, false, 67 } },
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct catalog catalog = catalog_of(cases[i], arena);
		const struct catalog_entry *latest;
		struct err err = { 0 };

		CHECK_CODE(catalog_latest(&catalog, noon, &latest, &err), CODE_FAILED_PRECONDITION);
		CHECK(strstr(err.text, "two histories") && strstr(err.text, "file 0") && strstr(err.text, "file 1"));
		CHECK(strstr(err.text, "newest backup whose node then belonged to the cluster that you kept") != NULL);
	}
}

TEST(a_marker_names_the_epoch_and_the_branch)
{
	static const char *const wrong[] = { "",
					     ".epoch-",
					     ".epoch-2",
					     ".epoch-2-",
					     ".epoch-02-0000abcd",
					     ".epoch--2-0000abcd",
					     ".epoch-2-abcd",
					     ".epoch-2-10000abcd",
					     ".epoch-2-0000abcd.part" };
	const char *key = TD "/c/20261225T120000Z-n1-r1.tar.age";
	OWN_STRUCT(arena) arena = arena_new();
	struct catalog_entry entry;

	CHECK(catalog_parse_marker(arena_printf(arena, "%s.epoch-12-0000abcd", key), TD, arena, &entry));
	CHECK_STR(entry.key, key);
	CHECK_NUM(entry.epoch, 12);
	CHECK_NUM(entry.branch, 0xabcd);
	for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++)
		if (catalog_parse_marker(arena_printf(arena, "%s%s", key, wrong[i]), TD, arena, &entry))
			fail_msg("\"%s\" counts as a marker", wrong[i]);
}

#define KEPT false
#define DELETED true

/* This node is n1, and its verified backup is the last one at noon. The other member is n2. */
TEST(retention_keeps_by_count)
{
	static const struct {
		const char *what;
		int64_t keep, keep_daily;
		struct file files[FILES_MAX];
		bool clock_jumped;
	} cases[] = {
		{ "the newest", 2, 0, { { "n1", -3, DELETED }, { "n1", -2, DELETED }, { "n1", -1 }, { "n1", 0 } } },
		{ "the last of each day",
		  1,
		  3,
		  { { "n1", -72, DELETED },
		    { "n1", -48, DELETED },
		    { "n1", -37, KEPT },
		    { "n1", -36, DELETED },
		    { "n1", -13, KEPT },
		    { "n1", -12, DELETED },
		    { "n1", 0 } } },
		{ "days without backups do not count",
		  1,
		  3,
		  { { "n1", -9072, DELETED }, { "n1", -9048 }, { "n1", -9024 }, { "n1", 0 } } },
		{ "a jump forward by a year",
		  3,
		  0,
		  { { "n1", -9002, DELETED }, { "n1", -9001 }, { "n1", -9000 }, { "n1", 0 } } },
		{ "files from the future",
		  2,
		  2,
		  { { "n1", -48, DELETED },
		    { "n1", -24 },
		    { "n1", -2, DELETED },
		    { "n1", -1 },
		    { "n1", 0 },
		    { "n1", 24 },
		    { "n1", 48 },
		    { "n1", 72 },
		    { "gone", 72 } } },
		{ "two files in one second", 1, 0, { { "n1", 0, DELETED }, { "n1", 0 } } },
		{ "another member", 1, 0, { { "n2", -9000 }, { "n1", -2, DELETED }, { "n2", -1 }, { "n1", 0 } } },
		{ "other members do not fill the count", 2, 0, { { "n1", -2 }, { "n2", -1 }, { "n1", 0 } } },
		{ "another cluster",
		  1,
		  0,
		  { { "gone", -9000, .cluster_id = "d" }, { "n1", -9000, .cluster_id = "d" }, { "n1", 0 } } },
		{ "former members", 1, 2, { { "n1-r2", -49, DELETED }, { "n1-r2", -48 }, { "n1", 0 } } },
		{ "former members get a day", 1, 0, { { "gone", -25, DELETED }, { "gone", -24 }, { "n1", 0 } } },
		{ "a discarded member with this name does not fill the count",
		  2,
		  0,
		  { { "n1", -3, DELETED },
		    { "n1", -2, KEPT, .epoch = 2 },
		    { "n1", -1, DELETED, .epoch = 1 },
		    { "n1", 0, .epoch = 2 } } },
		{ "nor does it fill a day",
		  1,
		  2,
		  { { "n1", -25, KEPT, .epoch = 2 }, { "n1", -24, DELETED }, { "n1", 0, .epoch = 2 } } },
		{ "older epochs fill what is left",
		  2,
		  0,
		  { { "n1", -2, DELETED }, { "n1", -1 }, { "n1", 0, .epoch = 2 } } },
		{ "this node was discarded",
		  1,
		  0,
		  { { "new", -99, KEPT, .epoch = 2 },
		    { "n1", -2, KEPT, .epoch = 2 },
		    { "n1", -1, DELETED },
		    { "n1", 0, .epoch = 1 } } },
		{ "another recovery",
		  1,
		  0,
		  { { "new", -99, KEPT, .epoch = 2, .branch = 1 }, { "n1", 0, .epoch = 2 } } },
		{ "keep all", INT64_MAX, 0, { { "gone", -9000 }, { "n1", -9000 }, { "n1", 0 } } },
		{ "an unsteady clock", 1, 0, { { "gone", -9000 }, { "n1", -9000 }, { "n1", 0 } }, true },
	};
	const char *members[] = { "n1", "n2" };
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct catalog catalog = catalog_of(cases[i].files, arena);
		struct retention retention = {
			TD, NULL, cases[i].keep, cases[i].keep_daily, { members, 2 }, !cases[i].clock_jumped
		};
		bool expired[FILES_MAX];

		for (size_t k = 0; k < catalog.n; k++)
			if (catalog.entries[k].taken_at == noon)
				retention.verified = &catalog.entries[k];
		retention_decide(&retention, &catalog, expired);
		for (size_t k = 0; k < catalog.n; k++)
			if (expired[k] != cases[i].files[k].chosen)
				fail_msg("%s: file %zu is %s", cases[i].what, k, expired[k] ? "deleted" : "kept");
	}
}

TEST(retention_never_deletes_the_verified_backup)
{
	static const struct file files[] = { { "n1", 0, .revision = 1 }, { "n1", 0, .revision = 2 }, { 0 } };
	OWN_STRUCT(arena) arena = arena_new();
	struct catalog catalog = catalog_of(files, arena);
	struct retention retention = { TD, &catalog.entries[0], .keep = 1, .clock_is_steady = true };
	bool expired[2];

	retention_decide(&retention, &catalog, expired);
	CHECK(!expired[0]);
}
