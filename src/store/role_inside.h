/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_ROLE_INSIDE_H
#define STORE_ROLE_INSIDE_H

#include "store/role.h"
#include "store/state.h"

/* The functions of role.h for the writer's connection. Private to the store. */

enum code role_read(struct db *db, const char *name, struct arena *arena, Pb__Role **out, struct err *err);
enum code roles_read(struct db *db, struct arena *arena, Pb__Role ***out, size_t *n, struct err *err);
enum code roles_read_of(struct db *db, const char *caller, struct arena *arena, struct roles *out, struct err *err);
enum code role_member_exists(struct db *db, const char *spiffe_id, bool *out, struct err *err);

enum code roles_decide(struct db *db, const struct roles *roles, const struct role_request *request,
		       struct arena *arena, struct role_decision *out, struct err *err);
enum code roles_decide_write(struct db *db, const struct roles *roles, const Pb__ObjectWrite *write,
			     struct arena *arena, struct role_decision *out, struct err *err);

/* Updates the cache after an entry's row was added or removed. */
void role_cache_note(struct role_cache *cache, int64_t key, const Pb__Entry *entry, bool added);

/* Creates or replaces a valid role, and raises the state's format. Within a batch. */
enum code role_put(struct store *store, const Pb__Role *role, struct err *err);

/* For a command whose right is ROLE. Refuses the command unless the caller's roles allow it in the current state. */
enum code roles_check_command(struct apply *a, bool *allowed, struct err *err);

#endif
