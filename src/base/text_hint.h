/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_TEXT_HINT_H
#define BASE_TEXT_HINT_H

#include "base/buf.h"

#include <stdbool.h>

/* Causes for a parser's errors that the user cannot see in an editor. */

/* If `text` begins with a character that is invisible, typographic or not UTF-8, appends its name and the fix to `out`:
 * "U+00A0 is a non-breaking space; replace it with an ordinary space". */
bool text_explain_char(struct span text, struct buf *out);

/* The same for the first such character in `text`. */
bool text_explain_first(const char *text, struct buf *out);

/* The length of the invisible character or the space that `text` begins with, or 0. */
size_t text_blank_len(struct span text);

/* What a file that begins with `head` is, for the sentence "the file is ...", or NULL if the format is not known. The
 * first function knows archives and compression formats other than gzip. The second also knows documents that a
 * download or an editor leaves in place of the expected file, such as an HTML page. */
const char *text_archive_format(struct span head);
const char *text_foreign_format(struct span head);

#endif
