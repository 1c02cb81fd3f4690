/* SPDX-License-Identifier: Apache-2.0 */
/* In doubt, a server is accepted, because a wrong refusal would lock out a whole fleet. So epochs of different cluster
 * IDs are not compared, and a time can only make a server acceptable. */
#include "grpc/epoch.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

const char *epoch_text(const struct epoch *epoch, struct arena *arena)
{
	if (epoch->number == 0)
		return "";
	return arena_printf(arena, "%s/%" PRIu64 "/%" PRId64, epoch->cluster_id, epoch->number, epoch->began_s);
}

struct epoch epoch_parse(const char *text)
{
	struct epoch epoch = { 0 };

	if (text == NULL ||
	    sscanf(text, "%36[0-9a-f-]/%18" SCNu64 "/%18" SCNd64, epoch.cluster_id, &epoch.number, &epoch.began_s) != 3)
		return (struct epoch){ 0 };
	return epoch;
}

/* A lower epoch can be the later one: an operator may recover a member that has missed several recoveries. */
bool fence_refuses(const struct fence *fence, const struct epoch *server)
{
	const struct epoch *seen = &fence->seen;

	return strcmp(server->cluster_id, seen->cluster_id) == 0 && server->number < seen->number &&
	       server->began_s <= seen->began_s;
}

void fence_learn(struct fence *fence, const struct epoch *server)
{
	const struct epoch *seen = &fence->seen;
	bool is_known = strcmp(server->cluster_id, seen->cluster_id) == 0 && server->number == seen->number &&
			server->began_s <= seen->began_s;

	if (server->number <= 1 || is_known || fence_refuses(fence, server)) /* the first epoch excludes nobody */
		return;
	fence->seen = *server;
	fence->version++;
	if (fence->on_change != NULL)
		fence->on_change(fence->ctx);
}
