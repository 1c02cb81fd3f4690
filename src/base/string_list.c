/* SPDX-License-Identifier: Apache-2.0 */
#include "base/string_list.h"

#include "base/buf.h"

#include <stdlib.h>
#include <string.h>

char *strings_join(struct arena *arena, const char *const *items, size_t n, const char *separator)
{
	size_t size = 1 + (n > 0 ? n - 1 : 0) * strlen(separator);
	char *text, *at;

	for (size_t i = 0; i < n; i++)
		size += strlen(items[i]);
	at = text = arena_alloc(arena, size);
	*at = '\0';
	for (size_t i = 0; i < n; i++)
		at = stpcpy(i > 0 ? stpcpy(at, separator) : at, items[i]);
	return text;
}

static int compare_strings(const void *left, const void *right)
{
	return strcmp(*(const char *const *)left, *(const char *const *)right);
}

void strings_sort(const char **items, size_t n)
{
	if (n > 1)
		qsort(items, n, sizeof *items, compare_strings);
}

size_t strings_sort_unique(const char **items, size_t n)
{
	size_t kept = 0;

	strings_sort(items, n);
	for (size_t i = 0; i < n; i++)
		if (kept == 0 || strcmp(items[kept - 1], items[i]) != 0)
			items[kept++] = items[i];
	return kept;
}

bool strings_sorted_have(const char *const *sorted, size_t n, const char *text)
{
	return n > 0 && bsearch(&text, sorted, n, sizeof *sorted, compare_strings) != NULL;
}

char *string_replace(struct arena *arena, const char *text, const char *old, const char *new)
{
	OWN_BUF made = { 0 };

	for (const char *hit; old[0] != '\0' && (hit = strstr(text, old)) != NULL; text = hit + strlen(old))
		buf_printf(&made, "%.*s%s", (int)(hit - text), text, new);
	return arena_printf(arena, "%s%s", buf_text(&made), text);
}

const char *shell_word(struct arena *arena, const char *text)
{
	static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=%@.,:/";
	OWN_BUF word = { 0 };

	if (text[0] != '\0' && text[strspn(text, plain)] == '\0')
		return text;
	for (const char *at = text; *at != '\0'; at++) {
		if (*at == '\'')
			buf_puts(&word, "'\\''");
		else
			buf_put(&word, (uint8_t)*at);
	}
	return arena_printf(arena, "'%s'", buf_text(&word));
}

bool names_have(const char *names, const char *name)
{
	if (name[0] == '\0') /* it would match at the terminator, and the search would continue behind it */
		return false;
	for (const char *at = names; at != NULL && (at = strstr(at, name)) != NULL; at++)
		if ((at == names || at[-1] == ' ') && strcspn(at, " ") == strlen(name))
			return true;
	return false;
}
