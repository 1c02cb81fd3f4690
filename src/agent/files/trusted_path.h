/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_FILES_TRUSTED_PATH_H
#define AGENT_FILES_TRUSTED_PATH_H

#include "base/err.h"

#include <sys/types.h>

/* Creates the missing directories of an absolute path. Fails if another user controls any step of the path, also behind
 * a link, so the path stays valid afterward. `group` (-1: none) can enter the new directories, whatever the umask. */
enum code trusted_path_create(const char *path, gid_t group, struct err *err);

#endif
