/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_AUDIT_CHAIN_H
#define API_CALL_AUDIT_CHAIN_H

#include "base/err.h"
#include "base/own.h"

#include <stddef.h>

/* Records of the audit log that hold on to each other. A record's line ends with a field "chain": the link of the record before, "-",
 * and its own. That is the SHA-256 of two texts in hex, one behind the other: the link before, and the SHA-256 of the line without that
 * field and without its end. So a byte that is changed and a record that is taken out, put in or moved is found by whoever has the log
 * alone; what is missing at its end, by the last link, which the server keeps in its data directory. */

enum { AUDIT_LINK = 64 };

struct audit_chain;

/* Goes on behind the last record that this data directory knows of; from now on each record gets its link. One for a process. */
enum code audit_chain_open(const char *data_dir, struct audit_chain **out, struct err *err);
void audit_chain_close(struct audit_chain *chain); /* NULL is fine */

/* The last link that a server has written, "" if there is none yet. */
enum code audit_chain_last(const char *data_dir, char link[AUDIT_LINK + 1], struct err *err);

enum audit_line {
	AUDIT_NONE,    /* no record */
	AUDIT_LOOSE,   /* a record without a link, before the first one that has one */
	AUDIT_FIRST,   /* the first one with a link here, as it was written; what it follows is elsewhere */
	AUDIT_FOLLOWS, /* it is as it was written, and behind the one before, or it is the first one of all */
	AUDIT_BROKEN,  /* it is not, or it does not follow the one before */
};

/* Lines of a log in their order, without their ends. `link`: "" before the first one; that of the last record afterwards. */
enum audit_line audit_chain_read(char link[AUDIT_LINK + 1], const char *line, size_t len);

OWNABLE_STRUCT(audit_chain, audit_chain_close)

#endif
