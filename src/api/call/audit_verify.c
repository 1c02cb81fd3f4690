/* SPDX-License-Identifier: Apache-2.0 */
/* One pass, in constant memory. After a break the chain continues from the link that the broken record claims, so one
 * edit is reported once. */
#include "api/call/audit_verify.h"

#include "base/arena.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RECENT = 1 << 16, PREFIX_LEN = 16 };

static uint64_t prefix_of(const char *link)
{
	char prefix[PREFIX_LEN + 1];

	snprintf(prefix, sizeof prefix, "%.*s", PREFIX_LEN, link);
	return strtoull(prefix, NULL, 16);
}

bool audit_verify_saw(const struct audit_verifier *verifier, const char *link)
{
	uint64_t prefix = prefix_of(link);

	for (uint64_t i = 0; i < verifier->records && i < RECENT; i++)
		if (verifier->recent[i] == prefix)
			return true;
	return false;
}

static void remember(struct audit_verifier *verifier, const struct audit_record *record)
{
	if (verifier->recent == NULL) {
		verifier->recent = xcalloc(RECENT, sizeof *verifier->recent);
		memcpy(verifier->first, record->previous, AUDIT_LINK);
	}
	verifier->recent[verifier->records++ % RECENT] = prefix_of(record->link);
	verifier->last = *record;
	for (unsigned i = 0; verifier->wanted != NULL && verifier->wanted[i] != NULL; i++)
		if (strcmp(verifier->wanted[i], record->link) == 0)
			verifier->found |= UINT64_C(1) << i;
}

enum verdict { GAP, BREAK };

__attribute__((format(printf, 4, 5))) static void report(struct audit_verifier *verifier, struct audit_place place,
							 enum verdict verdict, const char *format, ...)
{
	OWN_BUF text = { 0 };
	va_list args;

	va_start(args, format);
	buf_vprintf(&text, format, args);
	va_end(args);
	++*(verdict == BREAK ? &verifier->breaks : &verifier->gaps);
	verifier->report(verifier->ctx, place, verdict == BREAK, buf_text(&text));
}

static bool follows(const struct audit_record *record, const char *link)
{
	return strcmp(record->previous, link) == 0 || strcmp(record->unconfirmed, link) == 0;
}

/* Returns false if the unchained records before `next` are a break. `next` is NULL at the end of the log. */
static bool settle_unchained(struct audit_verifier *verifier, const struct audit_record *next)
{
	uint64_t n = verifier->n_pending;
	bool was_off = next == NULL ? verifier->records == 0 : next->after_pause;
	bool was_cut =
		next != NULL && (next->lost > 0 || next->after_power_loss ||
				 (next->unconfirmed[0] != '\0' && strcmp(next->previous, verifier->last.link) != 0));

	verifier->n_pending = 0;
	if (n == 0)
		return true;
	if (was_off || verifier->last.before_pause || (verifier->records == 0 && follows(next, AUDIT_NO_LINK))) {
		verifier->unchained += n;
		report(verifier, verifier->pending_at, GAP,
		       "%" PRIu64 " record%s from here on cannot be verified, because the chain was off", n,
		       n == 1 ? "" : "s");
	} else if (was_cut && n == 1) {
		report(verifier, verifier->pending_at, GAP, "this record is incomplete, because its write failed");
	} else {
		report(verifier, verifier->pending_at, BREAK,
		       "this record has no chain field at its end, so it was modified or inserted");
		return false;
	}
	return true;
}

static void check_first(struct audit_verifier *verifier, struct audit_place place, const struct audit_record *record)
{
	if (verifier->after != NULL && !follows(record, verifier->after))
		report(verifier, place, BREAK,
		       "the first record does not follow the expected link, so records are missing");
	else if (verifier->after == NULL && record->file_record > 1)
		report(verifier, place, BREAK,
		       "the beginning of the file is missing: this is record %" PRIu64 " of its log file",
		       record->file_record);
}

static void check_order(struct audit_verifier *verifier, struct audit_place place, const struct audit_record *record)
{
	if (strcmp(record->previous, verifier->last.link) == 0)
		return;
	if (follows(record, verifier->last.link))
		report(verifier, place, GAP, "the server was killed before it had written the previous record");
	else if (record->after_power_loss &&
		 (audit_verify_saw(verifier, record->previous) || follows(record, verifier->first) ||
		  (record->unconfirmed[0] != '\0' && audit_verify_saw(verifier, record->unconfirmed))))
		report(verifier, place, GAP,
		       "the machine stopped abruptly, and the chain continues from an earlier record");
	else if (record->after_power_loss)
		report(verifier, place, BREAK,
		       "records are missing before this one; the machine stopped abruptly, which can lose records");
	else if (strcmp(record->previous, AUDIT_NO_LINK) == 0)
		report(verifier, place, BREAK,
		       "a new chain begins here: the files are in the wrong order or from different nodes, or the data "
		       "directory was replaced");
	else
		report(verifier, place, BREAK,
		       "this record does not follow the previous record: records were deleted, inserted or moved");
}

/* Whether the record is intact after the text that journalctl, syslog or a container runtime puts before it. */
static bool has_prefix(const char *line, size_t len)
{
	const char *start =
		line[len - 1] == '}' ? memchr(line, '{', len) : memmem(line, len, "time=\"", strlen("time=\""));
	struct audit_record ignored;

	return start != NULL && audit_record_read(start, len - (size_t)(start - line), &ignored) == AUDIT_INTACT;
}

void audit_verify_line(struct audit_verifier *verifier, struct audit_place place, const char *line, size_t len)
{
	struct audit_record record;
	enum audit_kind kind = audit_record_read(line, len, &record);
	bool is_reported;

	if (kind == AUDIT_OTHER_LINE)
		return;
	if (kind == AUDIT_UNCHAINED) {
		if (verifier->n_pending++ == 0)
			verifier->pending_at = place;
		return;
	}
	is_reported = !settle_unchained(verifier, &record);
	if (kind == AUDIT_MODIFIED && has_prefix(line, len))
		report(verifier, place, BREAK,
		       "text was added before this record; verify the original lines, as from `journalctl -o cat`");
	else if (kind == AUDIT_MODIFIED)
		report(verifier, place, BREAK, "this record was modified");
	else if (!is_reported && verifier->records == 0)
		check_first(verifier, place, &record);
	else if (!is_reported)
		check_order(verifier, place, &record);
	if (record.lost > 0)
		report(verifier, place, GAP, "the server could not write %" PRIu64 " record%s before this one",
		       record.lost, record.lost == 1 ? "" : "s");
	verifier->lost += record.lost;
	remember(verifier, &record);
}

void audit_verify_end(struct audit_verifier *verifier)
{
	settle_unchained(verifier, NULL);
}

void audit_verifier_done(struct audit_verifier *verifier)
{
	free(verifier->recent);
}
