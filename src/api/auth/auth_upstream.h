/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_AUTH_UPSTREAM_H
#define API_AUTH_AUTH_UPSTREAM_H

#include "api/call/call.h"
#include "store/view.h"

/* Could the caller's SVID come from a node CA that was created after the backup, and is in no CA journal (V4)? All of
 * these conditions must hold:
 *
 * - The upstream CA of a journal's CA issued the signing CA directly. An upstream CA that was renewed counts too, if it
 *   has the same subject and the same place in the chain.
 * - That upstream CA is not a SPIRE server or another cluster, which also issues the CAs of other nested servers.
 * - No CA of a node is above the signing CA, as it would be above a downstream CA.
 * - The signing CA is not older than the CAs that existed when the record's SVID was issued.
 *
 * The caller must have a verified chain. Taints are not checked here. */
enum code auth_is_from_lost_ca(struct call *call, struct view *view, const struct agent_record *record, bool *out);

#endif
