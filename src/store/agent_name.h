/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_AGENT_NAME_H
#define STORE_AGENT_NAME_H

#include "base/arena.h"
#include "types.pb-c.h"

#include <stdbool.h>
#include <string.h>

/* The sources of an agent's name (cmd/agent_names.h). */

#define AGENT_NAME_PREFIX "/host/"

static inline bool entry_is_for_nodes(const Pb__Entry *entry)
{
	return entry->parent_id != NULL && strcmp(entry->parent_id->path, "/spire/server") == 0;
}

const char *agent_name_in_selectors(const Pb__Agent *agent);
const char *agent_name_of(const char *id, Pb__Selector **selectors, size_t n); /* the same */
/* The name that the entry gives to the agent whose ID is the value of its only selector; NULL for other entries. */
const char *agent_name_in_alias(const Pb__Entry *entry);
/* Whether the entry is the alias of the agent's join token, or a node entry that selects the agent. */
bool entry_is_alias_of(const Pb__Entry *entry, const Pb__Agent *agent, const char *id);

/* `name` is a name, or the path of an alias. NULL: no alias can have that name, such as a CN with spaces. */
const char *agent_alias_id(const char *td, const char *name, struct arena *arena);

static inline bool agent_is_attestor_name(const char *name)
{
	return name[0] != '\0' && name[0] != '/';
}

struct view;
const char *view_agent_name(struct view *view, const char *id, struct arena *arena); /* NULL: it has none */

#endif
