/* SPDX-License-Identifier: Apache-2.0 */
#include "server/loaded_config.h"

#include "base/arena_defer.h"

#include <pthread.h>

struct loaded_config {
	const struct config *config;
	struct arena *arena; /* holds this struct, too */
	atomic_uint refs;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* keeps server->loaded alive while a reader references it */

static void release(void *arg)
{
	struct loaded_config *loaded = arg;

	if (loaded != NULL && --loaded->refs == 0)
		arena_free(loaded->arena);
}

const struct config *server_loaded(const struct server *server, struct arena *arena)
{
	struct loaded_config *loaded;

	pthread_mutex_lock(&lock);
	loaded = server->loaded;
	if (loaded != NULL)
		loaded->refs++;
	pthread_mutex_unlock(&lock);
	if (loaded == NULL)
		return server->config;
	arena_defer(arena, release, loaded);
	return loaded->config;
}

void server_set_loaded(struct server *server, const struct config *config, struct arena *arena)
{
	const struct loaded_config fresh = { config, arena, 1 };
	struct loaded_config *previous;

	pthread_mutex_lock(&lock);
	previous = server->loaded;
	server->loaded = arena != NULL ? arena_memdup(arena, &fresh, sizeof fresh) : NULL;
	pthread_mutex_unlock(&lock);
	release(previous);
}
