/* SPDX-License-Identifier: Apache-2.0 */
/* Replaces the C library's file functions in the server program, also for SQLite and OpenSSL. Each function calls the
 * original. If Landlock denies the call, the function asks the file process (monitor/files.c). */
#include "monitor/monitor.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

static void *find_original(void *_Atomic *cache, const char *name)
{
	if (atomic_load(cache) == NULL)
		*cache = dlsym(RTLD_NEXT, name);
	return *cache;
}

/* The C names differ from the symbols, because the headers define some of the functions inline. */
#define REPLACE(type, name, parameters, ...)                                                                           \
	type redirect_##name parameters __asm__(#name);                                                                \
	type redirect_##name parameters                                                                                \
	{                                                                                                              \
		static void *_Atomic symbol;                                                                           \
		__typeof__(&redirect_##name) original = find_original(&symbol, #name);                                 \
		__VA_ARGS__;                                                                                           \
	}

#define REPLACE_OPEN(name, parameters, directory, ...)                                                                 \
	REPLACE(int, name, parameters, va_list more; va_start(more, flags);                                            \
		int mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(more, int) : 0;              \
		va_end(more); return RETRY(original(__VA_ARGS__, mode), FILES_OPEN, directory, path, "", flags, mode))

#define RETRY(result, ...) monitor_retry(result, &(struct file_call){ __VA_ARGS__ })

/* The server writes no file through stdio. */
static FILE *retry_stream(FILE *stream, const char *path, const char *mode)
{
	int fd;

	if (stream != NULL || mode[0] != 'r' || strchr(mode, '+') != NULL)
		return stream;
	fd = RETRY(-1, FILES_OPEN, AT_FDCWD, path, "", O_RDONLY);
	return fd >= 0 ? fdopen(fd, mode) : NULL;
}

REPLACE_OPEN(open, (const char *path, int flags, ...), AT_FDCWD, path, flags)
REPLACE_OPEN(open64, (const char *path, int flags, ...), AT_FDCWD, path, flags)
REPLACE_OPEN(openat, (int at, const char *path, int flags, ...), at, at, path, flags)
REPLACE(int, __open_2, (const char *path, int flags),
	return RETRY(original(path, flags), FILES_OPEN, AT_FDCWD, path, "", flags))
REPLACE(FILE *, fopen, (const char *path, const char *mode), return retry_stream(original(path, mode), path, mode))
REPLACE(FILE *, fopen64, (const char *path, const char *mode), return retry_stream(original(path, mode), path, mode))
REPLACE(int, unlink, (const char *path), return RETRY(original(path), FILES_REMOVE, AT_FDCWD, path, ""))
REPLACE(int, rmdir, (const char *path), return RETRY(original(path), FILES_REMOVE, AT_FDCWD, path, "", AT_REMOVEDIR))
REPLACE(int, unlinkat, (int at, const char *path, int flags),
	return RETRY(original(at, path, flags), FILES_REMOVE, at, path, "", flags))
REPLACE(int, rename, (const char *from, const char *to),
	return RETRY(original(from, to), FILES_RENAME, AT_FDCWD, from, to))
REPLACE(int, renameat, (int at, const char *from, int to_at, const char *to),
	return RETRY(original(at, from, to_at, to), FILES_RENAME, at == to_at ? at : -1, from, to))
REPLACE(int, renameat2, (int at, const char *from, int to_at, const char *to, int flags),
	return RETRY(original(at, from, to_at, to, flags), FILES_RENAME, at == to_at ? at : -1, from, to, flags))
