/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_ACCOUNT_H
#define GRPC_ACCOUNT_H

#include <stdatomic.h>
#include <stddef.h>

/* Hierarchical accounting of what the callers of a gRPC server use. A charge to an account also counts for all of its
 * ancestors. Each program compares the counts with its own limits (server/quota.h, agent/serve/caller.h).
 * Thread-safe. */

enum resource { RESOURCE_CONNECTIONS, RESOURCE_CALLS, RESOURCE_WATCHES, RESOURCE_BYTES, RESOURCES };

struct account { /* zero-initialized, it is a root */
	const char *name;
	struct account *parent;
	void *children; /* a tsearch tree */
	atomic_ptrdiff_t used[RESOURCES];
};

/* Charges one connection to the account `name` below `root`, or below root's child `group` if that is not NULL. An
 * account exists for as long as it has a connection. */
struct account *account_open(struct account *root, const char *group, const char *name);
void account_close(struct account *account); /* releases that connection */

/* A negative amount is a refund. A NULL account counts nothing. */
void account_charge(struct account *account, enum resource resource, ptrdiff_t amount);

static inline ptrdiff_t account_used(const struct account *account, enum resource resource)
{
	return atomic_load_explicit(&account->used[resource], memory_order_relaxed);
}

#endif
