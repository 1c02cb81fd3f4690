/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_AUDIT_RECORD_H
#define API_CALL_AUDIT_RECORD_H

#include "base/buf.h"

#include <stdbool.h>

/* The format of a record in the audit log's hash chain. audit_chain.h writes the chain, and audit_verify.h checks it.
 *
 * A record's line ends with the field "chain": the link of the previous record, "-", and its own link. A link is the
 * SHA-256 of two hexadecimal texts: the previous link, and the SHA-256 of the line without that field and without its
 * newline. The other fields of struct audit_record come just before "chain", so the hash covers them. */

enum { AUDIT_LINK = 64 };
#define AUDIT_NO_LINK "0000000000000000000000000000000000000000000000000000000000000000" /* precedes the first record */

struct audit_record {
	char previous[AUDIT_LINK + 1], link[AUDIT_LINK + 1];
	uint64_t lost;        /* records that could not be written just before this one */
	uint64_t file_record; /* its number in `log_file`, from 1; 0 if the log is not a file */
	/* The server was killed while it wrote the previous record. If that record is absent, this link precedes. */
	char unconfirmed[AUDIT_LINK + 1];
	bool after_power_loss; /* the machine stopped while the server ran, so `previous` can be an older link */
	bool after_pause;      /* the chain was turned off before this record */
	bool before_pause;     /* the chain is turned off after this record */
};

/* Appends the fields of `record` except `lost` to a complete line, and sets record->link. */
void audit_record_seal(struct buf *line, struct audit_record *record);

enum audit_kind {
	AUDIT_OTHER_LINE,
	AUDIT_UNCHAINED, /* a record without a "chain" field at its end */
	AUDIT_MODIFIED,  /* its hash is wrong; only `previous` and `link` are set */
	AUDIT_INTACT,
};

/* Classifies a line, which has no newline. No text that a caller has chosen makes an ordinary line a record. */
enum audit_kind audit_record_read(const char *line, size_t len, struct audit_record *out);

bool audit_is_link(const char *text, size_t len);

#endif
