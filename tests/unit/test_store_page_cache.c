/* SPDX-License-Identifier: Apache-2.0 */
/* The wrapper of SQLite's page cache skips only those truncations that would drop nothing. */
#include "lib/test.h"
#include "store/page_cache.h"

#include <sqlite3.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>

enum { NUMBERS = 40 };

static sqlite3_pcache_methods2 builtin, wrapper;
static int truncations; /* that have reached SQLite's cache */

static void counted_truncate(sqlite3_pcache *cache, unsigned limit)
{
	truncations++;
	builtin.xTruncate(cache, limit);
}

static void register_with_counter(void)
{
	sqlite3_pcache_methods2 counted = { 0 };

	CHECK_NUM(sqlite3_shutdown(), SQLITE_OK);
	CHECK_NUM(sqlite3_config(SQLITE_CONFIG_PCACHE2, &counted), SQLITE_OK); /* selects the default */
	CHECK_NUM(sqlite3_config(SQLITE_CONFIG_GETPCACHE2, &builtin), SQLITE_OK);
	counted = builtin;
	counted.xTruncate = counted_truncate;
	CHECK_NUM(sqlite3_config(SQLITE_CONFIG_PCACHE2, &counted), SQLITE_OK);
	CHECK_NUM(page_cache_register(), SQLITE_OK);
	CHECK_NUM(sqlite3_config(SQLITE_CONFIG_GETPCACHE2, &wrapper), SQLITE_OK);
	CHECK_NUM(sqlite3_initialize(), SQLITE_OK);
}

TEST(commits_that_split_pages_do_not_search_the_cache)
{
	char text[512];
	sqlite3 *db;

	register_with_counter();
	snprintf(text, sizeof text, "%s/db", test_dir());
	CHECK_NUM(sqlite3_open(text, &db), SQLITE_OK);
	CHECK_NUM(sqlite3_exec(db,
			       "PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF;"
			       "CREATE TABLE t(n INTEGER PRIMARY KEY, padding); INSERT INTO t VALUES(0, 0)",
			       NULL, NULL, NULL),
		  SQLITE_OK);
	truncations = 0;
	for (int i = 1; i < 1009; i++) {
		snprintf(text, sizeof text, "INSERT INTO t VALUES(%d, zeroblob(900))", i * 337 % 1009);
		CHECK_NUM(sqlite3_exec(db, text, NULL, NULL, NULL), SQLITE_OK);
	}
	CHECK_NUM(truncations, 0);
	sqlite3_close(db);
}

TEST(random_calls_leave_the_same_pages_as_in_a_model)
{
	sqlite3_pcache_page *pages[NUMBERS + 1] = { 0 };
	unsigned short seed[3] = { 1, 2, 3 };
	sqlite3_pcache *cache;

	register_with_counter();
	cache = wrapper.xCreate(512, 16, true);
	wrapper.xCachesize(cache, 10 * NUMBERS);
	for (int step = 0; step < 100000; step++) {
		unsigned a = 1 + (unsigned)nrand48(seed) % NUMBERS, b = 1 + (unsigned)nrand48(seed) % NUMBERS;
		long action = nrand48(seed) % 8;

		if (action == 0) {
			pages[a] = wrapper.xFetch(cache, a, 2);
		} else if (action == 1) {
			wrapper.xTruncate(cache, a);
			for (unsigned i = a; i <= NUMBERS; i++)
				pages[i] = NULL;
		} else if (action == 2 && pages[a] != NULL) {
			wrapper.xUnpin(cache, pages[a], true);
			pages[a] = NULL;
		} else if (pages[a] != NULL && pages[b] == NULL) {
			wrapper.xRekey(cache, pages[a], a, b);
			pages[b] = pages[a];
			pages[a] = NULL;
		}
		for (unsigned i = 1; i <= NUMBERS; i++)
			CHECK(wrapper.xFetch(cache, i, 0) == pages[i]);
	}
	wrapper.xDestroy(cache);
}
