/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_FILE_ACCESS_H
#define BASE_FILE_ACCESS_H

#include "base/buf.h"
#include "base/err.h"

#include <stdbool.h>
#include <sys/stat.h>

/* The owners and modes of files: who else can access them, why this process cannot, and what a replacement keeps. */

enum file_role {
	FILE_TRUSTED,   /* a configuration, a CA certificate, a program or a log: others must not write it */
	FILE_SECRET,    /* a private key, a token or a password: others must not read or write it */
	FILE_DIRECTORY, /* holds such files: others must not be able to replace them */
	FILE_DATA_DIR,  /* the same, and others must not add files, even with the sticky bit */
};

/* Logs a warning with the chmod command if all users have more access than the role allows. Each path and mode is
 * reported once. The group's rights do not count, because granting them is deliberate. In a Kubernetes pod, volumes and
 * secrets are open to all by default and there are no other users, so only a writable file draws a warning.
 *
 * A file's directory is checked with it. file_access_warn ignores a path that is NULL or missing. In a task, it runs on
 * a worker thread. */
void file_access_warn(const char *path, enum file_role role);
void file_access_warn_of(const char *path, const struct stat *st, enum file_role role);

/* Like err_errno. If access was denied and another user owns the obstacle, the text adds that owner and a remedy. For a
 * path that belongs to the program, the remedy is a chown command. For an input, it is to grant access. Both block. */
#define file_access_error(err, code, number, what, path)                                                               \
	(file_access_error_text((err), (code), (number), (what), (path), false), err_same_code(code))
#define file_access_input_error(err, code, number, path)                                                               \
	(file_access_error_text((err), (code), (number), "open", (path), true), err_same_code(code))
void file_access_error_text(struct err *err, enum code code, int number, const char *what, const char *path,
			    bool is_input);

/* Appends the same explanation for a known obstacle. `remedy` replaces the chown command unless it is NULL. */
void file_access_explain(struct buf *out, const char *path, uid_t owner, const char *remedy);

/* Gives `fd`, which is about to be renamed to `path`, the owner and the mode of the file that is there. */
void file_access_inherit(int fd, const char *path);
void file_access_copy(int fd, const struct stat *from); /* the same for a file that has been moved away */

/* Notes a warning about that path and mode. Returns false if this process has already logged one. */
bool file_access_is_first_warning(const char *path, mode_t mode);

/* Set by a confined process. It explains a denial for which the file's owner and mode are not the cause. */
extern const char *file_access_hint;

#endif
