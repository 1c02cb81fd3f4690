/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the common forms of systemd's EnvironmentFile: NAME=VALUE on one line, with optional quotes around the value.
 * The last assignment of a name counts. */
#include "preflight/service_environment.h"

#include "base/file.h"
#include "config/settings.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

static char *trim(char *text)
{
	for (size_t len = strlen(text); len > 0 && isspace((unsigned char)text[len - 1]); len--)
		text[len - 1] = '\0';
	return text + strspn(text, " \t");
}

static char *unquote(char *value)
{
	size_t len = strlen(value);

	if (len < 2 || strchr("\"'", value[0]) == NULL || value[len - 1] != value[0])
		return value;
	value[len - 1] = '\0';
	return value + 1;
}

struct variable {
	const char *name, *value;
};

/* Returns the last assignment first. */
static size_t read_variables(struct arena *arena, struct variable **out)
{
	struct span file;
	size_t n = 0;
	char *text;

	*out = NULL;
	if (file_read(SETTINGS_ENVIRONMENT, arena, &file, NULL) != CODE_OK)
		return 0;
	text = arena_printf(arena, "\n%s", (const char *)file.data);
	for (char *end = strrchr(text, '\n'); end != NULL; end = strrchr(text, '\n')) {
		char *value = end + 1;
		const char *name = trim(strsep(&value, "="));

		*end = '\0';
		if (value != NULL && name[0] != '#' && name[0] != ';')
			ARENA_PUSH(arena, *out, n, ((struct variable){ name, unquote(trim(value)) }));
	}
	return n;
}

const char *service_environment_get(const char *name, struct arena *arena)
{
	struct variable *variables;

	for (size_t i = 0, n = read_variables(arena, &variables); i < n; i++)
		if (strcmp(variables[i].name, name) == 0)
			return variables[i].value[0] != '\0' ? variables[i].value : NULL;
	return NULL;
}

void service_environment_load(void)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct variable *variables;

	for (size_t i = 0, n = read_variables(arena, &variables); i < n; i++)
		setenv(variables[i].name, variables[i].value, 0);
}
