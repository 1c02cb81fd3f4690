/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_NODE_REPORT_H
#define AUTHORITY_NODE_REPORT_H

#include "authorities.pb-c.h"
#include "server/server.h"

/* What only this node knows about its authorities, and what `ca rotate` needs to keep its waits short. It is kept in
 * memory. All functions are thread-safe. */

void node_report_jwt_key_created(const char *kid);
void node_report_jwt_signed(const char *kid, int64_t expires_at_s);
void node_report_ca_activated(int64_t now_s);

Pb__AuthorityNode *node_report(const struct server *server, struct arena *arena); /* without the node's name */

#endif
