/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_ACCOUNT_IDENTITY_H
#define API_ATTEST_ACCOUNT_IDENTITY_H

#include "api/call/call.h"
#include "base/id.h"
#include "kube/kube_objects.h"

/* The identity /ns/NAMESPACE/sa/ACCOUNT, which Istio's certificate service and Pod Certificates issue without an agent
 * and without an entry. A refusal is UNAUTHENTICATED. node_bans.h checks the pod's node. */

enum code account_identity(struct call *call, const struct kube_account *account, struct spiffe_id *out);

/* Refuses an ID that has rights on this server, or whose entries all have banned parents. If `ttl_s` is not NULL,
 * lowers it to the shortest TTL of the ID's entries. */
enum code account_identity_check(struct call *call, struct view *view, const char *id, int64_t *ttl_s);

#endif
