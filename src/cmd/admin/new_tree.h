/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_NEW_TREE_H
#define CMD_ADMIN_NEW_TREE_H

#include "base/buf.h"
#include "base/err.h"

#include <sys/types.h>

/* Creates several directories with their files: all of them, or none. Nothing is ever overwritten. */

enum { NEW_TREE_FILES_MAX = 3 };

struct new_directory {
	const char *name;
	mode_t mode;
	struct new_file {
		const char *name; /* NULL: this entry and the following ones are unused */
		mode_t mode;
		struct span content;
	} files[NEW_TREE_FILES_MAX];
};

/* Fails if `parent` already has one of the directories. Only their names are read. */
enum code new_tree_check(const char *parent, const struct new_directory *directories, size_t n, struct err *err);

/* Creates `parent` if it is missing. The files are durable on success. An interrupt signal is deferred until the
 * command exits (cli/interrupt.h). After a crash, `parent` may hold a directory named .incomplete-*. */
enum code new_tree_write(const char *parent, const struct new_directory *directories, size_t n, struct err *err);

#endif
