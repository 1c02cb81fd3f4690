/* SPDX-License-Identifier: Apache-2.0 */
/* A tree of accounts. One lock guards its shape and the counts of connections. The other counts change with every call,
 * and are only atomic. */
#include "grpc/account.h"

#include "base/arena.h"

#include <pthread.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct account *)a)->name, ((const struct account *)b)->name);
}

static struct account *find_or_add(struct account *parent, const char *name)
{
	struct account **found = tfind(&(struct account){ .name = name }, &parent->children, by_name), *child;

	if (found != NULL)
		return *found;
	child = xcalloc(1, sizeof *child + strlen(name) + 1);
	child->name = strcpy((char *)(child + 1), name);
	child->parent = parent;
	if (tsearch(child, &parent->children, by_name) == NULL)
		out_of_memory(0);
	return child;
}

struct account *account_open(struct account *root, const char *group, const char *name)
{
	struct account *account;

	pthread_mutex_lock(&lock);
	account = find_or_add(group != NULL ? find_or_add(root, group) : root, name);
	account_charge(account, RESOURCE_CONNECTIONS, 1);
	pthread_mutex_unlock(&lock);
	return account;
}

void account_close(struct account *account)
{
	pthread_mutex_lock(&lock);
	account_charge(account, RESOURCE_CONNECTIONS, -1);
	while (account->parent != NULL && account_used(account, RESOURCE_CONNECTIONS) == 0) {
		struct account *parent = account->parent;

		tdelete(account, &parent->children, by_name);
		free(account);
		account = parent;
	}
	pthread_mutex_unlock(&lock);
}

void account_charge(struct account *account, enum resource resource, ptrdiff_t amount)
{
	for (; account != NULL; account = account->parent)
		atomic_fetch_add_explicit(&account->used[resource], amount, memory_order_relaxed);
}
