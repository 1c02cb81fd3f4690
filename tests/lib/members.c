/* SPDX-License-Identifier: Apache-2.0 */
/* The linker sends what the layers above the replica ask of it through the __wrap_ functions below (Makefile). */
#include "lib/members.h"

#include <string.h>

static struct members *made_up;

void members_use(struct members *members)
{
	made_up = members;
}

size_t __real_replica_members(struct replica *replica, struct arena *arena, struct replica_member **out);
size_t __wrap_replica_members(struct replica *replica, struct arena *arena, struct replica_member **out);
enum code __real_replica_await_all(struct replica *replica, uint64_t index, int64_t deadline_ms, struct arena *arena,
				   const char **pending, struct err *err);
enum code __wrap_replica_await_all(struct replica *replica, uint64_t index, int64_t deadline_ms, struct arena *arena,
				   const char **pending, struct err *err);

size_t __wrap_replica_members(struct replica *replica, struct arena *arena, struct replica_member **out)
{
	if (made_up == NULL)
		return __real_replica_members(replica, arena, out);
	*out = arena_memdup(arena, made_up->facts, sizeof made_up->facts);
	return made_up->n;
}

enum code __wrap_replica_await_all(struct replica *replica, uint64_t index, int64_t deadline_ms, struct arena *arena,
				   const char **pending, struct err *err)
{
	if (made_up == NULL)
		return __real_replica_await_all(replica, index, deadline_ms, arena, pending, err);
	made_up->awaited++;
	*pending = made_up->pending;
	return made_up->code == CODE_OK ? CODE_OK : err_set(err, made_up->code, "the call was cancelled");
}
