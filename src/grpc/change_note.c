/* SPDX-License-Identifier: Apache-2.0 */
#include "grpc/change_note.h"

#include "base/utf8.h"

#include <string.h>

enum code change_note_check(const char *text, struct err *err)
{
	size_t len = strlen(text), size;

	if (len > CHANGE_NOTE_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "the note has %zu bytes; the limit is %d", len,
			       CHANGE_NOTE_MAX);
	for (size_t at = 0; at < len; at += size) {
		uint32_t rune;

		size = utf8_next(text + at, len - at, &rune);
		if (size == 0)
			return err_set(err, CODE_INVALID_ARGUMENT, "the note is not valid UTF-8");
		if (!utf8_prints(rune))
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "the note must be one line without control characters, but contains U+%04X",
				       (unsigned)rune);
	}
	return CODE_OK;
}
