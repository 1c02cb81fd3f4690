/* SPDX-License-Identifier: Apache-2.0 */
/* A reloaded configuration is freed when it has been replaced, and its last reader is done. */
#include "base/arena_defer.h"
#include "lib/test.h"
#include "server/loaded_config.h"

static int n_freed;

static void count_free(void *arg __attribute__((unused)))
{
	n_freed++;
}

static const struct config *reload(struct server *server)
{
	struct arena *arena = arena_new();
	const struct config *config = arena_zalloc(arena, sizeof *config);

	arena_defer(arena, count_free, NULL);
	server_set_loaded(server, config, arena);
	return config;
}

TEST(a_configuration_lives_as_long_as_its_readers)
{
	static const struct config started;
	static struct server server = { .config = &started };
	struct arena *reader = arena_new(), *heir = arena_new();
	const struct config *first;

	CHECK(server_loaded(&server, reader) == &started);
	first = reload(&server);
	CHECK(server_loaded(&server, reader) == first);
	for (int i = 0; i < 10; i++)
		reload(&server);
	CHECK_NUM(n_freed, 9); /* all but the first and the current one */
	arena_absorb(heir, reader);
	CHECK_NUM(n_freed, 9);
	arena_free(heir);
	CHECK_NUM(n_freed, 10);
	server_set_loaded(&server, NULL, NULL);
	CHECK_NUM(n_freed, 11);
}
