/* SPDX-License-Identifier: Apache-2.0 */
/* Dumps of SPIRE's database: records, or a refusal that names the file. */
#include "base/io_source.h"
#include "store/codec.h"
#include "store/spire/spire.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum code pack(void *ctx, enum snapshot_kind kind, void *message, struct arena *arena, struct err *err)
{
	(void)ctx, (void)kind, (void)err;
	message_pack_arena(message, arena);
	return CODE_OK;
}

static enum code read_all(struct span text, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(spire) spire = NULL;
	Pb__SnapshotJournal *journals;
	struct spire_left_out left;
	size_t n;

	TRY(spire_open_dump(&(struct spire_dump){ io_from_span(&text), "the.sql", NULL, "spire" }, &spire, err));
	TRY(spire_read(spire, "example.org", &(struct record_sink){ pack, NULL }, &left, err));
	return spire_read_journals(spire, arena, &journals, &n, err);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct err err = { 0 };

	if (read_all((struct span){ data, size }, &err) != CODE_OK && strstr(err.text, "the.sql") == NULL)
		abort();
	return 0;
}
