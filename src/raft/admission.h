/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_ADMISSION_H
#define RAFT_ADMISSION_H

#include "raft/replica_inside.h"

/* From any thread. Turns on the optional behavior of the command that all members support. */
void admission_enable_features(struct replica *replica, Pb__Command *command);
bool admission_has_feature(struct replica *replica, uint64_t feature); /* all members have it; from any thread */
/* From any thread. UNAVAILABLE: the command may not be proposed now. */
enum code admission_check(struct replica *replica, const Pb__Command *command, struct err *err);
/* Under the lock: the features from the member's last report, or else from its row. */
uint64_t admission_features(const struct replica *replica, const Pb__Member *member);
/* The features in the rows of all members. The log and the state may depend on them. */
uint64_t admission_required_features(const struct replica *replica);
void admission_check_version(const struct replica *replica); /* exits if this version lacks one of them */

#endif
