/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_AUDIT_VERIFY_H
#define API_CALL_AUDIT_VERIFY_H

#include "api/call/audit_record.h"
#include "base/err.h"

/* Verifies the hash chain of an audit log (audit_record.h). The rule: each record follows the previous one, unless a
 * chained record states why it does not. A statement is reported as a gap. Everything else is a break. */

struct audit_place {
	const char *file;
	uint64_t line;
};

struct audit_verifier {
	/* Set by the caller; the rest starts as zeros. */
	void (*report)(void *ctx, struct audit_place place, bool is_break, const char *text);
	void *ctx;
	const char *after;         /* the link that must precede the first record, or NULL */
	const char *const *wanted; /* links that the log must contain; ends with NULL */

	uint64_t records, unchained, lost, gaps, breaks;
	uint64_t found;             /* bit i: wanted[i] was seen */
	char first[AUDIT_LINK + 1]; /* the link that precedes the first record */
	struct audit_record last;

	/* Unchained records, which the next chained record can justify. */
	uint64_t n_pending;
	struct audit_place pending_at;
	uint64_t *recent; /* the beginnings of the most recent links */
};

/* Takes the next line, without its newline. `place.file` must stay valid. */
void audit_verify_line(struct audit_verifier *verifier, struct audit_place place, const char *line, size_t len);
void audit_verify_end(struct audit_verifier *verifier); /* after the last line */

/* Whether one of the last 65,536 records has this link. */
bool audit_verify_saw(const struct audit_verifier *verifier, const char *link);
void audit_verifier_done(struct audit_verifier *verifier);

#endif
