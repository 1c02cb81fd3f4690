/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_PLACEHOLDER_H
#define CA_PLACEHOLDER_H

#include "base/buf.h"
#include "base/err.h"

/* How a federated trust domain without a valid CA reaches a consumer. Most consumers reject an empty list of CAs, and
 * then keep the previous list. So no consumer gets an empty list:
 *
 * - A message that lists trust domains omits this one: the Workload API, the Delegated Identity API, the SDS resource
 *   with all bundles, and SVIDStore plugins.
 * - A place that the consumer's configuration names gets the placeholder CA: a file, the trust domain's own SDS
 *   resource, and a ClusterTrustBundle.
 *
 * The placeholder is a self-signed CA that never expires. Its key is discarded at once, so it verifies no peer. */

/* The certificate, in DER. Each process creates its own at the first call, and keeps it. Thread-safe. */
enum code placeholder_ca(struct span *out, struct err *err);

#endif
