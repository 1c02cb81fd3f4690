/* SPDX-License-Identifier: Apache-2.0 */
/* A large file goes to the disk in steps. */
#include "base/file.h"
#include "lib/fixture.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#define PACED_TEST(name) TEST_WITH(fixture_open, fixture_close, name)

static uint8_t bytes[3 * FILE_SYNC_STEP + 10];
static int steps, step_error;

int sync_file_range(int fd, off_t offset __attribute__((unused)), off_t count __attribute__((unused)),
		    unsigned flags __attribute__((unused)))
{
	CHECK_NUM(lseek(fd, 0, SEEK_END), ++steps * FILE_SYNC_STEP);
	errno = step_error;
	return step_error != 0 ? -1 : 0;
}

/* Returns the errno of the first failed write, or 0. */
static int write_in_parts(size_t part, int error)
{
	int fd = open(path_of("file"), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600), result = 0;

	steps = 0;
	step_error = error;
	for (size_t at = 0; at < sizeof bytes && result == 0; at += part)
		if (!file_pwrite_paced(fd, bytes + at, part < sizeof bytes - at ? part : sizeof bytes - at, at))
			result = errno;
	close(fd);
	return result;
}

PACED_TEST(the_steps_do_not_depend_on_the_size_of_the_writes)
{
	static const size_t parts[] = { 1000, FILE_SYNC_STEP, FILE_SYNC_STEP + 1, sizeof bytes };

	for (size_t i = 0; i < sizeof bytes; i++)
		bytes[i] = (uint8_t)(i % 251);
	for (size_t i = 0; i < 4; i++) {
		struct span written;

		CHECK_NUM(write_in_parts(parts[i], 0), 0);
		CHECK_NUM(steps, 3);
		written = read_path(path_of("file"));
		CHECK(written.len == sizeof bytes && memcmp(written.data, bytes, sizeof bytes) == 0);
	}
}

/* Linux reports a failed write only once, so the final sync would succeed. */
PACED_TEST(a_failed_step_fails_the_write)
{
	CHECK_NUM(write_in_parts(1000, EIO), EIO);
	CHECK_NUM(write_in_parts(1000, ENOSPC), ENOSPC);
	CHECK_NUM(steps, 1);
}

PACED_TEST(a_system_without_the_call_still_gets_the_file)
{
	CHECK_NUM(write_in_parts(1000, ENOSYS), 0);
	CHECK_NUM(read_path(path_of("file")).len, sizeof bytes);
}
