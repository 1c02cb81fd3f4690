/* SPDX-License-Identifier: Apache-2.0 */
/* What a file holds is read by position, so that whoever gave us standard input finds it as it was. A pipe is kept
 * in memory while it is read for the first time, because there may be no writable disk. */
#include "cli/input.h"

#include "base/arena.h"
#include "base/io_source.h"
#include "base/memory.h"
#include "base/text_stream.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { PIPE_MAX = 1 << 30 };

struct input {
	const char *name; /* for the texts */
	int fd;
	off_t from, at;     /* where it begins (-1 for a pipe), where the next bytes are */
	struct buf kept;    /* what a pipe has given so far */
	struct span unread; /* of `kept`, after input_rewind */
	struct text_stream *text;
};

static enum code read_some(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct input *input = ctx;
	bool is_pipe = input->from < 0;
	ssize_t n;

	do
		n = is_pipe ? read(input->fd, out, room) : pread(input->fd, out, room, input->at);
	while (n < 0 && errno == EINTR);
	if (n < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "read", input->name);
	input->at += n;
	*got = (size_t)n;
	if (input->kept.len + *got > PIPE_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "read %s: a pipe is limited to 1 GiB; pass a file instead",
			       input->name);
	if (is_pipe)
		buf_append(&input->kept, out, *got);
	return CODE_OK;
}

const char *input_name(const char *path)
{
	return strcmp(path, "-") == 0 ? "/dev/stdin" : path;
}

enum code input_open(const char *path, struct input **out, struct err *err)
{
	bool from_stdin = strcmp(path, "-") == 0;
	int fd = from_stdin ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC);
	OWN_STRUCT(input) input = NULL;

	if (fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	input = xcalloc(1, sizeof *input);
	*input = (struct input){ .name = input_name(path), .fd = fd };
	input->from = lseek(fd, 0, SEEK_CUR);
	input->at = input->from;
	input->text = text_stream_new((struct io_reader){ read_some, input }, input->name, TEXT_LINES);
	memory_for_input(input->name);
	*out = TAKE(input);
	return CODE_OK;
}

void input_close(struct input *input)
{
	if (input == NULL)
		return;
	memory_for_input(NULL);
	if (input->text != NULL)
		text_stream_free(input->text);
	buf_done(&input->kept);
	if (input->fd != STDIN_FILENO)
		close(input->fd);
	free(input);
}

enum code input_read(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct input *input = ctx;

	return text_stream_read(input->text, out, room, got, err);
}

void input_rewind(struct input *input)
{
	struct io_reader source =
		input->from < 0 ? io_from_span(&input->unread) : (struct io_reader){ read_some, input };

	memory_for_input(NULL); /* the second pass writes */
	input->unread = buf_span(&input->kept);
	input->at = input->from;
	text_stream_free(input->text);
	input->text = text_stream_new(source, input->name, TEXT_LINES);
}
