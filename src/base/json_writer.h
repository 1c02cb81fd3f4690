/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_JSON_WRITER_H
#define BASE_JSON_WRITER_H

#include "base/arena.h"
#include "base/buf.h"

#include <stddef.h>
#include <stdint.h>

/* The JSON writer. All JSON output goes through it (`tests/lint json`); base/gojson.h is the reader.
 *
 *     json_write_object(&out, J_STR("name", name), J_OBJECT("spec", J_NUM("ttl", 60), J_OPT("hint", hint)));
 *
 * The output is what Go's json.Marshal writes: compact, with <, >, &, U+2028 and U+2029 escaped, and with U+FFFD in
 * place of invalid UTF-8. Writing cannot fail, and allocates only to grow the buffer.
 *
 * The buffer is the writer's only state. A comma precedes each value, unless the buffer is empty or ends with one of
 * `{[:,` or a newline. So a loop can append between J_BEGIN_* and J_END_*, or fill a second buffer for J_FROM. */

/* Tokens. `key` is NULL for an array element and for the outermost value. */
#define J_STR(key, string) J_STRN(key, string, SIZE_MAX) /* NULL is written as null */
#define J_STRN(key, string, len) J_TOKEN(J_KIND_STRING, key, .text = (string), .n = (len))
#define J_OPT(key, string) J_TOKEN(J_KIND_OPTIONAL, key, .text = (string), .n = SIZE_MAX) /* omitted if NULL or empty */
#define J_STRINGS(key, items, count) J_TOKEN(J_KIND_STRINGS, key, .texts = (const char *const *)(items), .n = (count))
#define J_NUM(key, integer) J_TOKEN(J_KIND_OF_INTEGER(integer), key, .n = (uint64_t)(integer))
#define J_REAL(key, format, value) J_TOKEN(J_KIND_REAL, key, .text = (format), .real = (value)) /* null unless finite */
#define J_BOOL(key, truth) J_RAW(key, (truth) ? "true" : "false")
#define J_NULL(key) J_RAW(key, "null")
#define J_BASE64(key, data, len) J_TOKEN(J_KIND_BASE64, key, .bytes = (data), .n = (len))
#define J_BASE64URL(key, data, len) J_TOKEN(J_KIND_BASE64URL, key, .bytes = (data), .n = (len)) /* without padding */

#define J_OBJECT(key, ...) J_BEGIN_OBJECT(key), __VA_ARGS__ __VA_OPT__(, ) J_END_OBJECT
#define J_ARRAY(key, ...) J_BEGIN_ARRAY(key), __VA_ARGS__ __VA_OPT__(, ) J_END_ARRAY
#define J_BEGIN_OBJECT(key) J_RAW(key, "{")
#define J_BEGIN_ARRAY(key) J_RAW(key, "[")
#define J_END_OBJECT J_TOKEN(J_KIND_END, NULL, .n = '}')
#define J_END_ARRAY J_TOKEN(J_KIND_END, NULL, .n = ']')

/* Text that is already JSON, and is not escaped: one value, or the members or elements that a buffer has collected. */
#define J_RAW(key, json) J_TOKEN(J_KIND_RAW, key, .text = (json))
#define J_FROM(buf) J_RAW(NULL, buf_text(buf))

/* Writes the tokens only if `condition` holds. Their arguments are evaluated in either case. */
#define J_IF(condition, ...) J_TOKEN(J_KIND_SKIP, NULL, .n = (condition) ? 0 : J_COUNT(__VA_ARGS__)), __VA_ARGS__

/* json_write appends the tokens to `out`, and json_write_object appends an object with those members.
 * json_text and json_object_text return the same as a string in the arena. */
#define json_write(out, ...) json_write_tokens(out, J_TOKENS(__VA_ARGS__))
#define json_write_object(out, ...) json_write(out, J_OBJECT(NULL, __VA_ARGS__))
#define json_text(arena, ...) json_tokens_text(arena, J_TOKENS(__VA_ARGS__))
#define json_object_text(arena, ...) json_text(arena, J_OBJECT(NULL, __VA_ARGS__))

/* Appends this writer's output with one member or element on each line, as Go's json.Indent does. */
void json_indent(struct buf *out, struct span compact, const char *indent);

/* Rewrites `out` from offset `from`, and also escapes the characters that JSON allows but a terminal would act on. */
void json_escape_for_terminal(struct buf *out, size_t from);

/* --- used by the macros above --- */

enum json_token_kind {
	J_KIND_STRING,
	J_KIND_OPTIONAL,
	J_KIND_STRINGS,
	J_KIND_SIGNED,
	J_KIND_UNSIGNED,
	J_KIND_REAL,
	J_KIND_BASE64,
	J_KIND_BASE64URL,
	J_KIND_RAW,
	J_KIND_END,
	J_KIND_SKIP,
};

struct json_token {
	enum json_token_kind kind;
	const char *key;
	union {
		const char *text;
		const char *const *texts;
		const uint8_t *bytes;
	};
	union {
		uint64_t n;
		double real;
	};
};

#define J_TOKEN(kind, key, ...) { kind, key, __VA_ARGS__ }
#define J_COUNT(...) (sizeof((struct json_token[]){ __VA_ARGS__ }) / sizeof(struct json_token))
#define J_TOKENS(...) (const struct json_token[]){ __VA_ARGS__ }, J_COUNT(__VA_ARGS__)
/* `| 0` does not compile for a pointer or a floating-point number. */
#define J_KIND_OF_INTEGER(n) _Generic((n) | 0, uint64_t: J_KIND_UNSIGNED, default: J_KIND_SIGNED)

void json_write_tokens(struct buf *out, const struct json_token *tokens, size_t n);
const char *json_tokens_text(struct arena *arena, const struct json_token *tokens, size_t n);

#endif
