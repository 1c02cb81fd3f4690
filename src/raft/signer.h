/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_SIGNER_H
#define RAFT_SIGNER_H

#include "base/buf.h"
#include "base/err.h"
#include "command.pb-c.h"
#include "config/config.h"

/* What a signer may have changed in the cluster's state: what agents at it need, its own row, its own authorities. More by
 * cluster { signer_permissions }, never the members. */
struct signer {
	uint64_t id;
	const char *name, *node_id, *trust_domain;
	const Pb__Journal *journal; /* of its authorities; NULL: none */
	unsigned permissions;       /* CONFIG_SIGNER_*, as the leader has them */
	Pb__Member *const *members; /* the whole table */
	size_t n_members;
};

enum { SIGNER_NEVER = 1u << 31 };
/* The permissions that the command takes; 0: none; SIGNER_NEVER: there is none for it. */
unsigned signer_needs(const struct signer *signer, const Pb__Command *command);

/* The `boot` of a process's batches. It contains the member's ID, so that a signer cannot send a batch in another
 * member's name. The state would take that member's own batches for repetitions. */
uint64_t signer_origin(uint64_t member, uint64_t random);

/* A Parcel that comes from a signer, for the log: a command that it may not give is replaced by one that the state machine refuses, so
 * that all others in it are carried out and each has its outcome; *refused: how many. FAILED_PRECONDITION: nothing of it can be taken. */
enum code signer_sift(const struct signer *signer, struct span parcel, struct buf *out, unsigned *refused, struct err *err);

#endif
