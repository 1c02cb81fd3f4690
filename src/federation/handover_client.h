/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_HANDOVER_CLIENT_H
#define FEDERATION_HANDOVER_CLIENT_H

#include "bundle/ca_handover.h"
#include "net/fetch.h"

/* Runs ca_walk_to with the CA handovers of a partner's bundle endpoint. `request` fetches the bundle of that endpoint
 * without verifying it. UNAVAILABLE: the endpoint has failed, so the walk may succeed later. From a task. */
enum code handover_client_walk(struct fetcher *fetcher, const struct fetch_request *request, struct ca_walk walk,
			       Pb__Bundle *offered, struct err *err);

#endif
