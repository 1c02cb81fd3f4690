/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_HOLDING_KEY_H
#define PROTO_HOLDING_KEY_H

#include "base/sum.h"

#include <string.h>

/* Stands for an entry in holders.proto, so it is part of the protocols. The upper bits depend only on the SPIFFE ID. */

enum { HOLDINGS_REPORTED_MAX = 10000 };
#define USAGE_IN_USE "in use" /* a value of EntryUsage.state */
#define HOLDER_REVOKED "revoked" /* a value of Holder.state */
#define HOLDING_ID_BITS (~UINT64_C(0) << 20)

static inline uint64_t holding_hash(const char *text)
{
	uint64_t sum = sum_add(0, text, strlen(text));

	return (sum ^ sum >> 32) * UINT64_C(0x9e3779b97f4a7c15);
}

static inline uint64_t holding_key(const char *spiffe_id, const char *entry_id)
{
	return (holding_hash(spiffe_id) & HOLDING_ID_BITS) | holding_hash(entry_id) >> 44;
}

/* For qsort and bsearch, also of structs that begin with a key. */
static inline int holding_key_compare(const void *a, const void *b)
{
	return (*(const uint64_t *)a > *(const uint64_t *)b) - (*(const uint64_t *)a < *(const uint64_t *)b);
}

#endif
