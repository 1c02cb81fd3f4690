/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_ACCOUNT_H
#define GRPC_ACCOUNT_H

#include "base/owner.h"

#include <stdatomic.h>
#include <stddef.h>

/* Hierarchical accounting of what the callers of a gRPC server use. A charge to an account also counts for all of its
 * ancestors. Each program compares the counts with its own limits (server/quota.h, agent/serve/caller.h).
 * Thread-safe. */

enum resource { RESOURCE_CONNECTIONS, RESOURCE_CALLS, RESOURCE_WATCHES, RESOURCE_BYTES, RESOURCES };

struct account { /* zero-initialized, it is a root */
	const char *name;
	struct account *parent;
	uint64_t key;   /* a hash of the name, and not 0 */
	void *data;     /* the program's; freed with the account */
	void *children; /* a tsearch tree */
	atomic_ptrdiff_t used[RESOURCES];
};

/* Charges one connection to the account `name` below `root`, or below root's child `group` if that is not NULL. An
 * account exists for as long as it has a connection. */
struct account *account_open(struct account *root, const char *group, const char *name);
void account_close(struct account *account); /* releases that connection */

/* Like account_open, for the account that `n` names lead to. */
struct account *account_open_path(struct account *root, const char *const *names, size_t n);

/* Returns the owner for task_set_owner: the account's path below its root, cut to OWNER_LEVELS. The same names give the
 * same owner, also after the account was closed. NULL and a root stand for the program. */
struct owner account_owner(const struct account *account);

/* A negative amount is a refund. A NULL account counts nothing. */
void account_charge(struct account *account, enum resource resource, ptrdiff_t amount);

static inline ptrdiff_t account_used(const struct account *account, enum resource resource)
{
	return atomic_load_explicit(&account->used[resource], memory_order_relaxed);
}

#endif
