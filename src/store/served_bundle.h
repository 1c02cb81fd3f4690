/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SERVED_BUNDLE_H
#define STORE_SERVED_BUNDLE_H

#include "store/view.h"

/* A stored bundle as agents, workloads, partners and publishers get it. Data from an earlier release, a snapshot or
 * SPIRE can have authorities that fail ca/trust_check.h. They stay in the state, and these functions leave them out.
 * The exception is a root that has issued a node's CA, because no agent could connect without it.
 *
 * They also leave out the JWT keys that have expired (jwt_key_end_s), by the clock of store/expiry.h. */

enum code view_served_bundle(struct view *view, const char *td, struct arena *arena, Pb__Bundle **out, struct err *err);
enum code view_served_blob(struct view *view, const char *td, struct arena *arena, struct span *out, struct err *err);
/* Like view_bundle_version, but also changes when a key expires. */
enum code view_served_version(struct view *view, const char *td, uint64_t *out, struct err *err);

/* *out names the bundle's first authority that fails the check, and says why; "": there is none. */
enum code view_unusable_authority(struct view *view, const char *td, struct arena *arena, const char **out,
				  struct err *err);

void served_bundles_free(void *tree); /* of a reader */

#endif
