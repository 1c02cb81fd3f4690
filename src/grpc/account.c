/* SPDX-License-Identifier: Apache-2.0 */
/* A tree of accounts. One lock guards its shape and the counts of connections. The other counts change with every call,
 * and are only atomic. */
#include "grpc/account.h"

#include "base/arena.h"
#include "base/sum.h"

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
	child->key = sum_add((uintptr_t)&lock, name, strlen(name)) | 1; /* the address differs from run to run */
	if (tsearch(child, &parent->children, by_name) == NULL)
		out_of_memory(0);
	return child;
}

struct account *account_open_path(struct account *root, const char *const *names, size_t n)
{
	struct account *account = root;

	pthread_mutex_lock(&lock);
	for (size_t i = 0; i < n; i++)
		account = find_or_add(account, names[i]);
	account_charge(account, RESOURCE_CONNECTIONS, 1);
	pthread_mutex_unlock(&lock);
	return account;
}

struct account *account_open(struct account *root, const char *group, const char *name)
{
	const char *names[] = { group, name };

	return group != NULL ? account_open_path(root, names, 2) : account_open_path(root, &name, 1);
}

struct owner account_owner(const struct account *account)
{
	struct owner owner = { 0 };

	for (; account != NULL && account->parent != NULL; account = account->parent) {
		memmove(owner.keys + 1, owner.keys, sizeof owner.keys - sizeof owner.keys[0]);
		owner.keys[0] = account->key;
	}
	return owner;
}

void account_close(struct account *account)
{
	pthread_mutex_lock(&lock);
	account_charge(account, RESOURCE_CONNECTIONS, -1);
	while (account->parent != NULL && account_used(account, RESOURCE_CONNECTIONS) == 0) {
		struct account *parent = account->parent;

		tdelete(account, &parent->children, by_name);
		free(account->data);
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
