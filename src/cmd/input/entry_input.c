/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/input/entry_input.h"

#include "cli/cli.h"

#define COPY_STRING(field) entry->field = in->field
#define COPY_STRINGS(field) entry->field = in->field.items, entry->n_##field = in->field.n
#define COPY_BOOL COPY_STRING
#define COPY_INT32(field) rc = rc != CODE_OK ? rc : cli_int32(in->field, &entry->field, err)
#define COPY_INT64 COPY_STRING
#define COPY(field, type, ...) COPY_##type(field);

enum code entry_input_copy(const struct entry_input *in, Pb__Entry *entry, struct err *err)
{
	enum code rc = CODE_OK;

	ENTRY_INPUT_FIELDS(COPY)
	return rc;
}
