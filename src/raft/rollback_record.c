/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps a detected rollback across restarts (consensus.md R24), because the member that reported it may be down then.
 *
 * The file raft/rollback has one line: "EPOCH INDEX TERM ACTIVE_TERM". It stays after the node has caught up, because
 * the node must never vote in ACTIVE_TERM again. `cluster recover` accepts the loss and raises the epoch, so a record
 * of another epoch does not apply. Earlier releases ignore the file. */
#include "raft/rollback_record.h"

#include "base/file_later.h"
#include "base/pod_remedy.h"
#include "raft/replica_inside.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

static const char *record_path(const struct replica *r, struct arena *arena)
{
	return arena_printf(arena, "%s/rollback", r->raft_dir);
}

void rollback_record_write(void *replica, const struct watermark *own)
{
	const struct replica *r = replica;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF line = { 0 };

	buf_printf(&line, "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", r->record.epoch, own->index, own->term,
		   own->active_term);
	file_replace_later(record_path(r, arena), buf_span(&line), NULL, LOG_FATAL,
			   "Cannot record that the data directory was rolled back; exiting");
}

static bool take_number(const char **at, char separator, uint64_t *out)
{
	char *end;

	*out = strtoull(*at, &end, 10);
	if (end == *at || *end != separator || *out > INT64_MAX)
		return false;
	*at = end + 1;
	return true;
}

enum code rollback_record_read(const struct replica *r, struct watermark *own, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = record_path(r, arena);
	FILE *file = fopen(path, "re"); /* file_read would let other tasks run between two cores (second_voter.c) */
	struct watermark found = { .id = r->id };
	char line[96];
	const char *at;
	uint64_t epoch;

	*own = (struct watermark){ 0 };
	if (file == NULL)
		return errno == ENOENT ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "open", path);
	at = fgets(line, sizeof line, file);
	fclose(file);
	if (at == NULL || !take_number(&at, ' ', &epoch) || !take_number(&at, ' ', &found.index) ||
	    !take_number(&at, ' ', &found.term) || !take_number(&at, '\n', &found.active_term))
		return err_set(
			err, CODE_DATA_LOSS, "\"%s\", which records a rollback of this data directory, is damaged: %s",
			path,
			pod_remedy(REMEDY_DAMAGED,
				   "run `cluster remove` for this node, and rejoin it with an empty data directory"));
	if (epoch == r->record.epoch)
		*own = found;
	return CODE_OK;
}
