/* SPDX-License-Identifier: Apache-2.0 */
/* SQLite allocates one block for each open file. It holds the wrapper's file, and then the default VFS's file. */
#include "store/file_wrapper.h"

#include <string.h>

static sqlite3_vfs *default_vfs;

static int real_close(sqlite3_file *file)
{
	return REAL(file, xClose);
}

static int real_read(sqlite3_file *file, void *data, int len, sqlite3_int64 offset)
{
	return REAL(file, xRead, data, len, offset);
}

static int real_truncate(sqlite3_file *file, sqlite3_int64 size)
{
	return REAL(file, xTruncate, size);
}

static int real_size(sqlite3_file *file, sqlite3_int64 *size)
{
	return REAL(file, xFileSize, size);
}

static int real_lock(sqlite3_file *file, int level)
{
	return REAL(file, xLock, level);
}

static int real_unlock(sqlite3_file *file, int level)
{
	return REAL(file, xUnlock, level);
}

static int real_check_lock(sqlite3_file *file, int *out)
{
	return REAL(file, xCheckReservedLock, out);
}

static int real_control(sqlite3_file *file, int operation, void *argument)
{
	return REAL(file, xFileControl, operation, argument);
}

static int real_sector_size(sqlite3_file *file)
{
	return REAL(file, xSectorSize);
}

static int real_device(sqlite3_file *file)
{
	return REAL(file, xDeviceCharacteristics);
}

static int real_shm_map(sqlite3_file *file, int region, int size, int may_extend, void volatile **out)
{
	return REAL(file, xShmMap, region, size, may_extend, out);
}

static int real_shm_lock(sqlite3_file *file, int offset, int n, int flags)
{
	return REAL(file, xShmLock, offset, n, flags);
}

static void real_shm_barrier(sqlite3_file *file)
{
	REAL(file, xShmBarrier);
}

static int real_shm_unmap(sqlite3_file *file, int must_delete)
{
	return REAL(file, xShmUnmap, must_delete);
}

static int open_file(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *out_flags)
{
	const struct file_wrapper *wrapper = (const struct file_wrapper *)vfs;
	sqlite3_file *real = (void *)((char *)file + wrapper->file_size);
	int rc;

	if ((flags & wrapper->kind) == 0)
		return default_vfs->xOpen(default_vfs, name, file, flags, out_flags);
	memset(file, 0, wrapper->file_size + sizeof *real);
	((struct wrapped_file *)file)->real = real;
	rc = default_vfs->xOpen(default_vfs, name, real, flags, out_flags);
	if (real->pMethods != NULL) /* SQLite then closes the file, even after an error */
		file->pMethods = &wrapper->methods;
	return rc;
}

int file_wrapper_register(struct file_wrapper *wrapper, const char *name)
{
	const sqlite3_io_methods own = wrapper->methods;

	wrapper->methods = (sqlite3_io_methods){
		.iVersion = 2,
		.xWrite = own.xWrite,
		.xSync = own.xSync,
		.xClose = own.xClose ?: real_close,
		.xRead = own.xRead ?: real_read,
		.xTruncate = own.xTruncate ?: real_truncate,
		.xFileSize = own.xFileSize ?: real_size,
		.xLock = real_lock,
		.xUnlock = real_unlock,
		.xCheckReservedLock = real_check_lock,
		.xFileControl = real_control,
		.xSectorSize = real_sector_size,
		.xDeviceCharacteristics = real_device,
		.xShmMap = real_shm_map,
		.xShmLock = real_shm_lock,
		.xShmBarrier = real_shm_barrier,
		.xShmUnmap = real_shm_unmap,
	};
	default_vfs = sqlite3_vfs_find(NULL);
	wrapper->vfs = *default_vfs;
	wrapper->vfs.zName = name;
	wrapper->vfs.szOsFile += (int)wrapper->file_size;
	wrapper->vfs.xOpen = open_file;
	return sqlite3_vfs_register(&wrapper->vfs, false);
}
