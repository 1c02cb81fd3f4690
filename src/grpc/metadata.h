/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_METADATA_H
#define GRPC_METADATA_H

/* Metadata of this server's own, beside gRPC's (docs/design/spire-api.md, "Trefoil's own metadata"). */

#define METADATA_REQUEST_ID NAME "-request-id"
#define METADATA_REQUEST_KEEP NAME "-request-keep"
#define METADATA_MIN_REVISION NAME "-min-revision"
#define METADATA_NODE NAME "-node"
#define METADATA_CHANGE NAME "-change" /* a caller's calls with the same value are one change in the history */
#define METADATA_LOAD NAME "-load"     /* the same for test load, which must not displace the CLI's changes */
#define METADATA_NOTE NAME "-note"     /* for the history: UTF-8, percent-encoded */
#define METADATA_IF_SERIAL NAME "-if-serial" /* DeleteAgent: only if the agent still has the SVID with this serial */
#define METADATA_VALID_UNTIL NAME "-valid-until" /* "true": an agent's expiry is that of agent_valid_until */
#define METADATA_LAST_PAGE NAME "-last-page"     /* "true": a short last page of a list has no token */
#define METADATA_REINSTATE NAME "-reinstate" /* AppendBundle: "true" also adds revoked authorities */
#define METADATA_SERVERS NAME "-servers" /* from an agent: all addresses that it can dial, separated by commas */
#define METADATA_REPEAT NAME "-repeat"   /* from an agent: it can answer a challenge that begins as follows */
#define REPEAT_CHALLENGE METADATA_REPEAT ":"
#define METADATA_AGENT_VERSION NAME "-agent-version" /* from an agent: it can answer the next challenge too */
#define RETURN_CHALLENGE NAME "-return:"

#define TRAILER_NODE NAME "-node"
#define TRAILER_EPOCH NAME "-epoch"       /* see grpc/epoch.h */
#define TRAILER_REVISION NAME "-revision" /* a lower bound for a read; for a write, its own revision */
#define TRAILER_STALE NAME "-stale"
#define TRAILER_PENDING NAME "-pending"
#define TRAILER_NAMING NAME "-naming"
#define TRAILER_WARNING NAME "-warning"
#define TRAILER_REASON NAME "-reason"   /* of an error: reason_shared, in decimal */
#define TRAILER_OUTCOME NAME "-outcome" /* "unknown": what has failed may have been done, or may yet be */

#endif
