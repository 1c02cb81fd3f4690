/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PREFLIGHT_PATHS_H
#define PREFLIGHT_PATHS_H

#include "preflight/preflight.h"

/* These functions create and change nothing. `key` names the setting in an error. The program may run as another user,
 * so a lack of permission is an error only in a directory that the current user owns. */

/* Whether the program can create the directory and its parents if they are missing, and create files in it. */
enum code preflight_directory(struct preflight *preflight, const char *key, const char *path, struct err *err);

/* The same for a directory that this process itself will write to: any lack of permission is an error. */
enum code preflight_own_directory(struct preflight *preflight, const char *key, const char *path, struct err *err);

/* The same for the directory that contains `path`. */
enum code preflight_parent(struct preflight *preflight, const char *key, const char *path, struct err *err);

/* Whether the program can listen on a UNIX socket at `path`, which may be NULL. */
enum code preflight_socket(struct preflight *preflight, const char *key, const char *path, struct err *err);

/* A step: refuses a socket below a directory of another user (net/place.h). */
enum code preflight_socket_owners(struct preflight *preflight, struct err *err);

/* A step: whether the program can open log_file after an import. `run` and `validate` have opened the file already. */
enum code preflight_log_file(struct preflight *preflight, struct err *err);

/* A step: warns if log_file_rotation could not rename log_file, because its directory is not writable. */
enum code preflight_log_rotation(struct preflight *preflight, struct err *err);

/* Warns if all users can write or read what the configuration names (base/file_access.h). `keys_path` may be
 * NULL. Certificates, keys and tokens are also checked whenever they are read. */
void preflight_permissions(const struct preflight *preflight, const char *keys_path);

#endif
