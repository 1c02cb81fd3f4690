/* SPDX-License-Identifier: Apache-2.0 */
/* What a file holds is read by position, so that whoever gave us standard input finds it as it was. A pipe is kept
 * aside while it is read for the first time: in memory of the kernel, for there need not be a disk that we may write
 * to. */
#include "cli/input.h"

#include "base/arena.h"
#include "base/text_stream.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

struct input {
	const char *name; /* for the texts */
	int fd, kept;     /* kept: what a pipe has given so far; -1: no pipe */
	off_t from, at;   /* where it begins, where the next bytes are */
	bool again;
	struct text_stream *text;
};

static enum code failed(const struct input *input, const char *what, struct err *err)
{
	return err_errno(err, CODE_INVALID_ARGUMENT, errno, what, input->name);
}

static ssize_t next(struct input *input, void *out, size_t room)
{
	ssize_t got;

	do {
		if (input->kept >= 0 && !input->again)
			got = read(input->fd, out, room);
		else
			got = pread(input->kept >= 0 ? input->kept : input->fd, out, room, input->at);
	} while (got < 0 && errno == EINTR);
	return got;
}

static enum code keep(const struct input *input, const uint8_t *data, size_t len, struct err *err)
{
	while (len > 0) {
		ssize_t n = write(input->kept, data, len);

		if (n < 0 && errno != EINTR)
			return failed(input, "buffer", err);
		data += n > 0 ? n : 0;
		len -= n > 0 ? (size_t)n : 0;
	}
	return CODE_OK;
}

static enum code read_some(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct input *input = ctx;
	ssize_t n = next(input, out, room);

	if (n < 0)
		return failed(input, "read", err);
	input->at += n;
	*got = (size_t)n;
	return input->kept >= 0 && !input->again ? keep(input, out, *got, err) : CODE_OK;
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
	*input = (struct input){ .name = input_name(path), .fd = fd, .kept = -1 };
	input->from = lseek(fd, 0, SEEK_CUR);
	if (input->from < 0) {
		input->from = 0;
		input->kept = memfd_create("input", MFD_CLOEXEC);
		if (input->kept < 0)
			return failed(input, "buffer", err);
	}
	input->at = input->from;
	input->text = text_stream_new((struct io_reader){ read_some, input }, input->name, TEXT_LINES);
	*out = TAKE(input);
	return CODE_OK;
}

void input_close(struct input *input)
{
	if (input == NULL)
		return;
	if (input->text != NULL)
		text_stream_free(input->text);
	if (input->kept >= 0)
		close(input->kept);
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
	input->again = true;
	input->at = input->from;
	text_stream_free(input->text);
	input->text = text_stream_new((struct io_reader){ read_some, input }, input->name, TEXT_LINES);
}
