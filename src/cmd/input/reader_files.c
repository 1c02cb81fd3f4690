/* SPDX-License-Identifier: Apache-2.0 */
/* Finds and reads the input files. A file that is missed would make -prune delete its entries, so whatever cannot be
 * read is a mistake, and a file that is skipped draws a warning. */
#include "cmd/input/reader.h"

#include "base/io_source.h"
#include "base/memory.h"
#include "base/text_file.h"
#include "cli/print.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { INPUT_FILE_MAX = 1 << 30, FOLDER_DEPTH_MAX = 32 };

static const char *const input_names[] = { "*.json", "*.yaml", "*.yml", "*.json.gz", "*.yaml.gz", "*.yml.gz", NULL };
static const char *const quiet_names[] = { "README*", "LICENSE*", "*OWNERS", "Makefile", "*.md", "*~", NULL };

struct walk {
	struct reader *reader;
	void (*each)(struct reader *r, const char *path);
	void *seen; /* tsearch(3) of struct identity */
	size_t found;
};

struct identity {
	dev_t device;
	ino_t inode;
};

static bool matches(const char *name, const char *const *patterns)
{
	for (; *patterns != NULL; patterns++)
		if (fnmatch(*patterns, name, FNM_CASEFOLD) == 0)
			return true;
	return false;
}

static struct desired_place whole(struct walk *walk, const char *path)
{
	return (struct desired_place){ arena_strdup(walk->reader->arena, printable(path)), 0 };
}

#define path_mistake(walk, path, ...)                                                                                  \
	reader_note((walk)->reader, &(walk)->reader->out->mistakes, whole((walk), (path)), __VA_ARGS__)

static void report_errno(struct walk *walk, const char *path, int number)
{
	struct stat link;
	struct err err;

	if (number == ENOENT && lstat(path, &link) == 0) {
		path_mistake(walk, path, "the target of this symbolic link does not exist");
		return;
	}
	err_errno_text(&err, CODE_INVALID_ARGUMENT, number, "cannot read", "it");
	path_mistake(walk, path, "%s", err.text);
}

static int by_identity(const void *a, const void *b)
{
	const struct identity *x = a, *y = b;

	if (x->device != y->device)
		return x->device < y->device ? -1 : 1;
	return (x->inode > y->inode) - (x->inode < y->inode);
}

/* Overlapping paths and links reach a file twice, and a link to a parent folder would never end. */
static bool is_first_visit(struct walk *walk, const struct stat *info)
{
	struct identity *identity = xmalloc(sizeof *identity), **found;

	*identity = (struct identity){ info->st_dev, info->st_ino };
	found = tsearch(identity, &walk->seen, by_identity);
	if (found == NULL)
		out_of_memory(0);
	if (*found == identity)
		return true;
	free(identity);
	return false;
}

static void read_descriptor(struct walk *walk, int fd, const char *path)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct io_file file = { fd, "the file" };
	struct reader *r = walk->reader;
	struct err *err = arena_alloc(arena, sizeof *err);
	size_t max = r->input->file_max ?: INPUT_FILE_MAX;
	struct stat info;

	r->file = whole(walk, path).file;
	memory_for_input(r->file);
	if (fstat(fd, &info) == 0 && info.st_size > (off_t)max)
		path_mistake(walk, path, "the file is larger than %zu bytes", max);
	else if (text_read_all(io_from_file(&file), file.name, max, arena, &r->text, err) == CODE_OK &&
		 (r->input->prepare == NULL || r->input->prepare(&r->text, arena, err) == CODE_OK))
		walk->each(r, path);
	else
		path_mistake(walk, path, "%s", err->text);
	memory_for_input(NULL);
}

static void read_file(struct walk *walk, const char *path, const struct stat *info)
{
	int fd;

	walk->found++;
	if (!is_first_visit(walk, info))
		return;
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0) {
		report_errno(walk, path, errno);
		return;
	}
	read_descriptor(walk, fd, path);
	close(fd);
}

static void read_folder(struct walk *walk, const char *path, const struct stat *info, unsigned depth);

static void read_child(struct walk *walk, const char *folder, const char *name, unsigned depth)
{
	struct reader *r = walk->reader;
	const char *path = arena_printf(r->arena, "%s%s%s", folder, folder[strlen(folder) - 1] == '/' ? "" : "/", name);
	struct stat info;

	if (stat(path, &info) != 0)
		report_errno(walk, path, errno);
	else if (S_ISDIR(info.st_mode))
		read_folder(walk, path, &info, depth + 1);
	else if (matches(name, input_names) && S_ISREG(info.st_mode))
		read_file(walk, path, &info);
	else if (matches(name, input_names))
		path_mistake(walk, path, "this is not a regular file");
	else if (!matches(name, quiet_names))
		reader_note(r, &r->out->warnings, whole(walk, path),
			    "skipped, because the name does not end in .json, .yaml or .yml");
}

static int is_visible(const struct dirent *child)
{
	return child->d_name[0] != '.';
}

static int by_name(const struct dirent **a, const struct dirent **b)
{
	return strcmp((*a)->d_name, (*b)->d_name);
}

/* The kubelet updates a mounted ConfigMap by pointing the link ..data at a new folder. Returns 0 for other folders. */
static ino_t config_map_version(struct walk *walk, const char *path)
{
	struct stat info;

	return stat(arena_printf(walk->reader->arena, "%s/..data", path), &info) == 0 ? info.st_ino : 0;
}

static void read_folder(struct walk *walk, const char *path, const struct stat *info, unsigned depth)
{
	ino_t version = config_map_version(walk, path);
	struct dirent **children;
	int n;

	if (!is_first_visit(walk, info)) {
		walk->found++;
		return;
	}
	if (depth > FOLDER_DEPTH_MAX) {
		path_mistake(walk, path, "the folders are nested more than %d levels deep", FOLDER_DEPTH_MAX);
		return;
	}
	n = scandir(path, &children, is_visible, by_name);
	if (n < 0) {
		report_errno(walk, path, errno);
		return;
	}
	for (int i = 0; i < n; i++) {
		read_child(walk, path, children[i]->d_name, depth);
		free(children[i]);
	}
	free(children);
	if (config_map_version(walk, path) != version)
		path_mistake(walk, path, "Kubernetes updated this folder while it was being read; try again");
}

static void read_path(struct walk *walk, const char *path)
{
	size_t found = walk->found, mistakes = walk->reader->out->mistakes.total;
	struct stat info;

	if (strcmp(path, "-") == 0) {
		if (fstat(STDIN_FILENO, &info) != 0 || is_first_visit(walk, &info))
			read_descriptor(walk, STDIN_FILENO, "standard input");
	} else if (stat(path, &info) != 0) {
		report_errno(walk, path[0] != '\0' ? path : "\"\"", errno);
	} else if (!S_ISDIR(info.st_mode)) {
		read_file(walk, path, &info);
	} else {
		read_folder(walk, path, &info, 0);
		if (walk->found == found && walk->reader->out->mistakes.total == mistakes)
			path_mistake(walk, path, "this folder has no .json, .yaml or .yml file");
	}
}

void reader_each_file(struct reader *r, void (*each)(struct reader *r, const char *path))
{
	struct walk walk = { .reader = r, .each = each };

	for (size_t i = 0; i < r->input->paths.n; i++)
		read_path(&walk, r->input->paths.items[i]);
	tdestroy(walk.seen, free);
}
