/* SPDX-License-Identifier: Apache-2.0 */
/* The input is a file for `apply`, in JSON or YAML. Each message begins with the file's name and is safe to print. An
 * accepted entry is one that the store accepts, and its export is read as the same entry. */
#include "base/json_writer.h"
#include "cli/print.h"
#include "cmd/input/desired.h"
#include "cmd/input/entry_json.h"
#include "store/object.h"
#include "store/store.h"

#include "input.h"

static enum code read_text(struct span text, struct arena *arena, struct desired *out)
{
	const char *path = arena_printf(arena, "%s/in/file", test_dir());
	struct err err = { 0 };
	enum code rc;

	input_write("in", "file", text);
	rc = desired_read(&(struct desired_input){ { &path, 1 }, "s" }, arena, out, &err);
	assert((rc == CODE_OK) == (out->mistakes.total == 0));
	for (size_t i = 0; i < out->mistakes.n + out->warnings.n; i++) {
		const char *line =
			i < out->mistakes.n ? out->mistakes.lines[i] : out->warnings.lines[i - out->mistakes.n];

		assert(strncmp(line, path, strlen(path)) == 0 && printable(line) == line);
	}
	return rc;
}

static ProtobufCBinaryData digest_of(const Pb__Entry *entry, struct arena *arena)
{
	return object_digest(object_value(PB__OBJECT_KIND__ENTRY, entry, arena), arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct desired first, second;
	OWN_BUF exported = { 0 };

	if (read_text((struct span){ data, size }, arena, &first) != CODE_OK)
		return 0;
	json_write(&exported, J_BEGIN_OBJECT(NULL), J_BEGIN_ARRAY("entries"));
	for (size_t i = 0; i < first.n_entries; i++) {
		assert(entry_check_create(first.entries[i].entry) == NULL);
		entry_json_write(&exported, first.entries[i].entry, first.entries[i].entry->id, arena);
	}
	json_write(&exported, J_END_ARRAY, J_END_OBJECT);
	assert(read_text(buf_span(&exported), arena, &second) == CODE_OK && second.n_entries == first.n_entries);
	for (size_t i = 0; i < first.n_entries; i++)
		assert(object_digests_equal(digest_of(first.entries[i].entry, arena),
					    digest_of(second.entries[i].entry, arena)));
	return 0;
}
