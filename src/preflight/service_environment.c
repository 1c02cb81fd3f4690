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

static void set_variable(char *line)
{
	const char *name = trim(strsep(&line, "="));

	if (line != NULL && name[0] != '#' && name[0] != ';')
		setenv(name, unquote(trim(line)), 0);
}

void service_environment_load(void)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span file;
	char *text;

	if (file_read(SETTINGS_ENVIRONMENT, arena, &file, NULL) != CODE_OK)
		return;
	/* From the last line to the first, because set_variable never replaces a value. */
	text = arena_printf(arena, "\n%s", (const char *)file.data);
	for (char *end = strrchr(text, '\n'); end != NULL; end = strrchr(text, '\n')) {
		*end = '\0';
		set_variable(end + 1);
	}
}
