/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_WORKLOAD_H
#define GRPC_WORKLOAD_H

#include "grpc/channel_stream.h"
#include "workload.pb-c.h"

/* A client of the SPIFFE Workload API, for the commands and for a nested server. */

/* An X509-SVID of this process. */
struct own_svid {
	struct arena *arena;
	const char *id, *td;        /* spiffe://example.org/x, example.org */
	struct span *chain, *roots; /* DER; the chain begins with the leaf */
	size_t n_chain, n_roots;
	EVP_PKEY *key;
	struct identity *identity; /* the chain and the key, for channel_set_identity */
};
void own_svid_free(struct own_svid *svid); /* NULL is fine */
OWNABLE_STRUCT(own_svid, own_svid_free)

/* Starts FetchX509SVID on a channel to an agent's socket. channel_stream_recv then returns a
 * Pb__WorkloadX509SVIDResponse at once, and another after each change. `deadline_ms` is that of struct channel_call. */
struct channel_stream *workload_watch(struct channel *channel, int64_t deadline_ms);
/* A stream has all SVIDs of its caller. With this header, a caller that uses only one names its hint or its path, as
 * the hexadecimal holding_hash, so that the others do not count as in use. */
#define METADATA_CHOICE NAME "-choice"
/* With this header, FetchX509SVID also has an empty bundle for each federated trust domain without a valid CA. A caller
 * that writes a file for each trust domain needs these names. Libraries would reject such a response. */
#define METADATA_EMPTY_BUNDLES NAME "-empty-bundles"

/* The error of the Workload API's methods for WIT-SVIDs, and of `api fetch wit`. */
#define WORKLOAD_NO_WIT "Trefoil does not support WIT-SVIDs; use X509-SVIDs or JWT-SVIDs"

/* The same for any method of the Workload API. `more` has further metadata, and may be NULL. */
struct channel_stream *workload_call(struct channel *channel, const char *method, const void *request,
				     struct header *more, int64_t deadline_ms);

/* Copies and checks one SVID of a response. INVALID_ARGUMENT: it is malformed, or not in trust domain `td` (NULL:
 * any). */
enum code workload_svid(const Pb__WorkloadX509SVID *from, const char *td, struct own_svid **out, struct err *err);
void workload_wipe(Pb__WorkloadX509SVIDResponse *response); /* erases its private keys */

#endif
