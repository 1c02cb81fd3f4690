/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/listing.h"

#include "proto/field.h"

#include <stdlib.h>
#include <string.h>

static void *named_field(ProtobufCMessage *message, const char *name)
{
	return field_value(message, protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name));
}

enum code listing_read(struct cli *cli, const struct rpc *rpc, void *request, int32_t page_size, void *reply,
		       struct err *err)
{
	const ProtobufCFieldDescriptor *field = &rpc->reply->fields[0];
	const char **token = named_field(request, "page_token");
	ProtobufCMessage *page;
	void **all = NULL;
	size_t n = 0;

	*(int32_t *)named_field(request, "page_size") = page_size;
	do {
		TRY(cli_call(cli, rpc, request, &page, err));
		for (size_t i = 0; i < *field_count(page, field); i++) {
			all = arena_grow(cli->replies != NULL ? cli->replies : cli->arena, all, n, sizeof *all);
			all[n++] = (*(void ***)field_value(page, field))[i];
		}
		*token = *(const char **)named_field(page, "next_page_token");
	} while ((*token)[0] != '\0');
	*(void ***)field_value(page, field) = all;
	*field_count(page, field) = n;
	memcpy(reply, &page, sizeof(void *));
	return CODE_OK;
}

struct occurrence {
	const char *name;
	size_t index;
};

static int by_name_and_index(const void *left, const void *right)
{
	const struct occurrence *a = left, *b = right;
	int order = strcmp(a->name, b->name);

	return order != 0 ? order : (a->index > b->index) - (a->index < b->index);
}

/* Sorts, because a list can have a million items. */
size_t listing_drop_repeats(void *items, size_t n, size_t size, const char *(*name_of)(const void *item))
{
	OWN_STRUCT(arena) arena = NULL;
	struct occurrence *sorted;
	char *bytes = items;
	size_t kept = 0;
	bool *outdated;

	if (n < 2)
		return n;
	arena = arena_new();
	sorted = arena_alloc(arena, n * sizeof *sorted);
	outdated = arena_zalloc(arena, n * sizeof *outdated);
	for (size_t i = 0; i < n; i++)
		sorted[i] = (struct occurrence){ name_of(bytes + i * size), i };
	qsort(sorted, n, sizeof *sorted, by_name_and_index);
	for (size_t i = 0; i + 1 < n; i++)
		outdated[sorted[i].index] = strcmp(sorted[i].name, sorted[i + 1].name) == 0;
	for (size_t i = 0; i < n; i++)
		if (!outdated[i])
			memmove(bytes + kept++ * size, bytes + i * size, size);
	return kept;
}
