/* SPDX-License-Identifier: Apache-2.0 */
/* A page of an S3 listing, and the keys in it. A key that counts as a backup must stay inside its cluster's folder. */
#include "backup/bucket.h"
#include "backup/catalog.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_key(const char *key, struct arena *arena)
{
	struct catalog_entry entry;
	const char *folder;

	if (!catalog_parse_key(key, "example.org", arena, &entry) &&
	    !catalog_parse_marker(key, "example.org", arena, &entry))
		return;
	folder = arena_printf(arena, "example.org/%s/", entry.cluster_id);
	if (strncmp(key, folder, strlen(folder)) != 0 || strchr(key + strlen(folder), '/') != NULL ||
	    strpbrk(entry.cluster_id, "./") != NULL || entry.node[0] == '\0')
		abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *text = arena_strndup(arena, (const char *)data, size), *token;
	struct file_list list = { arena };
	struct err err = { 0 };

	if (bucket_parse_page(text, "prod/", &list, &token, &err) != CODE_OK && err.text[0] == '\0')
		abort();
	for (size_t i = 0; i < list.n; i++)
		check_key(list.files[i].key, arena);
	check_key(text, arena);
	return 0;
}
