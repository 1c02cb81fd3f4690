/* SPDX-License-Identifier: Apache-2.0 */
#include "net/http_head.h"

#include <stdlib.h>
#include <string.h>

#define BLANKS " \t"
enum { LENGTH_DIGITS_MAX = 18 }; /* always fits int64_t */

struct http_field {
	const char *name, *value;
	struct http_field *next;
};

size_t http_head_length(struct span text)
{
	for (size_t i = 2; i < text.len; i++)
		if (text.data[i] == '\n' && text.data[i - (text.data[i - 1] == '\r' ? 2 : 1)] == '\n')
			return i + 1;
	return 0;
}

/* Splits the next line off *rest. Spaces replace the line break before a continuation line (RFC 9112, section 5.2). */
static char *next_line(char **rest)
{
	for (char *line = *rest;;) {
		char *end = strchrnul(*rest, '\n');

		*rest = end + (*end == '\n');
		end -= end > line && end[-1] == '\r';
		if (end == line || strspn(*rest, BLANKS) == 0) {
			*end = '\0';
			return line;
		}
		memset(end, ' ', (size_t)(*rest - end));
	}
}

static char *trim(char *text)
{
	for (size_t len = strlen(text); len > 0 && strchr(BLANKS, text[len - 1]) != NULL; len--)
		text[len - 1] = '\0';
	return text + strspn(text, BLANKS);
}

/* Two parsers must not disagree about where a message ends, so a repeated framing field must repeat its value. */
static enum code read_framing(const struct http_head *head, const char *name, const char **value, struct err *err)
{
	*value = http_head_field(head, name);
	for (const struct http_field *field = head->fields; field != NULL; field = field->next)
		if (strcasecmp(field->name, name) == 0 && strcmp(field->value, *value) != 0)
			return http_head_malformed(err, field->value);
	return CODE_OK;
}

enum code http_head_parse(struct span text, struct arena *arena, struct http_head *out, struct err *err)
{
	char *rest = arena_strndup(arena, text.len > 0 ? (const char *)text.data : "", text.len);
	const char *encoding, *length;

	if (strlen(rest) != text.len)
		return http_head_malformed(err, "\\x00");
	*out = (struct http_head){ .start_line = next_line(&rest) };
	for (struct http_field **last = &out->fields;; last = &(*last)->next) {
		char *line = next_line(&rest), *colon = strchr(line, ':');

		if (line[0] == '\0')
			break;
		if (colon == NULL || strchr(line, '\r') != NULL)
			return http_head_malformed(err, line);
		*colon = '\0';
		*last = arena_memdup(arena, &(struct http_field){ trim(line), trim(colon + 1) }, sizeof **last);
	}
	TRY(read_framing(out, "Transfer-Encoding", &encoding, err));
	TRY(read_framing(out, "Content-Length", &length, err));
	if (length != NULL &&
	    (length[0] == '\0' || length[strspn(length, "0123456789")] != '\0' || strlen(length) > LENGTH_DIGITS_MAX))
		return http_head_malformed(err, length);
	out->content_length = length == NULL ? -1 : strtoll(length, NULL, 10);
	return CODE_OK;
}

const char *http_head_field(const struct http_head *head, const char *name)
{
	for (const struct http_field *field = head->fields; field != NULL; field = field->next)
		if (strcasecmp(field->name, name) == 0)
			return field->value;
	return NULL;
}
