/* SPDX-License-Identifier: Apache-2.0 */
/* The names of rotated log files, and their deletion. "server.log" becomes "server-2026-08-18T22-43-01.123.log", with
 * the time in UTC. The names sort in the order of the rotations, even if the clock goes back. Only files with such
 * names are ever deleted. */
#include "base/arena.h"
#include "base/clock.h"
#include "base/log_inside.h"
#include "base/sort.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define TIME_FORMAT "%Y-%m-%dT%H-%M-%S"

enum { DAY_MS = 24 * 3600 * 1000 };

struct log_files {
	struct arena *arena;
	const char *directory, *stem, *extension;
	int64_t *times_ms; /* of the rotated files, the oldest first */
	size_t n;
};

static const char *name_at(const struct log_files *files, int64_t time_ms)
{
	time_t seconds = (time_t)(time_ms / 1000);
	struct tm tm = { 0 };
	char text[32];

	gmtime_r(&seconds, &tm);
	strftime(text, sizeof text, TIME_FORMAT, &tm);
	return arena_printf(files->arena, "%s-%s.%03d%s", files->stem, text, (int)(time_ms % 1000), files->extension);
}

static const char *path_at(const struct log_files *files, int64_t time_ms)
{
	return arena_printf(files->arena, "%s/%s", files->directory, name_at(files, time_ms));
}

/* Returns false unless name_at gives exactly this name. */
static bool parse_name(const struct log_files *files, const char *name, int64_t *time_ms)
{
	size_t stem_len = strlen(files->stem);
	struct tm tm = { 0 };
	const char *rest;

	if (strncmp(name, files->stem, stem_len) != 0)
		return false;
	rest = strptime(name + stem_len, "-" TIME_FORMAT ".", &tm);
	if (rest == NULL || strspn(rest, "0123456789") != 3)
		return false;
	*time_ms = (int64_t)timegm(&tm) * 1000 + strtol(rest, NULL, 10);
	return strcmp(name, name_at(files, *time_ms)) == 0;
}

static void list_rotated(struct log_files *files)
{
	DIR *directory = opendir(files->directory);
	OWN_BUF times = { 0 };
	int64_t time_ms;

	for (struct dirent *entry; directory != NULL && (entry = readdir(directory)) != NULL;)
		if (parse_name(files, entry->d_name, &time_ms))
			buf_append(&times, &time_ms, sizeof time_ms);
	if (directory != NULL)
		closedir(directory);
	files->n = times.len / sizeof time_ms;
	files->times_ms = arena_memdup(files->arena, buf_text(&times), times.len + 1);
	sort_numbers(files->times_ms, files->n);
}

int log_rotation_move_aside(const char *path, const struct log_rotation *rotation)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct log_files files = { .arena = arena };
	int64_t now_ms = clock_wall_ns() / 1000000, time_ms = now_ms;
	char *target = realpath(path, NULL); /* a symbolic link stays where it is */
	const char *real_path, *name, *dot;

	if (target == NULL)
		return errno;
	real_path = arena_strdup(arena, target);
	free(target);
	name = strrchr(real_path, '/') + 1;
	dot = strrchr(name, '.');
	files.directory = arena_strndup(arena, real_path, (size_t)(name - real_path));
	files.extension = dot != NULL && dot != name ? dot : name + strlen(name);
	files.stem = arena_strndup(arena, name, (size_t)(files.extension - name));
	list_rotated(&files);
	if (files.n > 0 && files.times_ms[files.n - 1] >= time_ms)
		time_ms = files.times_ms[files.n - 1] + 1;
	if (rename(real_path, path_at(&files, time_ms)) != 0)
		return errno;
	for (size_t i = 0; i < files.n; i++) {
		bool too_many = rotation->max_files > 0 && (int64_t)(files.n - i) >= rotation->max_files;
		bool too_old =
			rotation->max_age_days > 0 && (now_ms - files.times_ms[i]) / DAY_MS >= rotation->max_age_days;

		if (too_many || too_old)
			unlink(path_at(&files, files.times_ms[i]));
	}
	return 0;
}
