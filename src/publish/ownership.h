/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PUBLISH_OWNERSHIP_H
#define PUBLISH_OWNERSHIP_H

#include "server/server.h"

/* Decides whether this cluster may replace what a destination contains. Call these functions before each write of the
 * local bundle to the outside, after the leader has confirmed that this node's state is current.
 *
 * A bundle belongs to another cluster if both conditions hold:
 *
 *   - It has a valid authority that the local bundle lacks, so its readers would lose something.
 *   - It has no authority that this cluster has created or revoked. Being in the local bundle proves nothing, because
 *     clusters can share an upstream root.
 *
 * A restored cluster has forgotten the authorities that it created after the backup. So for ca_ttl after a restore, it
 * may take over any bundle of its trust domain, until it has published to that destination. */

/* FAILED_PRECONDITION: `found` is another cluster's bundle, in any format. `has_published`: this process has had its
 * bundle at that destination. */
enum code ownership_check(const struct server *server, struct reader *reader, struct span found, bool has_published,
			  struct err *err);

/* For a destination that cannot be read. FAILED_PRECONDITION: this server seems to run with the configuration of
 * another one, as in a trial beside SPIRE. Waits. */
enum code ownership_check_unread(const struct server *server, struct reader *reader, struct err *err);

#endif
