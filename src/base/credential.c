/* SPDX-License-Identifier: Apache-2.0 */
#include "base/credential.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

enum code credential_path(const char *name, struct arena *arena, const char **out, struct err *err)
{
	static const char *const stores[] = { "/run/credentials/" NAME ".service", "/etc/credstore", "/run/credstore" };
	const char *directory = getenv("CREDENTIALS_DIRECTORY");

	/* Outside of a unit, `validate` sets the variable to a directory that does not exist. */
	if (directory != NULL && (access(directory, F_OK) == 0 || errno != ENOENT)) {
		*out = arena_printf(arena, "%s/%s", directory, name);
		if (access(*out, F_OK) == 0 || errno != ENOENT)
			return CODE_OK;
		return err_set(err, CODE_NOT_FOUND,
			       "the systemd credential \"%s\" is not in %s; add LoadCredential=%s:PATH to the unit",
			       name, directory, name);
	}
	for (size_t i = 0; i < sizeof stores / sizeof stores[0]; i++) {
		*out = arena_printf(arena, "%s/%s", stores[i], name);
		if (access(*out, F_OK) == 0)
			return CODE_OK;
	}
	return err_set(err, CODE_NOT_FOUND,
		       "cannot find the systemd credential \"%s\"; set CREDENTIALS_DIRECTORY to a directory that "
		       "contains a file of that name",
		       name);
}
