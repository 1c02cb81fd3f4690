/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_INPUT_ENTRY_JSON_H
#define CMD_INPUT_ENTRY_JSON_H

#include "cmd/input/entry_input.h"
#include "cmd/input/json_read.h"

/* The keys of an entry in SPIRE's JSON files. */

struct entry_data {
	struct json_list selectors; /* struct selector_data */
	const char *parent_id, *spiffe_id, *entry_id;
	int64_t revision_number, created_at;
	struct entry_input in;
	const struct json *shown_parent_id, *shown_spiffe_id;
	const struct json *attributes; /* struct attributes_data */
	int64_t wit_ttl;               /* ignored */
};

struct entries_data {
	struct json_list entries;      /* struct entry_data */
	const struct json *page_token; /* ignored; the output of `entry show` has it */
};

extern const struct json_shape entries_json_shape; /* struct entries_data: a -data file */
extern const struct json_shape entry_json_shape;   /* struct entry_data: one of its entries */
extern const struct json_shape entry_shown_shape;  /* struct entry_data: an entry of `entry show -output json` */

/* Copies all fields except the SPIFFE ID and the parent ID. */
enum code entry_json_copy(const struct entry_data *data, struct arena *arena, Pb__Entry *out, struct err *err);

/* Appends the entry as an item of a -data file, with `name` as its ID, and without the fields that have defaults. */
void entry_json_write(struct buf *out, const Pb__Entry *entry, const char *name, struct arena *arena);

#endif
