/* SPDX-License-Identifier: Apache-2.0 */
/* The link is made under the lock of the log, so the chain has the order of its lines. It is kept before the line is written: a line
 * that is lost on a full disk is one that is missing. Nothing is synced: a power cut, or a kill just between the two, can leave the
 * log and the last link at different records, which then reads as a break at the next start. */
#include "api/call/audit_chain.h"

#include "base/arena.h"
#include "base/file.h"
#include "base/json_writer.h"
#include "base/log.h"
#include "base/log_seal.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/sha.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define FILE_NAME "audit.chain"
#define TEXT_FIELD " chain="
#define JSON_FIELD ",\"chain\":\""
#define JSON_END "\"}"
#define HEX "0123456789abcdef"
#define BEGINNING "0000000000000000000000000000000000000000000000000000000000000000" /* the link before the first one */

struct audit_chain {
	int fd;
	char last[AUDIT_LINK + 1];
};

static void put_hash(struct buf *out, const void *data, size_t len)
{
	uint8_t hash[SHA256_DIGEST_LENGTH];

	SHA256(data, len, hash);
	buf_hex(out, hash, sizeof hash);
}

static void follow(char link[AUDIT_LINK + 1], const void *line, size_t len)
{
	OWN_BUF both = { 0 }, next = { 0 };

	buf_puts(&both, link);
	put_hash(&both, line, len);
	put_hash(&next, both.data, both.len);
	memcpy(link, buf_text(&next), AUDIT_LINK + 1);
}

/* --- writing --- */

static void seal(void *ctx, struct buf *line)
{
	struct audit_chain *chain = ctx;
	bool json = line->data[0] == '{';
	char links[2 * AUDIT_LINK + 2]; /* PREVIOUS-OWN */

	memcpy(links, chain->last, AUDIT_LINK);
	links[AUDIT_LINK] = '-';
	follow(chain->last, line->data, line->len - 1);
	(void)!pwrite(chain->fd, chain->last, AUDIT_LINK, 0); /* over bytes that are there; the next record does it again */
	memcpy(links + AUDIT_LINK + 1, chain->last, AUDIT_LINK + 1);
	line->len -= json ? 2 : 1;
	if (json)
		json_write(line, J_STR("chain", links), J_END_OBJECT);
	else
		buf_printf(line, TEXT_FIELD "%s", links);
	buf_put(line, '\n');
}

static enum code open_file(const char *data_dir, int flags, int *fd, char link[AUDIT_LINK + 1], struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = arena_printf(arena, "%s/" FILE_NAME, data_dir);
	ssize_t n;

	*fd = open(path, flags | O_CLOEXEC, 0600);
	if (*fd < 0)
		return err_errno(err, CODE_FAILED_PRECONDITION, errno, "open", path);
	n = file_pread(*fd, link, AUDIT_LINK, 0);
	link[AUDIT_LINK] = '\0';
	if (n == 0) {
		memcpy(link, BEGINNING, AUDIT_LINK);
		if ((flags & O_CREAT) == 0 || file_pwrite(*fd, link, AUDIT_LINK, 0))
			return CODE_OK;
		n = -1;
	}
	if (n == AUDIT_LINK && strspn(link, HEX) == AUDIT_LINK)
		return CODE_OK;
	close(*fd);
	return n < 0 ? err_errno(err, CODE_FAILED_PRECONDITION, errno, "read or write", path)
		     : err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" does not contain the last hash of the audit log chain; move the file away to "
			       "start a new chain",
			       path);
}

enum code audit_chain_open(const char *data_dir, struct audit_chain **out, struct err *err)
{
	struct audit_chain chain;

	TRY(open_file(data_dir, O_RDWR | O_CREAT, &chain.fd, chain.last, err));
	*out = xmalloc(sizeof **out);
	**out = chain;
	log_seal_records(seal, *out);
	return CODE_OK;
}

void audit_chain_close(struct audit_chain *chain)
{
	if (chain == NULL)
		return;
	log_seal_records(NULL, NULL);
	close(chain->fd);
	free(chain);
}

/* --- reading --- */

enum code audit_chain_last(const char *data_dir, char link[AUDIT_LINK + 1], struct err *err)
{
	int fd;

	TRY(open_file(data_dir, O_RDONLY, &fd, link, err));
	close(fd);
	if (strcmp(link, BEGINNING) == 0)
		link[0] = '\0';
	return CODE_OK;
}

/* Quotes within a value are escaped in both forms, so no text of a caller can look like this. */
static bool is_record(const char *line, size_t len)
{
#define BOTH_FORMS(msg) " msg=\"" msg "\" ", "\"msg\":\"" msg "\""
	static const char *const marks[] = { BOTH_FORMS(RECORD_CALL), BOTH_FORMS(RECORD_LOG_LEVEL),
					     BOTH_FORMS(RECORD_REGISTRAR) };
#undef BOTH_FORMS

	for (size_t i = 0; i < sizeof marks / sizeof marks[0]; i++)
		if (memmem(line, len, marks[i], strlen(marks[i])) != NULL)
			return true;
	return false;
}

/* Where the field with the links begins, and the two; NULL: there is none. */
static const char *find_links(const char *line, size_t len, char before[AUDIT_LINK + 1], char own[AUDIT_LINK + 1])
{
	bool json = len > 0 && line[0] == '{';
	const char *field = json ? JSON_FIELD : TEXT_FIELD, *end = json ? JSON_END : "", *at, *links;
	size_t rest = strlen(field) + 2 * AUDIT_LINK + 1 + strlen(end);

	if (len <= rest)
		return NULL;
	at = line + len - rest;
	links = at + strlen(field);
	memcpy(before, links, AUDIT_LINK);
	memcpy(own, links + AUDIT_LINK + 1, AUDIT_LINK);
	before[AUDIT_LINK] = own[AUDIT_LINK] = '\0';
	return memcmp(at, field, strlen(field)) == 0 && links[AUDIT_LINK] == '-' &&
			       memcmp(line + len - strlen(end), end, strlen(end)) == 0
		       ? at
		       : NULL;
}

enum audit_line audit_chain_read(char link[AUDIT_LINK + 1], const char *line, size_t len)
{
	char before[AUDIT_LINK + 1], own[AUDIT_LINK + 1], made[AUDIT_LINK + 1];
	OWN_BUF bare = { 0 };
	const char *field;
	bool first = link[0] == '\0', follows;

	if (!is_record(line, len))
		return AUDIT_NONE;
	field = find_links(line, len, before, own);
	if (field == NULL)
		return first ? AUDIT_LOOSE : AUDIT_BROKEN;
	buf_append(&bare, line, (size_t)(field - line));
	if (line[0] == '{')
		buf_put(&bare, '}');
	memcpy(made, before, sizeof made);
	follow(made, bare.data, bare.len);
	follows = strcmp(before, first ? BEGINNING : link) == 0;
	memcpy(link, own, AUDIT_LINK + 1);
	if (strcmp(made, own) != 0 || (!follows && !first))
		return AUDIT_BROKEN;
	return follows ? AUDIT_FOLLOWS : AUDIT_FIRST;
}
