/* SPDX-License-Identifier: Apache-2.0 */
/* The directories are written into a temporary directory inside the parent, which may be a mount point, and are then
 * renamed. rename(2) never replaces a directory that has files, so two concurrent commands cannot mix their output. */
#include "cmd/admin/new_tree.h"

#include "base/fault.h"
#include "base/file.h"
#include "base/file_access.h"
#include "cli/interrupt.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

struct tree {
	struct arena *arena;
	const char *parent, *staging;
	const struct new_directory *directories;
	size_t n, n_renamed;
};

static const char *join(struct arena *arena, const char *directory, const char *name)
{
	return arena_printf(arena, "%s/%s", directory, name);
}

enum code new_tree_check(const char *parent, const struct new_directory *directories, size_t n, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct stat st;

	if (stat(parent, &st) == 0 && !S_ISDIR(st.st_mode))
		return err_set(err, CODE_INVALID_ARGUMENT, "\"%s\" is not a directory", parent);
	for (size_t i = 0; i < n; i++) {
		const char *path = join(arena, parent, directories[i].name);

		if (lstat(path, &st) == 0)
			return err_set(err, CODE_ALREADY_EXISTS,
				       "\"%s\" already exists, and is never overwritten; choose a new directory", path);
	}
	return CODE_OK;
}

static enum code write_file(const char *path, const struct new_file *file, struct err *err)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, file->mode), number;
	bool written;

	if (fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "create", path);
	written = file_pwrite(fd, file->content.data, file->content.len, 0) && fsync(fd) == 0;
	number = errno;
	close(fd);
	if (fault_at("new_tree.write"))
		return err_errno(err, CODE_INTERNAL, ENOSPC, "write", path);
	return written ? CODE_OK : err_errno(err, CODE_INTERNAL, number, "write", path);
}

static enum code write_directory(const struct tree *tree, const struct new_directory *directory, struct err *err)
{
	const char *path = join(tree->arena, tree->staging, directory->name);

	if (mkdir(path, directory->mode) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "mkdir", path);
	for (size_t i = 0; i < NEW_TREE_FILES_MAX && directory->files[i].name != NULL; i++)
		TRY(write_file(join(tree->arena, path, directory->files[i].name), &directory->files[i], err));
	return file_sync_dir(path) ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "sync", path);
}

static enum code write_and_rename(struct tree *tree, struct err *err)
{
	for (size_t i = 0; i < tree->n; i++)
		TRY(write_directory(tree, &tree->directories[i], err));
	for (; tree->n_renamed < tree->n; tree->n_renamed++) {
		const char *name = tree->directories[tree->n_renamed].name, *to = join(tree->arena, tree->parent, name);

		if (fault_at("new_tree.rename"))
			return err_errno(err, CODE_INTERNAL, EIO, "create", to);
		if (rename(join(tree->arena, tree->staging, name), to) != 0)
			return err_errno(err, CODE_INTERNAL, errno, "create", to);
	}
	return file_sync_dir(tree->parent) ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "sync", tree->parent);
}

static void remove_written(const struct tree *tree)
{
	for (size_t i = 0; i < tree->n; i++) {
		const struct new_directory *directory = &tree->directories[i];
		const char *path =
			join(tree->arena, i < tree->n_renamed ? tree->parent : tree->staging, directory->name);

		for (size_t k = 0; k < NEW_TREE_FILES_MAX && directory->files[k].name != NULL; k++)
			unlink(join(tree->arena, path, directory->files[k].name));
		rmdir(path);
	}
}

static enum code write_in_parent(struct tree *tree, struct err *err)
{
	enum code rc;

	tree->staging = mkdtemp(arena_strdup(tree->arena, join(tree->arena, tree->parent, ".incomplete-XXXXXX")));
	if (tree->staging == NULL)
		return file_access_error(err, CODE_INTERNAL, errno, "write to", tree->parent);
	rc = write_and_rename(tree, err);
	if (rc != CODE_OK)
		remove_written(tree);
	rmdir(tree->staging);
	return rc;
}

enum code new_tree_write(const char *parent, const struct new_directory *directories, size_t n, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct tree tree = { .arena = arena, .parent = parent, .directories = directories, .n = n };
	bool is_new = access(parent, F_OK) != 0;
	enum code rc;

	TRY(new_tree_check(parent, directories, n, err));
	interrupt_defer();
	TRY(file_make_folders(parent, 0755, err));
	if (is_new && !file_sync_parent(parent))
		rc = err_errno(err, CODE_INTERNAL, errno, "sync the directory of", parent);
	else
		rc = write_in_parent(&tree, err);
	if (rc != CODE_OK && is_new)
		rmdir(parent);
	return rc;
}
