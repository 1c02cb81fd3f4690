/* SPDX-License-Identifier: Apache-2.0 */
#include "base/credential.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

enum code credential_path(const char *name, struct arena *arena, const char **out, struct err *err)
{
	/* The next start loads the stored file, and discards the running unit's copy. `validate` must therefore check
	 * the stored file, while that copy can still be saved. */
	static const char *const stores[] = { "/etc/credstore", "/run/credstore", "/run/credentials/" NAME ".service" };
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
	return err_set(
		err, CODE_NOT_FOUND,
		"cannot find the systemd credential \"%s\"; for the service, add LoadCredential=%s:PATH to the "
		"unit and run `systemctl daemon-reload`; for a command, set CREDENTIALS_DIRECTORY to a directory "
		"that contains a file of that name",
		name, name);
}
