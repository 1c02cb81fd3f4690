/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CLUSTER_HOLDER_QUERY_H
#define API_CLUSTER_HOLDER_QUERY_H

#include "api/call/call.h"
#include "holders.pb-c.h"
#include "store/view.h"

/* What Cluster.Holders and Cluster.Usage share. */

enum { USED_WITHIN_S = 86400, HOLDER_ENTRIES_MAX = 5000 };

struct keyed_entry {
	uint64_t key; /* proto/holding_key.h */
	const char *id, *spiffe_id, *parent_id;
};

struct keyed_entries {
	struct arena *arena;
	struct keyed_entry *items;
	size_t n;
	int64_t longest_ttl_s; /* of the X509-SVIDs of the entries from keyed_entries_add_blob */
};

entry_fn keyed_entries_add; /* `ctx` is a struct keyed_entries */
blob_fn keyed_entries_add_blob;
/* Leaves out the entries that do not exist, or that the caller may not read. */
enum code keyed_entries_read(struct call *call, struct view *view, const char *const *ids, size_t n,
			     struct keyed_entries *out);
/* Sorts the entries, and makes their keys those of the request. */
void keyed_entries_request(struct keyed_entries *entries, Pb__MemberHoldersRequest *request);

/* Passes the calling agent's report to the table, with the agent's entries. */
void holders_receive(struct call *call, struct span holdings);

struct holder_answers {
	const Pb__MemberHolders **items; /* of the members that have answered */
	size_t n;
	Pb__Coverage *coverage;
};
/* Asks all members, and this node. No view may be open. */
enum code holders_ask(struct call *call, const Pb__MemberHoldersRequest *request, struct holder_answers *out);

/* `is_watched`: any use since `since_s` would be known. */
const char *usage_state(const char *problem, uint32_t workloads, int64_t fetched_s, int64_t since_s, bool is_watched);

#endif
