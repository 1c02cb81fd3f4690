/* SPDX-License-Identifier: Apache-2.0 */
/* The log that a release has written must give that release's state. No test runs the programs before the previous
 * release, so only this one compares the appliers' former behavior with its real result. */
#include "lib/test.h"

#include "base/arena.h"
#include "raft/log/wal.h"
#include "raft/pipeline.h"
#include "store/store.h"

#include <glob.h>
#include <stdlib.h>

#define TRUST_DOMAIN "prod.example.org"

struct replay {
	struct store *store;
	uint64_t last_index;
	size_t n_batches;
};

static enum code apply_entry(void *ctx, struct entry *entry, struct err *err)
{
	struct replay *replay = ctx;
	OWN_STRUCT(arena) arena = arena_new();
	struct store_step step;

	if (entry->index > replay->last_index)
		return CODE_OK;
	CHECK_NUM(entry->index, store_applied(replay->store) + 1);
	pipeline_step(entry, store_stamp_ms(replay->store), &step, arena);
	replay->n_batches += step.n_parcels;
	return store_apply_steps(replay->store, &step, 1, arena, err);
}

static void check_replay(const char *data_dir, struct arena *arena)
{
	struct wal_options options = { .dir = arena_printf(arena, "%s/raft/log", data_dir) };
	uint8_t stored_digest[32], replayed_digest[32];
	struct replay replay = { 0 };
	struct err err = { 0 };
	struct store *stored;
	struct wal *wal;
	char node_id[37];
	FILE *id_file = fopen(arena_printf(arena, "%s/node/id", data_dir), "r");

	CHECK(id_file != NULL && fscanf(id_file, "%36s", node_id) == 1);
	fclose(id_file);
	options.owner = node_id;
	CHECK_CODE(store_open(arena_printf(arena, "%s/state.db", data_dir), TRUST_DOMAIN, &stored, &err), CODE_OK);
	replay.last_index = store_applied(stored);
	store_digest(stored, stored_digest);
	store_close(stored);

	CHECK_CODE(store_open(arena_printf(arena, "%s/replayed.db", data_dir), TRUST_DOMAIN, &replay.store, &err),
		   CODE_OK);
	CHECK_CODE(wal_open(&options, &(struct wal_visitor){ apply_entry, &replay }, &wal, &err), CODE_OK);
	wal_close(wal);
	CHECK(replay.n_batches > 10);
	CHECK_NUM(store_applied(replay.store), replay.last_index);
	store_digest(replay.store, replayed_digest);
	store_close(replay.store);
	CHECK_BYTES(replayed_digest, stored_digest, sizeof stored_digest);
}

/* Only the single servers have their whole logs. The log of a cluster begins again when it gets its second voter. */
TEST(each_stored_log_reaches_the_stored_digest)
{
	OWN_STRUCT(arena) arena = arena_new();
	glob_t archives;

	CHECK_NUM(glob("tests/released/[0-9a-f][0-9a-f][0-9a-f][0-9a-f]*.tar.gz", 0, NULL, &archives), 0);
	CHECK(archives.gl_pathc >= 6);
	for (size_t i = 0; i < archives.gl_pathc; i++) {
		const char *archive = archives.gl_pathv[i];
		const char *dir = arena_printf(arena, "%s%s", test_dir(), strrchr(archive, '/'));
		const char *unpack =
			arena_printf(arena, "mkdir '%s' && tar xzf %s --no-same-owner -C '%s'", dir, archive, dir);

		CHECK_NUM(system(unpack), 0);
		check_replay(arena_printf(arena, "%s/single/data", dir), arena);
	}
	globfree(&archives);
}
