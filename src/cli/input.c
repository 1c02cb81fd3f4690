/* SPDX-License-Identifier: Apache-2.0 */
/* What a file holds is read by position, so that whoever gave us standard input finds it as it was. A pipe is kept
 * aside while it is read for the first time: in memory of the kernel, for there need not be a disk that we may write
 * to. */
#include "cli/input.h"

#include "base/arena.h"
#include "base/buf.h"
#include "base/utf8.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { MARK = 3 };

struct input {
	const char *name; /* for the texts */
	int fd, kept;     /* kept: what a pipe has given so far; -1: no pipe */
	off_t from, at;   /* where it begins, where the next bytes are */
	bool again;
	uint8_t first[MARK]; /* its beginning tells how it is written */
	struct span ahead;   /* what of that is still to be handed out */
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

static enum code read_some(struct input *input, void *out, size_t room, size_t *got, struct err *err)
{
	ssize_t n = next(input, out, room);

	if (n < 0)
		return failed(input, "read", err);
	input->at += n;
	*got = (size_t)n;
	return input->kept >= 0 && !input->again ? keep(input, out, *got, err) : CODE_OK;
}

/* The mark, if there is one, is passed over for good. */
static enum code read_first(struct input *input, struct err *err)
{
	struct span text = { input->first, 0 };
	size_t got = 1;

	while (got > 0 && text.len < MARK) {
		TRY(read_some(input, input->first + text.len, MARK - text.len, &got, err));
		text.len += got;
	}
	input->ahead = text;
	TRY(utf8_begin(&input->ahead, input->name, err));
	input->from += (off_t)(text.len - input->ahead.len);
	return CODE_OK;
}

enum code input_open(const char *path, struct input **out, struct err *err)
{
	bool from_stdin = strcmp(path, "-") == 0;
	int fd = from_stdin ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC);
	OWN_STRUCT(input) input = NULL;

	if (fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	input = xcalloc(1, sizeof *input);
	*input = (struct input){ .name = from_stdin ? "/dev/stdin" : path, .fd = fd, .kept = -1 };
	input->from = lseek(fd, 0, SEEK_CUR);
	if (input->from < 0) {
		input->from = 0;
		input->kept = memfd_create("input", MFD_CLOEXEC);
		if (input->kept < 0)
			return failed(input, "buffer", err);
	}
	input->at = input->from;
	TRY(read_first(input, err));
	*out = TAKE(input);
	return CODE_OK;
}

void input_close(struct input *input)
{
	if (input == NULL)
		return;
	if (input->kept >= 0)
		close(input->kept);
	if (input->fd != STDIN_FILENO)
		close(input->fd);
	free(input);
}

enum code input_read(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct input *input = ctx;

	if (input->ahead.len == 0)
		return read_some(input, out, room, got, err);
	*got = input->ahead.len < room ? input->ahead.len : room;
	memcpy(out, input->ahead.data, *got);
	input->ahead.data += *got;
	input->ahead.len -= *got;
	return CODE_OK;
}

void input_rewind(struct input *input)
{
	input->again = true;
	input->at = input->from;
}
