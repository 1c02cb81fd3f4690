/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_ADMISSION_H
#define RAFT_ADMISSION_H

#include "raft/replica_inside.h"

#define UPGRADE_WAYS                                                                                                   \
	"upgrade every member to " PREVIOUS_RELEASE " before any to " VERSION ", or stop all older members and "       \
	"upgrade them to " VERSION " together"

/* From any thread. UNAVAILABLE: the command may not be proposed now. */
enum code admission_check(struct replica *replica, const Pb__Command *command, struct err *err);
/* Under the lock: the features from the member's last report, or else from its row. */
uint64_t admission_features(const struct replica *replica, const Pb__Member *member);
/* The features that a peer must have. The log and the state may depend on them. */
uint64_t admission_required_features(const struct replica *replica);
const char *admission_upgrade_advice(const struct replica *replica, struct arena *arena); /* if a peer lacks one */
void admission_check_version(const struct replica *replica); /* exits if this version lacks one of them */

#endif
