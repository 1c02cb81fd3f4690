/* SPDX-License-Identifier: Apache-2.0 */
/* Checkpoints: what the WAL holds goes into the file itself. */
#include "store/db.h"
#include "store/store.h"

#include "base/clock.h"
#include "base/fault.h"
#include "store/checkpoint_writes.h"

#include <stdlib.h>

/* The extra syncs must not multiply the time of a large checkpoint, or of one on a slow disk. */
enum { STEPS_MS = 100 };

struct checkpointer {
	struct db *db;
	struct db *guard; /* reads during a concurrent checkpoint */
};

enum code checkpointer_open(const char *path, struct checkpointer **out, struct err *err)
{
	OWN_STRUCT(db) db = NULL;
	struct db *guard;

	TRY(db_open(path, DB_CHECKPOINTER, &db, err));
	TRY(db_open(path, DB_READER, &guard, err));
	*out = xcalloc(1, sizeof **out);
	(*out)->db = TAKE(db);
	(*out)->guard = guard;
	return CODE_OK;
}

static enum code copy_frames(struct checkpointer *checkpointer, bool exclusive, uint32_t *left, struct err *err)
{
	int frames = 0, moved = 0, rc;

	if (fault_at("store.checkpoint"))
		return err_set(err, CODE_INTERNAL, "cannot checkpoint '%s': fault injected", checkpointer->db->path);
	checkpoint_writes_step_until(checkpointer->db->handle, exclusive ? INT64_MIN : clock_mono_ms() + STEPS_MS);
	rc = sqlite3_wal_checkpoint_v2(checkpointer->db->handle, NULL,
				       exclusive ? SQLITE_CHECKPOINT_FULL : SQLITE_CHECKPOINT_PASSIVE, &frames, &moved);
	if (rc != SQLITE_OK && (rc & 0xff) != SQLITE_BUSY)
		return err_sqlite(checkpointer->db, "checkpoint", err);
	/* Busy: a reader looks at an older state, and what could be moved has been. Or another program is checkpointing: then
	 * this one did not run, the numbers are -1, and nobody knows what is left. */
	*left = frames < 0 ? 1 : frames > moved ? (uint32_t)(frames - moved) : 0;
	return CODE_OK;
}

/* SQLite before 3.51.3 has the "WAL-reset bug". If a commit resets the WAL just after a checkpoint has read its header,
 * the checkpoint marks frames of the new WAL as copied, and they are lost.
 *
 * An open read transaction rules that out in every version. If the WAL has frames to copy, the reader uses the WAL, and
 * SQLite cannot reset it. Otherwise the reader uses only the database file, and SQLite copies and marks nothing. */
enum code checkpointer_run(struct checkpointer *checkpointer, bool exclusive, uint32_t *left, struct err *err)
{
	enum code rc;

	if (exclusive) /* nothing commits meanwhile */
		return copy_frames(checkpointer, true, left, err);
	TRY(db_exec(checkpointer->guard, "BEGIN; PRAGMA schema_version", err));
	rc = copy_frames(checkpointer, false, left, err);
	TRY(db_exec(checkpointer->guard, "COMMIT", err));
	return rc;
}

/* `pointer` is the file control that returns the file. */
static enum code sync_file(struct checkpointer *checkpointer, int pointer, struct err *err)
{
	sqlite3_file *file = NULL; /* SQLite's own: closing another descriptor of the file would drop its locks */
	int rc = sqlite3_file_control(checkpointer->db->handle, NULL, pointer, (void *)&file);

	if (rc == SQLITE_OK && file->pMethods != NULL) /* a database in another journal mode has no open WAL */
		rc = file->pMethods->xSync(file, SQLITE_SYNC_NORMAL);
	if (rc != SQLITE_OK)
		return err_set(err, CODE_INTERNAL, "cannot checkpoint '%s': %s (%d)", checkpointer->db->path, sqlite3_errstr(rc), rc);
	return CODE_OK;
}

enum code checkpointer_sync(struct checkpointer *checkpointer, struct err *err)
{
	return sync_file(checkpointer, SQLITE_FCNTL_FILE_POINTER, err);
}

enum code checkpointer_sync_wal(struct checkpointer *checkpointer, struct err *err)
{
	return sync_file(checkpointer, SQLITE_FCNTL_JOURNAL_POINTER, err);
}

void checkpointer_close(struct checkpointer *checkpointer)
{
	if (checkpointer == NULL)
		return;
	db_close(checkpointer->guard);
	db_close(checkpointer->db);
	free(checkpointer);
}
