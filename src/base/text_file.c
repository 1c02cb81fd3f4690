/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text_file.h"

#include "base/crc.h"
#include "base/file_access.h"
#include "base/io_source.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/text_hint.h"
#include "base/text_stream.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

enum { CHUNK = 16 << 10 };

static enum code read_stream(struct io_reader source, const char *name, size_t max, struct buf *text, struct err *err)
{
	OWN_STRUCT(text_stream) stream = text_stream_new(source, name, TEXT_LINES);
	size_t got;

	buf_reserve(text, CHUNK);
	do {
		if (text->len == text->cap) {
			text->cap = text->cap < max / 2 ? 2 * text->cap : max + 1;
			text->data = xrealloc(text->data, text->cap);
		}
		TRY(text_stream_read(stream, text->data + text->len, text->cap - text->len, &got, err));
		text->len += got;
		if (text->len > max)
			return err_set(err, CODE_INVALID_ARGUMENT, "%s is larger than %zu bytes", name, max);
		if (max > LIMIT_INPUT && text->len > TEXT_FILE_MAX && memchr(text->data, '\0', CHUNK) != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "%s is binary data, not text", name);
	} while (got > 0);
	return CODE_OK;
}

/* Moves `text` to the arena if `rc` is OK, and wipes it, because it may be a secret. */
static enum code finish(enum code rc, struct buf *text, struct arena *arena, struct span *out)
{
	if (rc == CODE_OK)
		*out = (struct span){ arena_memdup(arena, buf_text(text), text->len + 1), text->len };
	if (text->len > 0)
		explicit_bzero(text->data, text->len);
	buf_done(text);
	return rc;
}

enum code text_read_all(struct io_reader source, const char *name, size_t max, struct arena *arena, struct span *out,
			struct err *err)
{
	struct buf text = { 0 };

	return finish(read_stream(source, name, max, &text, err), &text, arena, out);
}

enum code text_decode(struct span bytes, const char *name, size_t max, struct arena *arena, struct span *out,
		      struct err *err)
{
	return text_read_all(io_from_span(&bytes), name, max, arena, out, err);
}

struct read_call {
	const char *path;
	size_t max;
	enum file_role role;
	struct buf text;
};

static enum code read_text_work(void *ctx, struct err *err)
{
	struct read_call *call = ctx;
	struct io_file file = { open(call->path, O_RDONLY | O_CLOEXEC), call->path };
	struct stat st;
	enum code rc;

	if (file.fd < 0)
		return file_access_input_error(err, CODE_UNAVAILABLE, errno, call->path);
	if (fstat(file.fd, &st) == 0)
		file_access_warn_of(call->path, &st, call->role);
	rc = read_stream(io_from_file(&file), call->path, call->max, &call->text, err);
	close(file.fd);
	return rc;
}

static enum code unavailable_unless_ok(enum code rc, struct err *err)
{
	if (rc == CODE_OK)
		return CODE_OK;
	if (err != NULL)
		err->code = CODE_UNAVAILABLE;
	return CODE_UNAVAILABLE;
}

static enum code read_file(struct read_call call, struct arena *arena, struct span *out, struct err *err)
{
	return finish(unavailable_unless_ok(offload_call(read_text_work, &call, err), err), &call.text, arena, out);
}

enum code text_file_read(const char *path, size_t max, struct arena *arena, struct span *out, struct err *err)
{
	return read_file((struct read_call){ path, max, FILE_TRUSTED }, arena, out, err);
}

enum code text_file_read_secret(const char *path, size_t max, struct arena *arena, struct span *out, struct err *err)
{
	return read_file((struct read_call){ path, max, FILE_SECRET }, arena, out, err);
}

/* ---- tokens ---- */

static struct span after(struct span text, size_t n)
{
	return (struct span){ text.data + n, text.len - n };
}

static struct span trim(struct span text)
{
	size_t end = 0;

	while (text_blank_len(text) > 0)
		text = after(text, text_blank_len(text));
	for (size_t at = 0; at < text.len;) {
		size_t blank = text_blank_len(after(text, at));

		at += blank > 0 ? blank : 1;
		end = blank > 0 ? end : at;
	}
	return (struct span){ text.data, end };
}

/* Removes the label from a line of the form "Token : VALUE". */
static bool remove_label(struct span *line)
{
	static const char label[] = "Token";
	struct span rest;

	if (line->len < sizeof label || memcmp(line->data, label, sizeof label - 1) != 0)
		return false;
	rest = trim(after(*line, sizeof label - 1));
	if (rest.len == 0 || rest.data[0] != ':')
		return false;
	*line = trim(after(rest, 1));
	return true;
}

static struct span without_comment(struct span line)
{
	for (size_t at = 1; at < line.len; at++)
		if (line.data[at] == '#' && (line.data[at - 1] == ' ' || line.data[at - 1] == '\t'))
			return trim((struct span){ line.data, at });
	return line;
}

/* Some token files are read for each request, so the warning is not repeated for the same file. */
static void warn_of_further_lines(const char *name, size_t line)
{
	static _Atomic uint32_t last_warned;
	uint32_t id = crc32c(0, name, strlen(name));

	if (atomic_exchange(&last_warned, id) != id)
		log_warn("A token file has more than one line; using only the first", KV("path", name),
			 KV_NUM("line", line));
}

static enum code check_token(struct span token, const char *name, size_t line, struct err *err)
{
	OWN_BUF cause = { 0 };

	if (token.len == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s is empty", name);
	for (size_t at = 0; at < token.len; at++)
		if ((token.data[at] & 0xc0) != 0x80 && text_explain_char(after(token, at), &cause))
			return err_set(err, CODE_INVALID_ARGUMENT, "%s, line %zu: %s", name, line, buf_text(&cause));
	return CODE_OK;
}

enum code text_token(struct span text, const char *name, struct arena *arena, const char **out, struct err *err)
{
	const char *format = text_foreign_format(text);
	struct span token = { 0 };
	size_t token_line = 0, further_line = 0;
	bool is_output = false; /* of a command, so only lines with the label count */

	if (format != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s is %s", name, format);
	if (trim(text).len > 0 && trim(text).data[0] == '{')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s is JSON; save only the token, or the command's output without -output json", name);
	for (size_t number = 1; text.len > 0; number++) {
		const uint8_t *newline = memchr(text.data, '\n', text.len);
		size_t len = newline != NULL ? (size_t)(newline - text.data) + 1 : text.len;
		struct span line = trim((struct span){ text.data, len });
		bool labeled = remove_label(&line);

		text = after(text, len);
		if (!labeled && (is_output || line.len == 0 || line.data[0] == '#'))
			continue;
		if ((labeled && !is_output) || token_line == 0) {
			token = without_comment(line);
			token_line = number;
			further_line = 0;
			is_output = labeled;
		} else if (further_line == 0) {
			further_line = number;
		}
	}
	if (token.len >= 2 && (token.data[0] == '"' || token.data[0] == '\'') &&
	    token.data[token.len - 1] == token.data[0])
		token = (struct span){ token.data + 1, token.len - 2 };
	TRY(check_token(token, name, token_line, err));
	if (further_line != 0)
		warn_of_further_lines(name, further_line);
	*out = arena_strndup(arena, (const char *)token.data, token.len);
	return CODE_OK;
}

enum code text_file_read_token(const char *path, struct arena *arena, const char **out, struct err *err)
{
	struct span text;

	TRY(text_file_read_secret(path, TEXT_FILE_MAX, arena, &text, err));
	return unavailable_unless_ok(text_token(text, path, arena, out, err), err);
}
