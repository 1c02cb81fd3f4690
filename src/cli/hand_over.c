/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/hand_over.h"

#include "base/arena.h"
#include "base/err.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int hand_over(char **first, int n_first, char **rest, int n_rest)
{
	OWN_STRUCT(arena) arena = arena_new();
	char **argv = arena_zalloc(arena, ((size_t)n_first + (size_t)n_rest + 2) * sizeof *argv);
	char *self = arena_zalloc(arena, PATH_MAX + 1);
	const char *path = "/proc/self/exe";
	struct err err;

	argv[0] = NAME " agent"; /* its help speaks of what was typed */
	memcpy(argv + 1, first, (size_t)n_first * sizeof *argv);
	memcpy(argv + 1 + n_first, rest, (size_t)n_rest * sizeof *argv);
	if (readlink(path, self, PATH_MAX) > 0) {
		path = arena_printf(arena, "%s/" NAME "-agent", dirname(self));
		execv(path, argv);
	}
	err_errno_text(&err, CODE_UNAVAILABLE, errno, "exec", path);
	fprintf(stderr, "Error: %s\n", err.text);
	fprintf(stderr, "The agent is a separate binary: install " NAME "-agent in the same directory as " NAME ".\n");
	return 1;
}
