/* SPDX-License-Identifier: Apache-2.0 */
/* Each change is one job in the ordered queue of offload.h. */
#include "base/file_later.h"

#include "base/file.h"
#include "base/offload.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

struct change {
	struct offload_job job;
	char *path;
	int fd;
	struct buf data;
	const char *fault, *message;
	enum log_level level;
};

static struct change *change_of(struct offload_job *job)
{
	return LIST_ITEM(job, struct change, job);
}

static void change_free(struct offload_job *job)
{
	struct change *change = change_of(job);

	buf_done(&change->data);
	free(change->path);
	free(change);
}

static void replace_file(struct offload_job *job)
{
	struct change *change = change_of(job);
	struct err err = { 0 };

	if (file_replace(change->path, buf_span(&change->data), change->fault, &err) == CODE_OK)
		return;
	LOG_(change->level, change->message, KV("error", err.text));
	if (change->level == LOG_FATAL)
		log_end();
}

void file_replace_later(const char *path, struct span data, const char *fault, enum log_level level,
			const char *message)
{
	struct change *change = xmalloc(sizeof *change);

	*change = (struct change){ .path = xstrdup(path), .fault = fault, .message = message, .level = level };
	buf_append(&change->data, data.data, data.len);
	offload_start_in_order(&change->job, replace_file, change_free);
}

static void remove_file(struct offload_job *job)
{
	const char *path = change_of(job)->path;
	struct err err = { 0 };

	if (unlink(path) == 0 || errno == ENOENT)
		return;
	err_errno_text(&err, CODE_INTERNAL, errno, "remove", path);
	log_warn("Failed to delete a file that is no longer needed; delete it manually", KV("error", err.text));
}

void file_remove_later(const char *path)
{
	struct change *change = xcalloc(1, sizeof *change);

	change->path = xstrdup(path);
	offload_start_in_order(&change->job, remove_file, change_free);
}

static void close_file(struct offload_job *job)
{
	close(change_of(job)->fd);
}

void file_close_later(int fd)
{
	struct change *change = xcalloc(1, sizeof *change);

	change->fd = fd;
	offload_start_in_order(&change->job, close_file, change_free);
}

static void nothing(void *ctx __attribute__((unused)))
{
}

void file_await_later(void)
{
	offload_wait_in_order(nothing, NULL);
}
