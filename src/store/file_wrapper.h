/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_FILE_WRAPPER_H
#define STORE_FILE_WRAPPER_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stddef.h>

/* A SQLite VFS that changes some methods of one kind of file. Everything else goes to the default VFS. */

struct wrapped_file { /* the first member of a wrapper's type for a file, whose other members start as zeros */
	sqlite3_file base;
	sqlite3_file *real;
};

struct file_wrapper {
	sqlite3_vfs vfs;  /* private */
	int kind;         /* SQLITE_OPEN_WAL, for example */
	size_t file_size; /* of the wrapper's type for a file */
	/* xWrite and xSync; optionally xClose, xRead, xTruncate and xFileSize. The others go to the real file. */
	sqlite3_io_methods methods;
};

/* Call it once, after sqlite3_initialize. `wrapper` and `name` must be static. Returns SQLite's code. */
int file_wrapper_register(struct file_wrapper *wrapper, const char *name);

static inline sqlite3_file *real_file(sqlite3_file *file)
{
	return ((struct wrapped_file *)file)->real;
}

#define REAL(file, method, ...) real_file(file)->pMethods->method(real_file(file), ##__VA_ARGS__)

#endif
