/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_CREDENTIAL_H
#define BASE_CREDENTIAL_H

#include "base/arena.h"
#include "base/err.h"

/* Returns the path of the systemd credential `name` (systemd.exec(5)), in the arena. A service finds its credentials in
 * $CREDENTIALS_DIRECTORY. A command that runs outside of the unit, such as `validate` or `snapshot restore`, looks
 * in systemd's stores of unencrypted credentials, and then among the credentials of the running unit. Blocks.
 *
 * NOT_FOUND, with a remedy. */
enum code credential_path(const char *name, struct arena *arena, const char **out, struct err *err);

#endif
