/* SPDX-License-Identifier: Apache-2.0 */
/* A version of the lists never changes, and is freed only at exit, so readers need no lock and no reference count.
 * Only an operator's reload that changes a list adds a version. */
#include "server/admin_ids.h"

#include "server/server.h"

struct admin_ids_version {
	struct admin_ids ids;
	struct arena *arena; /* holds this struct, too */
	struct admin_ids_version *previous;
};

struct admin_ids admin_ids_get(const struct server *server)
{
	const struct admin_ids_version *version = atomic_load_explicit(&server->admin_ids, memory_order_acquire);

	if (version != NULL)
		return version->ids;
	return (struct admin_ids){ server->config->admin_ids, server->config->cluster.admin_ids };
}

bool admin_ids_have(const struct server *server, const char *id)
{
	struct admin_ids ids = admin_ids_get(server);

	return strings_have(&ids.server, id) || strings_have(&ids.cluster, id);
}

static struct strings copy_list(struct strings list, struct arena *arena)
{
	const char **items = arena_alloc(arena, list.n * sizeof *items);

	for (size_t i = 0; i < list.n; i++)
		items[i] = arena_strdup(arena, list.items[i]);
	return (struct strings){ items, list.n };
}

void admin_ids_set(struct server *server, struct admin_ids ids)
{
	struct arena *arena = arena_new();
	struct admin_ids_version *version = arena_alloc(arena, sizeof *version);

	version->ids = (struct admin_ids){ copy_list(ids.server, arena), copy_list(ids.cluster, arena) };
	version->arena = arena;
	version->previous = atomic_load_explicit(&server->admin_ids, memory_order_relaxed);
	atomic_store_explicit(&server->admin_ids, version, memory_order_release);
}

void admin_ids_free(struct server *server)
{
	struct admin_ids_version *version = atomic_exchange(&server->admin_ids, NULL);

	while (version != NULL) {
		struct arena *arena = version->arena;

		version = version->previous;
		arena_free(arena);
	}
}
