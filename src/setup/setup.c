/* SPDX-License-Identifier: Apache-2.0 */
/* A new file has mode 0600 until it is complete and has its name. A crash can therefore leave a mode that is too
 * strict, which the next run corrects, but it never exposes a secret. */
#include "setup/setup.h"

#include "base/file.h"
#include "base/file_access.h"
#include "base/path.h"

#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdarg.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

void setup_say(const struct setup *setup, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	vfprintf(setup->out, fmt, args);
	va_end(args);
	fputc('\n', setup->out);
	fflush(setup->out);
}

static bool has_text(const struct setup *setup, const struct setup_file *file)
{
	struct span old;
	struct err ignored;

	return file_read(file->path, setup->arena, &old, &ignored) == CODE_OK && old.len == strlen(file->text) &&
	       memcmp(old.data, file->text, old.len) == 0;
}

static void show(const struct setup *setup, const struct setup_file *file)
{
	setup_say(setup, "Would write %s (mode %04o)%s", file->path, (unsigned)file->mode, file->secret ? "" : ":");
	for (const char *line = file->text; !file->secret && *line != '\0';) {
		int len = (int)strcspn(line, "\n");

		setup_say(setup, "%s%.*s", len > 0 ? "    " : "", len, line);
		line += len + (line[len] == '\n');
	}
}

static enum code set_access(const struct setup_file *file, const struct passwd *owner, struct err *err)
{
	if (owner != NULL && chown(file->path, owner->pw_uid, owner->pw_gid) != 0)
		return err_errno(err, CODE_PERMISSION_DENIED, errno, "chown", file->path);
	if (chmod(file->path, file->mode) != 0)
		return err_errno(err, CODE_PERMISSION_DENIED, errno, "chmod", file->path);
	return CODE_OK;
}

enum code setup_write(const struct setup *setup, const struct setup_file *file, bool *changed, struct err *err)
{
	const struct passwd *owner = file->owner != NULL ? getpwnam(file->owner) : NULL;
	const struct span data = { (const uint8_t *)file->text, strlen(file->text) };
	bool differs = !has_text(setup, file);

	if (file->owner != NULL && owner == NULL)
		return err_set(err, CODE_NOT_FOUND, "cannot write %s: the user \"%s\" does not exist", file->path,
			       file->owner);
	if (changed != NULL)
		*changed = differs;
	if (setup->dry_run) {
		if (differs)
			show(setup, file);
		return CODE_OK;
	}
	if (differs) {
		TRY(file_make_folders(path_join(setup->arena, file->path, ".."), 0755, err));
		TRY(file_replace(file->path, data, "setup", err));
		setup_say(setup, "Wrote %s", file->path);
	}
	return set_access(file, owner, err);
}

enum code setup_remove(const struct setup *setup, const char *path, struct err *err)
{
	struct stat st;

	if (lstat(path, &st) != 0 && errno == ENOENT)
		return CODE_OK;
	if (!setup->dry_run && (unlink(path) != 0 || !file_sync_parent(path)))
		return file_access_error(err, CODE_INTERNAL, errno, "remove", path);
	setup_say(setup, "%s %s", setup->dry_run ? "Would remove" : "Removed", path);
	return CODE_OK;
}

enum code setup_require_root(const char *command, struct err *err)
{
	if (geteuid() == 0)
		return CODE_OK;
	return err_set(err, CODE_PERMISSION_DENIED, "`%s` manages a system service and needs root; run it with sudo",
		       command);
}

enum code setup_lock(const struct setup *setup, const char *path, struct err *err)
{
	const char *directory = path_join(setup->arena, path, "..");
	int fd;

	if (setup->dry_run)
		return CODE_OK;
	TRY(file_make_folders(directory, 0755, err));
	fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return file_access_error(err, CODE_INTERNAL, errno, "open", directory);
	/* A file system without locks is no reason to fail. */
	if (flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK)
		return CODE_OK;
	close(fd);
	return err_set(err, CODE_ABORTED, "another setup command is changing %s; wait until it finishes", directory);
}

