/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_FILE_SET_H
#define CLI_FILE_SET_H

#include "base/buf.h"
#include "base/err.h"

#include <stdbool.h>
#include <sys/types.h>

/* Files that a command writes for other programs. A reader sees each file whole. No file is replaced before all are
 * written, so a full disk cannot separate a key from its certificate. A zeroed set is empty. */

#define FILE_SET_TEMPORARY "." NAME "-tmp." /* the prefix of the files that a killed process leaves behind */

struct set_file {
	struct set_file *next;
	char *path;
	mode_t mode;
	struct buf data;      /* wiped when it is freed */
	struct buf temporary; /* the path of the new file until it is renamed */
	bool skip;            /* the caller knows that the file is up to date */
};

struct file_set {
	struct set_file *first;
};

void file_set_done(struct file_set *set);
#define OWN_FILE_SET __attribute__((cleanup(file_set_done))) struct file_set

/* Appends a file, and copies the arguments. Files are replaced in this order. */
void file_set_add(struct file_set *set, const char *path, mode_t mode, struct span data);
struct set_file *file_set_find(const struct file_set *set, const char *path);

/* For a directory that the command owns: replaces whatever has the files' names. `group` may be -1. */
enum code file_set_replace(struct file_set *set, int directory, gid_t group, struct err *err);

/* For the paths of a -write flag: keeps what the user has set up. A new file gets the owner of the old one. A path that
 * cannot be replaced without a loss, such as a device, a link or a mount point, is overwritten in place. */
enum code file_set_write(struct file_set *set, struct err *err);

#endif
