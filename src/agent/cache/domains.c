/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the records that federate with each trust domain, so that a sync need not read all records to list them. */
#include "agent/cache/cache.h"

#include <search.h>
#include <stdlib.h>

struct domain {
	const char *name;
	size_t n_records;
	char text[];
};

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct domain *)a)->name, ((const struct domain *)b)->name);
}

static struct domain *find_or_add(struct cache *cache, const char *name)
{
	struct domain **found = tfind(&(struct domain){ name }, &cache->domains, by_name), *domain;

	if (found != NULL)
		return *found;
	domain = xcalloc(1, sizeof *domain + strlen(name) + 1);
	domain->name = memcpy(domain->text, name, strlen(name) + 1);
	if (tsearch(domain, &cache->domains, by_name) == NULL)
		out_of_memory(0);
	cache->domain_changes++;
	return domain;
}

void cache_add_domains(struct cache *cache, const struct record *record)
{
	TEXTS_FOR (name, record->federates_with)
		find_or_add(cache, name)->n_records++;
}

void cache_remove_domains(struct cache *cache, const struct record *record)
{
	TEXTS_FOR (name, record->federates_with) {
		struct domain *domain = find_or_add(cache, name);

		if (--domain->n_records > 0)
			continue;
		tdelete(domain, &cache->domains, by_name);
		free(domain);
		cache->domain_changes++;
	}
}

struct listing {
	const char *except;
	struct buf *out;
};

static void list_domain(const void *node, VISIT visit, void *ctx)
{
	const char *name = (*(struct domain *const *)node)->name;
	struct listing *listing = ctx;

	if ((visit == postorder || visit == leaf) && strcmp(name, listing->except) != 0)
		texts_add(listing->out, "%s", name);
}

const char *cache_list_domains(const struct cache *cache, const char *except, struct buf *out)
{
	twalk_r(cache->domains, list_domain, &(struct listing){ except, out });
	return buf_text(out);
}
