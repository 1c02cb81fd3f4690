/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_FILE_H
#define BASE_FILE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* Files whose bytes must be there after a crash. What fails leaves errno.
 *
 * In a task, file_replace and the file_read functions run on a worker thread while the task waits, so no view may be
 * open. All other functions block the calling thread. */

/* The most bytes to send to the disk at once beside the Raft log, because the log's next sync waits for them. */
enum { FILE_SYNC_STEP = 256 << 10 };

/* As file_pwrite, for the next part of a large file. It sends the file to the disk in steps, so that little is left for
 * the final sync. A later sync may not report a failure again. */
bool file_pwrite_paced(int fd, const void *data, size_t len, uint64_t at);

bool file_pwrite(int fd, const void *data, size_t len, uint64_t at); /* all of it */
ssize_t file_pread(int fd, void *out, size_t len, uint64_t at);      /* up to the end of the file; -1: failed */
bool file_read_fd(int fd, size_t max, struct buf *out); /* appends until the end of the file, or until out->len > max */
bool file_sync_dir(const char *path);                                /* names in it are durable */
bool file_sync_parent(const char *path);                             /* of the directory that holds it */

/* What root makes in somebody's folder is to belong to him: to the owner of the file that `fd` is to replace at `path`, else
 * of the folder that it is in. Nothing happens for another user than root, or where root may not. */
void file_give(int fd, const char *path);

enum code file_make_folders(const char *path, mode_t mode, struct err *err); /* all levels, as mkdir -p; and file_give */

/* An empty file is there: a mark, which one step makes. */
enum code file_mark(const char *path, struct err *err);
/* `path` has either what it had before or `data`, also after a crash; its owner alone may read it. fault: its fault points are FAULT.sync, between
 * the writing and the fsync, and FAULT.rename; NULL: none. */
enum code file_replace(const char *path, struct span data, const char *fault, struct err *err);

/* What others have put there for us to read, in the arena; a NUL follows it. UNAVAILABLE: why not, by path; more than
 * FILE_READ_MAX bytes are not read. */
enum { FILE_READ_MAX = 1 << 20 };
enum code file_read(const char *path, struct arena *arena, struct span *out, struct err *err);
enum code file_read_up_to(const char *path, size_t max, struct arena *arena, struct span *out, struct err *err);
/* Its first line, which is not empty: a token. */
enum code file_read_line(const char *path, struct arena *arena, const char **out, struct err *err);

#endif
