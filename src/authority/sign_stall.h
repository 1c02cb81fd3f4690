/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_SIGN_STALL_H
#define AUTHORITY_SIGN_STALL_H

#include "authority/slots.h"

/* Measures how long this node's signatures of a kind have waited for a plugin (an external KeyManager or
 * CredentialComposer) without any answer. A KeyManager's error counts as no answer. A stall starts with the first
 * unanswered signature and lasts until the plugins answer again, also after the callers have given up. It is reported
 * as PROGRESS_SIGNATURE (base/progress.h). Process-wide and thread-safe. */
enum {
	SIGN_STALL_MS = 2000,         /* other members sign for this node, and stop asking it */
	SIGN_STALL_UNREADY_MS = 5000, /* the node is not ready, unless another member can sign */
};

/* Around each signature that needs a plugin. sign_stall_end returns `rc`, the signature's result. */
void sign_stall_begin(enum authority_kind kind);
enum code sign_stall_end(enum authority_kind kind, enum code rc, const struct err *err);
/* Ends a stall without a successful signature. */
void sign_stall_clear(enum authority_kind kind);

/* Whether other members have lacked one of this node's composers during the current stall. */
void sign_stall_set_unaided(enum authority_kind kind, bool unaided);
bool sign_stall_is_unaided(enum authority_kind kind);

int64_t sign_stall_ms(enum authority_kind kind); /* 0: there is no stall */
bool sign_is_stalled(enum authority_kind kind);  /* for at least SIGN_STALL_MS */
/* The KeyManager's last error during the current stall. OK: there was none. */
enum code sign_stall_error(enum authority_kind kind, struct err *err);
/* Is there a stall that no waiting signature is likely to end? */
bool sign_stall_needs_probe(enum authority_kind kind);

#endif
