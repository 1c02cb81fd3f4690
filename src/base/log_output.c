/* SPDX-License-Identifier: Apache-2.0 */
/* Writes lines to the log's destination. In the server and the agent, only the thread of log_queue.c does so.
 *
 * A line leaves in one write(2) under a lock, so lines never mix. A failed write never stops the process, and never
 * damages the next line. If the file cannot be opened again, lines go to the old file, and the open is retried. */
#include "base/log_output.h"

#include "base/arena.h"
#include "base/file.h"
#include "base/file_access.h"
#include "base/json_writer.h"
#include "base/log_inside.h"
#include "base/metric.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { CHECK_MS = 1000, REPORT_MS = 60 * 1000 };
enum operation { OPERATION_WRITE, OPERATION_OPEN, OPERATION_RENAME, OPERATIONS };

int (*log_file_delegate)(int *fd);

static const char *const operation_names[OPERATIONS] = { "write", "open", "rename" };
static atomic_int failures[OPERATIONS]; /* the errno of the last attempt */

static struct {
	pthread_mutex_t lock;
	int fd;
	char *path; /* NULL: standard output */
	struct log_rotation rotation;
	bool path_is_open; /* `fd` is ours to close */
	bool is_regular;   /* `path` is a regular file */
	bool to_journal;   /* journald reads the lines, and takes a priority off their beginning */
	bool in_line;      /* the last line is incomplete */
	uint64_t size;     /* approximate, since another process can truncate the file */
	int64_t checked_ms;
} output = { .lock = PTHREAD_MUTEX_INITIALIZER, .fd = STDOUT_FILENO };

/* Has its own lock, because a blocked write holds the other one at shutdown. */
static struct {
	pthread_mutex_t lock;
	struct log_seal seal;
	bool removed;
	uint64_t lost;
} records = { .lock = PTHREAD_MUTEX_INITIALIZER };

/* --- failures --- */

bool log_is_failing(char why[LOG_FAILURE_MAX])
{
	for (int operation = 0; operation < OPERATIONS; operation++) {
		int error = failures[operation];
		struct err err = { 0 };

		if (error == 0)
			continue;
		err_errno_text(&err, CODE_UNAVAILABLE, error, operation_names[operation],
			       operation == OPERATION_WRITE ? "log" : "log_file");
		snprintf(why, LOG_FAILURE_MAX, "%.*s", LOG_FAILURE_MAX - 1, err.text);
		return true;
	}
	return false;
}

/* The log cannot report its own failure, so standard error does. */
static void set_result(enum operation operation, int error)
{
	static int64_t reported_ms[OPERATIONS];
	char why[LOG_FAILURE_MAX];
	struct err err = { 0 };

	if (atomic_exchange(&failures[operation], error) == 0 && error == 0)
		return;
	metric_set(metric_get(METRIC_GAUGE, NAME "_log_failing", NULL), log_is_failing(why));
	if (error == 0 || !log_queue_runs() || !log_is_due(&reported_ms[operation], REPORT_MS))
		return;
	file_access_error_text(&err, CODE_UNAVAILABLE, error, operation_names[operation],
			       output.path != NULL ? output.path : "standard output", false);
	fprintf(stderr, "cannot write the log: %s; %s\n", err.text,
		operation == OPERATION_WRITE ? "log lines and audit records are dropped until this is repaired"
					     : "the log goes to the previous file until this is repaired");
}

/* --- the file --- */

/* systemd names the stream that it has connected. A pipe in between is another stream. */
static bool is_journal(const struct stat *st)
{
	const char *stream = getenv("JOURNAL_STREAM");
	char own[48];

	snprintf(own, sizeof own, "%ju:%ju", (uintmax_t)st->st_dev, (uintmax_t)st->st_ino);
	return stream != NULL && strcmp(own, stream) == 0;
}

static void read_tail(size_t max, struct buf *out)
{
	char path[32];
	struct stat st;
	ssize_t len;
	int fd;

	if (fstat(output.fd, &st) != 0 || !S_ISREG(st.st_mode))
		return;
	snprintf(path, sizeof path, "/proc/self/fd/%d", output.fd); /* the descriptor itself is write-only */
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return;
	if ((uint64_t)st.st_size < max)
		max = (size_t)st.st_size;
	buf_reserve(out, max + 1);
	len = file_pread(fd, out->data + out->len, max, (uint64_t)st.st_size - max);
	out->len += len > 0 ? (size_t)len : 0;
	close(fd);
}

static struct log_position next_position(void)
{
	struct stat st;

	if (!output.is_regular || fstat(output.fd, &st) != 0)
		return (struct log_position){ 0 };
	return (struct log_position){ st.st_ino, (uint64_t)st.st_size };
}

struct log_position log_read_tail(size_t max, struct buf *out)
{
	struct log_position end = { 0 };
	struct stat st;

	if (fstat(output.fd, &st) != 0 || !S_ISREG(st.st_mode))
		return end; /* without waiting for the lock, which a write to a full pipe holds */
	pthread_mutex_lock(&output.lock);
	read_tail(max, out);
	end = next_position();
	pthread_mutex_unlock(&output.lock);
	return end;
}

static void use_descriptor(int fd)
{
	OWN_BUF last = { 0 };
	struct stat st = { 0 };

	if (output.path_is_open)
		close(output.fd);
	output.fd = fd;
	output.path_is_open = output.path != NULL;
	output.is_regular = fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && output.path != NULL;
	output.to_journal = is_journal(&st);
	output.size = (uint64_t)st.st_size;
	read_tail(1, &last); /* a crash can have cut the last line */
	output.in_line = last.len == 1 && last.data[0] != '\n';
}

/* Root can be the first to open the file, for example in `validate`. The service must still be able to write it. */
static int open_file(const char *path)
{
	const int flags = O_WRONLY | O_APPEND | O_CLOEXEC | O_CREAT;
	int fd = open(path, flags | O_EXCL, 0640);

	if (fd >= 0)
		file_give(fd, path);
	else if (errno == EEXIST)
		fd = open(path, flags, 0640); /* also for a dangling symbolic link */
	return fd;
}

int log_file_access(const char *path, const struct log_rotation *rotation, int *fd)
{
	if (log_file_delegate != NULL)
		return log_file_delegate(fd);
	if (fd == NULL)
		return log_rotation_move_aside(path, rotation);
	*fd = open_file(path);
	return *fd < 0 ? errno : 0;
}

static int reopen(void)
{
	int fd = -1, error = log_file_access(output.path, &output.rotation, &fd);

	if (error == 0)
		use_descriptor(fd);
	set_result(OPERATION_OPEN, error);
	return error;
}

/* The file at the path is left alone if it is not the one that is open: somebody else has rotated the log. */
static int rotate(void)
{
	struct stat opened, named;
	bool moves = output.is_regular && fstat(output.fd, &opened) == 0 && stat(output.path, &named) == 0 &&
		     opened.st_ino == named.st_ino && opened.st_size > 0;
	int error = moves ? log_file_access(output.path, &output.rotation, NULL) : 0;

	set_result(OPERATION_RENAME, error);
	moves = moves && error == 0;
	error = reopen();
	if (moves && error == 0)
		file_access_copy(output.fd, &opened);
	return error;
}

/* Otherwise a socket or a database would get the number of a closed stream, and with it the log. Writes to these
 * placeholders fail. */
static void reserve_standard_streams(void)
{
	int fd;

	do
		fd = open("/dev/null", O_RDONLY);
	while (fd >= 0 && fd <= STDERR_FILENO);
	if (fd >= 0)
		close(fd);
}

enum code log_output_open(const struct log_options *options, struct err *err)
{
	int fd;

	reserve_standard_streams();
	fd = options->file != NULL ? open_file(options->file) : STDOUT_FILENO;
	if (fd < 0)
		return file_access_error(err, CODE_UNKNOWN, errno, "open", options->file);
	pthread_mutex_lock(&output.lock);
	free(output.path);
	output.path = options->file != NULL ? xstrdup(options->file) : NULL;
	output.rotation = options->rotation;
	use_descriptor(fd);
	for (int operation = 0; operation < OPERATIONS; operation++)
		set_result(operation, 0);
	pthread_mutex_unlock(&output.lock);
	return CODE_OK;
}

void log_to_standard_error(void)
{
	pthread_mutex_lock(&output.lock);
	output.fd = STDERR_FILENO;
	pthread_mutex_unlock(&output.lock);
}

enum code log_reopen(struct err *err)
{
	enum code rc = CODE_OK;
	int error = 0;

	pthread_mutex_lock(&output.lock);
	if (output.path != NULL)
		error = output.rotation.enabled ? rotate() : reopen();
	if (error != 0)
		rc = err_errno(err, CODE_UNKNOWN, error, "open", output.path);
	pthread_mutex_unlock(&output.lock);
	return rc;
}

/* A command that only validates the configuration must not rotate the log of a running server. */
static bool is_full(size_t next_len)
{
	return output.rotation.max_bytes > 0 && output.size + next_len > output.rotation.max_bytes && log_queue_runs();
}

/* Rotates a full file, replaces a deleted one, and retries what has failed. */
static void maintain_file(size_t next_len)
{
	bool failed = failures[OPERATION_OPEN] != 0 || failures[OPERATION_RENAME] != 0;
	struct stat st;

	if (!output.is_regular || (!log_is_due(&output.checked_ms, CHECK_MS) && (failed || !is_full(next_len))) ||
	    fstat(output.fd, &st) != 0)
		return;
	output.size = (uint64_t)st.st_size;
	if (failures[OPERATION_RENAME] != 0 || is_full(next_len))
		rotate();
	else if (failed || st.st_nlink == 0)
		reopen();
}

/* --- lines --- */

static void add_field(struct buf *line, const char *key, const char *text, bool is_number)
{
	bool json = line->data[0] == '{';

	line->len -= json ? 2 : 1;
	if (json && is_number)
		json_write(line, J_RAW(key, text), J_END_OBJECT);
	else if (json)
		json_write(line, J_STR(key, text), J_END_OBJECT);
	else
		buf_printf(line, " %s=%s", key, text);
	buf_put(line, '\n');
}

void log_line_add_text(struct buf *line, const char *key, const char *text)
{
	add_field(line, key, text, false);
}

void log_line_add_number(struct buf *line, const char *key, uint64_t number)
{
	char text[24];

	snprintf(text, sizeof text, "%" PRIu64, number);
	add_field(line, key, text, true);
}

static void prepend(struct buf *line, const char *text)
{
	size_t len = strlen(text);

	buf_reserve(line, len);
	memmove(line->data + len, line->data, line->len);
	memcpy(line->data, text, len);
	line->len += len;
}

/* Takes back the beginning of a line that did not fit on the disk. */
static bool remove_fragment(size_t len)
{
	off_t end = lseek(output.fd, 0, SEEK_CUR);
	struct stat st;

	return fstat(output.fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_size == end && end >= (off_t)len &&
	       ftruncate(output.fd, end - (off_t)len) == 0 && lseek(output.fd, 0, SEEK_END) >= 0;
}

/* Returns 0 or an errno. */
static int write_line(struct buf *line, enum log_level level, int timeout_ms)
{
	static const char *const priorities[] = {
		[LOG_PANIC] = "<2>", [LOG_FATAL] = "<2>", [LOG_ERROR] = "<3>", [LOG_WARN] = "<4>",
		[LOG_INFO] = "<6>",  [LOG_DEBUG] = "<7>", [LOG_TRACE] = "<7>",
	};
	struct pollfd writable = { .fd = output.fd, .events = POLLOUT };
	size_t done = 0;
	int error = 0;

	if (output.to_journal)
		prepend(line, priorities[level]);
	if (output.in_line)
		prepend(line, "\n");
	while (done < line->len && error == 0) {
		ssize_t n = write(output.fd, line->data + done, line->len - done);

		if (n >= 0)
			done += (size_t)n;
		else if (errno == EAGAIN)
			error = poll(&writable, 1, timeout_ms) == 0 ? EAGAIN : 0;
		else if (errno != EINTR)
			error = errno;
	}
	if (done > 0 && (error == 0 || !remove_fragment(done))) {
		output.size += done;
		output.in_line = line->data[done - 1] != '\n';
	}
	return error;
}

/* --- records --- */

/* Returns false if the seal has been removed. */
static bool begin_record(struct buf *line, uint64_t lost_before)
{
	struct log_position position = next_position();
	bool may_write;

	pthread_mutex_lock(&records.lock);
	may_write = !records.removed;
	records.lost += lost_before;
	if (records.lost > 0)
		log_line_add_number(line, LOG_RECORDS_LOST, records.lost);
	if (records.seal.before != NULL)
		records.seal.before(records.seal.ctx, line, position);
	pthread_mutex_unlock(&records.lock);
	return may_write;
}

static void end_record(bool written)
{
	pthread_mutex_lock(&records.lock);
	records.lost = written ? 0 : records.lost + 1;
	if (records.seal.after != NULL)
		records.seal.after(records.seal.ctx, written, records.lost);
	pthread_mutex_unlock(&records.lock);
}

void log_seal_install(const struct log_seal *seal, uint64_t lost)
{
	log_flush(); /* the queued records were logged without the seal */
	pthread_mutex_lock(&records.lock);
	records.seal = *seal;
	records.removed = false;
	records.lost = lost;
	pthread_mutex_unlock(&records.lock);
}

uint64_t log_seal_remove(void)
{
	uint64_t lost;

	log_flush();
	pthread_mutex_lock(&records.lock);
	records.seal = (struct log_seal){ 0 };
	records.removed = true;
	lost = records.lost + log_queue_unwritten_records();
	pthread_mutex_unlock(&records.lock);
	return lost;
}

bool log_output(struct buf *line, enum log_level level, bool record, uint64_t lost_before, int timeout_ms)
{
	enum { ADDED_FIELDS = 320 };
	bool written = false;

	pthread_mutex_lock(&output.lock);
	maintain_file(line->len + (record ? ADDED_FIELDS : 0));
	if (!record || begin_record(line, lost_before)) {
		int error = write_line(line, level, timeout_ms);

		written = error == 0;
		if (record)
			end_record(written);
		set_result(OPERATION_WRITE, error);
	}
	pthread_mutex_unlock(&output.lock);
	return written;
}
