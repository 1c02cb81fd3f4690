/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AGENTS_HOLDER_QUERY_H
#define API_AGENTS_HOLDER_QUERY_H

#include "api/call/call.h"
#include "holders.pb-c.h"
#include "store/view.h"

/* What the calls that need the holders share. */

enum { USED_WITHIN_S = 86400, HOLDER_ENTRIES_MAX = 5000 };

struct keyed_entry {
	uint64_t key; /* proto/holding_key.h */
	const char *id, *spiffe_id, *parent_id;
};

struct keyed_entries {
	struct arena *arena;
	struct keyed_entry *items;
	size_t n;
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

/* The members' answers to one question, merged. It has all rows of its holders. */
struct holder_page {
	struct holder_row {
		const Pb__MemberHolder *holder;
		Pb__Holding *holding;
	} *rows; /* by holder, entry and SVID; what a member has signed comes before what an agent says about it */
	size_t n;
	uint32_t next; /* `from_bucket` of the next question; 0: this is the last page */
};
struct holder_page holders_merge(const struct holder_answers *answers, uint32_t from_bucket, struct arena *arena);
size_t holder_rows_at(const struct holder_page *page, size_t from); /* how many rows from there have one holder */
int compare_serials(ProtobufCBinaryData a, ProtobufCBinaryData b);

/* `is_watched`: any use since `since_s` would be known. */
const char *usage_state(const char *problem, uint32_t workloads, int64_t fetched_s, int64_t since_s, bool is_watched);

#endif
