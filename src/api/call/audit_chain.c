/* SPDX-License-Identifier: Apache-2.0 */
/* The state file is overwritten before and after each record. So after a kill it tells whether the last record is in
 * doubt. It is not synced, and a power failure can leave it behind the log or ahead of it.
 *
 * The file begins with the last link, which is all that release 0.2.0 reads and writes. The rest is valid only if it
 * repeats that link. */
#include "api/call/audit_chain.h"

#include "base/arena.h"
#include "base/file.h"
#include "base/file_access.h"
#include "base/log.h"
#include "base/log_output.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define FILE_NAME "audit.chain"

enum {
	STATE_SIZE = 512, /* one sector, so that a write is atomic */
	BOOT_ID_LEN = 36,
	TAIL_BYTES = 4 << 20,
};

struct state {
	struct audit_record next;      /* what the next record says about its predecessors */
	struct log_position log;       /* of the last record */
	char boot_id[BOOT_ID_LEN + 1]; /* of the machine, while a server runs */
};

struct audit_chain {
	int fd;
	bool enabled;
	struct state state, written; /* `written` applies if the record that is being written succeeds */
};

static void read_boot_id(char out[BOOT_ID_LEN + 1])
{
	int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);

	out[fd >= 0 && file_pread(fd, out, BOOT_ID_LEN, 0) == BOOT_ID_LEN ? BOOT_ID_LEN : 0] = '\0';
	if (fd >= 0)
		close(fd);
}

/* --- the state file --- */

static bool save(int fd, const struct state *state)
{
	const struct audit_record *next = &state->next;
	char text[STATE_SIZE];
	int len = snprintf(text, sizeof text, "%s\n%s,%s,%s,%d,%d,%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",%" PRIu64,
			   next->previous, next->previous, next->unconfirmed, state->boot_id, next->after_power_loss,
			   next->after_pause, next->lost, next->file_record, state->log.inode, state->log.size);

	memset(text + len, ' ', sizeof text - (size_t)len);
	text[sizeof text - 1] = '\n';
	return file_pwrite(fd, text, sizeof text, 0);
}

static const char *next_word(char **rest)
{
	return *rest != NULL ? strsep(rest, ",") : "";
}

static uint64_t next_number(char **rest)
{
	return strtoull(next_word(rest), NULL, 10);
}

static void parse_details(char *rest, struct state *state)
{
	struct audit_record *next = &state->next;
	char boot_id[BOOT_ID_LEN + 1];

	if (strcmp(next_word(&rest), next->previous) != 0)
		return;
	snprintf(next->unconfirmed, sizeof next->unconfirmed, "%s", next_word(&rest));
	snprintf(state->boot_id, sizeof state->boot_id, "%s", next_word(&rest));
	next->after_power_loss = next_number(&rest) != 0;
	next->after_pause = next_number(&rest) != 0;
	next->lost = next_number(&rest);
	next->file_record = next_number(&rest);
	state->log.inode = next_number(&rest);
	state->log.size = next_number(&rest);
	if (!audit_is_link(next->unconfirmed, strlen(next->unconfirmed)))
		next->unconfirmed[0] = '\0';
	read_boot_id(boot_id);
	next->after_power_loss |= state->boot_id[0] != '\0' && strcmp(state->boot_id, boot_id) != 0;
}

/* A power failure soon after the file's creation can leave it empty or full of zeros. */
static enum code load(int fd, const char *path, struct state *state, struct err *err)
{
	char text[STATE_SIZE + 1] = { 0 };
	ssize_t len = file_pread(fd, text, STATE_SIZE, 0);

	*state = (struct state){ .next.previous = AUDIT_NO_LINK };
	if (len < 0)
		return err_errno(err, CODE_FAILED_PRECONDITION, errno, "read", path);
	if (text[0] == '\0')
		return CODE_OK;
	if (!audit_is_link(text, AUDIT_LINK))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" does not contain the last hash of the audit log chain; move the file away to "
			       "start a new chain",
			       path);
	memcpy(state->next.previous, text, AUDIT_LINK);
	parse_details(text + AUDIT_LINK + 1, state);
	return CODE_OK;
}

static enum code open_state(const char *data_dir, int flags, int *fd, struct state *state, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = arena_printf(arena, "%s/" FILE_NAME, data_dir);
	enum code rc;

	*fd = open(path, (flags & ~O_CREAT) | O_CLOEXEC);
	if (*fd < 0 && errno == ENOENT && (flags & O_CREAT)) {
		*fd = open(path, flags | O_EXCL | O_CLOEXEC, 0600);
		if (*fd >= 0)
			file_give(*fd, path);
	}
	if (*fd < 0)
		return (flags & O_CREAT) ? file_access_error(err, CODE_FAILED_PRECONDITION, errno, "open", path)
					 : err_errno(err, CODE_FAILED_PRECONDITION, errno, "open", path);
	rc = load(*fd, path, state, err);
	if (rc == CODE_OK && (flags & O_CREAT) && !save(*fd, state))
		rc = err_errno(err, CODE_FAILED_PRECONDITION, errno, "write", path);
	if (rc != CODE_OK)
		close(*fd);
	return rc;
}

enum code audit_chain_end(const char *data_dir, struct audit_record *out, struct err *err)
{
	struct state state;
	int fd;

	TRY(open_state(data_dir, O_RDONLY, &fd, &state, err));
	close(fd);
	*out = state.next;
	return CODE_OK;
}

/* --- records --- */

static bool is_sealing(const struct audit_chain *chain)
{
	return chain->enabled || !chain->state.next.after_pause;
}

static void before_write(void *ctx, struct buf *line, struct log_position position)
{
	struct audit_chain *chain = ctx;
	struct audit_record record = chain->state.next;
	bool same_file = position.inode == chain->state.log.inode && position.size > chain->state.log.size;
	struct state in_doubt;

	if (!is_sealing(chain))
		return;
	record.file_record = position.inode == 0 ? 0 : same_file ? record.file_record + 1 : 1;
	record.before_pause = !chain->enabled;
	audit_record_seal(line, &record);

	chain->written = chain->state;
	chain->written.log = position;
	chain->written.next =
		(struct audit_record){ .file_record = record.file_record, .after_pause = record.before_pause };
	memcpy(chain->written.next.previous, record.link, AUDIT_LINK);

	/* Either this record reaches the log, or the next record must make all its statements again. */
	in_doubt = chain->state;
	memcpy(in_doubt.next.previous, record.link, AUDIT_LINK);
	memcpy(in_doubt.next.unconfirmed, record.previous, AUDIT_LINK + 1);
	save(chain->fd, &in_doubt);
}

static void after_write(void *ctx, bool written, uint64_t lost)
{
	struct audit_chain *chain = ctx;

	if (!is_sealing(chain))
		return;
	if (written)
		chain->state = chain->written;
	chain->state.next.lost = lost;
	save(chain->fd, &chain->state);
}

/* Finds the last record in `tail`. Release 0.2.0 did not number its records, so they are counted. */
static bool find_last_record(struct buf *tail, struct audit_record *last)
{
	const char *line = buf_text(tail), *end;
	struct audit_record record;

	*last = (struct audit_record){ 0 };
	for (size_t left = tail->len; (end = memchr(line, '\n', left)) != NULL; line = end + 1) {
		if (audit_record_read(line, (size_t)(end - line), &record) == AUDIT_INTACT) {
			if (record.file_record == 0)
				record.file_record = last->file_record + 1;
			*last = record;
		}
		left -= (size_t)(end - line) + 1;
	}
	return last->file_record > 0;
}

/* The log file knows more than the state file: which chain a new data directory continues, whether the record in doubt
 * was written, and how many records the file has. A new file can have the inode of a deleted one. */
static void learn_from_log(struct state *state)
{
	OWN_BUF tail = { 0 };
	struct log_position end = log_read_tail(TAIL_BYTES, &tail);
	struct audit_record last, *next = &state->next;

	if (!find_last_record(&tail, &last)) {
		if (end.size == tail.len)
			state->log = (struct log_position){ 0 };
		return;
	}
	if (strcmp(next->previous, AUDIT_NO_LINK) == 0) {
		memcpy(next->previous, last.link, AUDIT_LINK);
		next->after_pause = last.before_pause;
	}
	if (strcmp(next->previous, last.link) == 0)
		next->unconfirmed[0] = '\0';
	next->file_record = last.file_record;
	state->log = (struct log_position){ end.inode, end.size > 0 ? end.size - 1 : 0 };
}

enum code audit_chain_open(const char *data_dir, bool enabled, struct audit_chain **out, struct err *err)
{
	struct audit_chain chain = { .enabled = enabled };
	struct err ignored = { 0 };

	*out = NULL;
	if (enabled)
		TRY(open_state(data_dir, O_RDWR | O_CREAT, &chain.fd, &chain.state, err));
	else if (open_state(data_dir, O_RDWR, &chain.fd, &chain.state, &ignored) != CODE_OK)
		return CODE_OK;
	if (!enabled && strcmp(chain.state.next.previous, AUDIT_NO_LINK) == 0)
		chain.state.next.after_pause = true;
	if (!is_sealing(&chain)) {
		close(chain.fd);
		return CODE_OK;
	}
	learn_from_log(&chain.state);
	read_boot_id(chain.state.boot_id);
	save(chain.fd, &chain.state);
	*out = xmemdup(&chain, sizeof chain);
	log_seal_install(&(struct log_seal){ before_write, after_write, *out }, chain.state.next.lost);
	if (!enabled)
		log_record(RECORD_CHAIN_ENDS, (const struct log_pair[]){ KV("type", "audit"), { 0 } });
	return CODE_OK;
}

void audit_chain_close(struct audit_chain *chain)
{
	struct err ignored = { 0 };
	struct state state;
	uint64_t lost;

	if (chain == NULL)
		return;
	lost = log_seal_remove();
	if (load(chain->fd, FILE_NAME, &state, &ignored) == CODE_OK) { /* the file knows of a write that is blocked */
		state.next.lost = lost;
		state.boot_id[0] = '\0';
		save(chain->fd, &state);
	}
	close(chain->fd);
	free(chain);
}
