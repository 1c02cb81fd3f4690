/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_ENTRY_SET_H
#define STORE_ENTRY_SET_H

#include "base/arena.h"
#include "base/err.h"

#include "types.pb-c.h"

#include <stdbool.h>

/* Who owns an entry. A set owns the entries whose IDs have the form set.SET.NAME. */

enum { SET_NAME_MAX = 63 };

/* INVALID_ARGUMENT unless the name has 1 to SET_NAME_MAX letters, digits, '-' and '_'. */
enum code set_check_name(const char *set, struct err *err);

/* The ID of the set's entry `name`. */
const char *set_entry_id(const char *set, const char *name, struct arena *arena);
/* The NAME in the ID, or NULL if the set does not own that ID. */
const char *set_entry_name(const char *set, const char *id);
/* The set that owns the ID, or NULL. */
const char *set_of_id(const char *id, struct arena *arena);

/* The ID of an agent with a join token has this path, followed by the token. */
#define JOIN_TOKEN_PATH "/spire/agent/join_token/"

/* Whether this is the entry that a join token brings with it, and that an eviction deletes (store/apply_agent.c). */
bool entry_is_token_alias(const Pb__Entry *entry);
/* Whether the server made the entry: the built-in registrar for a pod, or `token generate` as an alias. */
bool entry_is_generated(const Pb__Entry *entry);

/* The test objects of a drill count in no verdict, and the leader deletes them when they have expired. */
#define DRILL_ENTRY_PREFIX NAME "-drill." /* of an entry's ID */
#define DRILL_TOKEN_PREFIX NAME "-drill-"
bool entry_is_for_drill(const Pb__Entry *entry);
bool agent_is_for_drill(const char *path); /* of the agent's ID */

#endif
