/* SPDX-License-Identifier: Apache-2.0 */
/* Separate from test.c, so that a fuzz target, which has its own main, can use the harness. */
#include "lib/test.h"

#include <ftw.h>
#include <stdlib.h>

static char dir[64];

static int remove_one(const char *path, const struct stat *st __attribute__((unused)), int type __attribute__((unused)),
		      struct FTW *ftw __attribute__((unused)))
{
	return remove(path);
}

void test_remove_tree(const char *path)
{
	nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

static void remove_dir(void)
{
	test_remove_tree(dir);
}

const char *test_dir(void)
{
	if (dir[0] == '\0') {
		const char *base = getenv("TMPDIR");

		snprintf(dir, sizeof dir, "%s/unit-XXXXXX", base == NULL ? "/tmp" : base);
		if (mkdtemp(dir) == NULL)
			abort();
		atexit(remove_dir);
	}
	return dir;
}
