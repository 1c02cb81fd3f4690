/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SNAPSHOT_DIFF_H
#define STORE_SNAPSHOT_DIFF_H

#include "store/snapshot.h"

/* What a restore into a running cluster would do (apply_restore.c), by a snapshot of that cluster as it is now. */

enum snapshot_action { SNAPSHOT_CREATE, SNAPSHOT_CHANGE, SNAPSHOT_DELETE, SNAPSHOT_ACTIONS };

struct snapshot_change {
	enum snapshot_action action;
	enum snapshot_kind kind; /* BUNDLE, RELATIONSHIP or ENTRY */
	const char *name;        /* the trust domain, or the entry's id */
	struct span bytes;       /* its message: what it would be; what it is, if it would be deleted */
	struct snapshot_change *next;
};

/* Both files are verified, and of this trust domain. The list is in the order of the file, deletions last; NULL: nothing differs. */
enum code snapshot_diff(const char *now, const char *wanted, const char *trust_domain, struct arena *arena, struct snapshot_change **out,
			struct err *err);

#endif
