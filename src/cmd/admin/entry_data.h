/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_ENTRY_DATA_H
#define CMD_ADMIN_ENTRY_DATA_H

#include "base/arena.h"
#include "base/err.h"
#include "base/own.h"
#include "cli/cli.h"

#include "types.pb-c.h"

/* The JSON files of the entry commands, of any length: in memory is what one call takes. */
struct entry_file;

enum entry_file_kind {
	ENTRY_FILE_DATA, /* -data of create and update: {"entries": [...]} with the fields of SPIRE's RegistrationEntry
			  */
	ENTRY_FILE_IDS,  /* -file of delete: {"ids": [...]} */
};

struct entry_part {
	Pb__Entry **entries; /* of ENTRY_FILE_DATA */
	const char **ids;    /* of ENTRY_FILE_IDS */
	size_t n, before;    /* how many; how many of the file come before them */
	struct arena *arena; /* theirs: it goes when the part is done */
};
typedef enum code entry_part_fn(void *ctx, const struct entry_part *part, struct err *err);

/* Reads the whole file (cli/input.h), so that nothing is done by one that has a mistake, and says on standard error
 * what in it has no effect. `cli` provides the trust domain for short forms; with NULL, they are errors. */
enum code entry_file_open(struct cli *cli, const char *path, enum entry_file_kind kind, struct entry_file **out,
			  struct err *err);
void entry_file_close(struct entry_file *file);
size_t entry_file_size(const struct entry_file *file); /* entries, or ids */

/* Calls `run` for one part after the other, for an empty one if the file holds nothing; ends with its first error. */
enum code entry_file_parts(struct entry_file *file, entry_part_fn *run, void *ctx, struct err *err);

OWNABLE_STRUCT(entry_file, entry_file_close)

#endif
