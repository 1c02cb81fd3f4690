/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/setup/first_start.h"

#include "base/file.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#define ASSIGNMENT "TREFOIL_FLAGS="

/* Returns the flags of an assignment without their quotes, and without any spelling of -bootstrap. */
static const char *other_flags(char *value, const char **quote, struct arena *arena)
{
	size_t len = strlen(value);
	OWN_BUF kept = { 0 };
	char *rest = NULL;

	while (len > 0 && strchr(" \t\r", value[len - 1]) != NULL)
		value[--len] = '\0';
	*quote = len > 1 && strchr("\"'", value[0]) != NULL && value[len - 1] == value[0]
			 ? arena_strndup(arena, value, 1)
			 : "";
	value[len - strlen(*quote)] = '\0';
	for (char *word = strtok_r(value + strlen(*quote), " \t", &rest); word != NULL;
	     word = strtok_r(NULL, " \t", &rest)) {
		const char *flag = word + (word[0] == '-' && word[1] == '-');

		if (strcmp(flag, "-bootstrap") != 0 && strncmp(flag, "-bootstrap=", strlen("-bootstrap=")) != 0)
			buf_printf(&kept, "%s%s", kept.len > 0 ? " " : "", word);
	}
	return arena_strdup(arena, buf_text(&kept));
}

static const char *rewrite(const char *old, bool bootstrap, struct arena *arena)
{
	char *rest = arena_strdup(arena, old);
	bool assigned = false;
	OWN_BUF out = { 0 };

	while (rest != NULL && *rest != '\0') {
		char *line = strsep(&rest, "\n"), *start = line + strspn(line, " \t");
		const char *flags, *quote;

		if (strncmp(start, ASSIGNMENT, strlen(ASSIGNMENT)) != 0) {
			buf_printf(&out, "%s\n", line);
			continue;
		}
		assigned = true;
		flags = other_flags(start + strlen(ASSIGNMENT), &quote, arena);
		if (bootstrap)
			flags = arena_printf(arena, "-bootstrap%s%s", flags[0] != '\0' ? " " : "", flags);
		if (flags[0] != '\0')
			buf_printf(&out, ASSIGNMENT "%s%s%s\n", quote, flags, quote);
	}
	if (bootstrap && !assigned)
		buf_puts(&out, ASSIGNMENT "-bootstrap\n");
	return arena_strdup(arena, buf_text(&out));
}

enum code first_start_set_bootstrap(const struct setup *setup, const char *path, bool bootstrap, struct err *err)
{
	struct stat st = { .st_mode = 0644 };
	struct span old = { (const uint8_t *)"", 0 };
	const char *text;

	if (stat(path, &st) == 0 || errno != ENOENT)
		TRY(file_read(path, setup->arena, &old, err));
	if (!bootstrap && strstr((const char *)old.data, "-bootstrap") == NULL)
		return CODE_OK;
	text = rewrite((const char *)old.data, bootstrap, setup->arena);
	if (text[strspn(text, " \t\r\n")] == '\0')
		return setup_remove(setup, path, err);
	/* The operator's own lines can hold a token. */
	return setup_write(setup, &(struct setup_file){ path, text, st.st_mode & 0777, .secret = old.len > 0 }, NULL,
			   err);
}
