/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_AUDIT_CHAIN_H
#define API_CALL_AUDIT_CHAIN_H

#include "api/call/audit_record.h"
#include "base/err.h"
#include "base/own.h"

/* Links the records of the audit log in a hash chain (audit_record.h), and keeps the chain's end in the data directory.
 * Whatever interrupts the chain, such as a crash or a full disk, is stated in the next record. An untouched log
 * therefore verifies, and a gap without such a statement is tampering. */

struct audit_chain;

/* Continues the chain of this data directory: each later record gets its link. Call it once in a process. If `enabled`
 * is false, a chain that exists is ended with one more record, and `*out` can be NULL. */
enum code audit_chain_open(const char *data_dir, bool enabled, struct audit_chain **out, struct err *err);
void audit_chain_close(struct audit_chain *chain); /* accepts NULL */

/* Describes the next record that the server will write: its `previous`, `unconfirmed` and `after_power_loss`. */
enum code audit_chain_end(const char *data_dir, struct audit_record *out, struct err *err);

OWNABLE_STRUCT(audit_chain, audit_chain_close)

#endif
