/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_JSON_FILE_H
#define BASE_JSON_FILE_H

#include "base/gojson.h"

/* Errors in the JSON that users provide. Go's text stays first, and the place and the cause follow in parentheses:
 *
 *   invalid character ']' looking for beginning of value (a.json, line 7, column 1: remove the comma in line 6) */

/* json_parse for clean text (base/text_file.h). With a NULL `name`, the error has only Go's text. */
enum code json_file_parse(struct span text, const char *name, struct arena *arena, const struct json **out,
			  struct err *err);

/* Adds the place of `offset` to an error. `text` reads the document from its start. The first function is for a syntax
 * error, and also names its cause. The second is for an error about the value at `offset`. Both return err->code. */
enum code json_file_syntax_error(struct io_reader text, const char *name, size_t offset, struct err *err);
enum code json_file_value_error(struct io_reader text, const char *name, size_t offset, struct err *err);

/* For a caller that words the message itself: returns the line of a syntax error, and appends its cause, if known. */
size_t json_file_explain(struct span text, size_t offset, const struct err *err, struct buf *cause);

#endif
