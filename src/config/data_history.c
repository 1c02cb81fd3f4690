/* SPDX-License-Identifier: Apache-2.0 */
#include "config/data_history.h"

#include <openssl/crypto.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

struct version {
	struct version *older;
	char *path, *text;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct version *newest;

static void version_free(struct version *version)
{
	OPENSSL_cleanse(version->text, strlen(version->text));
	free(version->text);
	free(version->path);
	free(version);
}

void data_history_add(const char *path, struct span text)
{
	struct version *added = xmalloc(sizeof *added);
	size_t n = 1;

	added->path = xstrdup(path);
	added->text = xcalloc(1, text.len + 1);
	if (text.len > 0)
		memcpy(added->text, text.data, text.len);
	pthread_mutex_lock(&lock);
	added->older = newest;
	newest = added;
	for (struct version **link = &added->older, *version; (version = *link) != NULL;) {
		if (strcmp(version->path, path) == 0 &&
		    (strcmp(version->text, added->text) == 0 || ++n > DATA_HISTORY_VERSIONS)) {
			*link = version->older;
			version_free(version);
		} else {
			link = &version->older;
		}
	}
	pthread_mutex_unlock(&lock);
}

struct strings data_history_copy(struct arena *arena)
{
	struct strings all = { 0 };

	pthread_mutex_lock(&lock);
	for (const struct version *version = newest; version != NULL; version = version->older)
		ARENA_PUSH(arena, all.items, all.n, arena_strdup(arena, version->text));
	pthread_mutex_unlock(&lock);
	return all;
}
