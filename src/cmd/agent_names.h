/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_AGENT_NAMES_H
#define CMD_AGENT_NAMES_H

#include "cli/cli.h"
#include "entry.pb-c.h"
#include "find.pb-c.h"
#include "store/agent_name.h"

#include <string.h>

/* An agent's name comes from its attestor's selectors, or from the oldest alias of its join token: "web1" for
 * /host/web1, and otherwise the alias's path. Names are not unique, and "" means no name. Print them with `printable`.
 * These functions also work with SPIRE, and their results are in cli_replies. */

static inline bool agent_is_name(const char *text)
{
	return text[0] != '\0' && strpbrk(text, ":/") == NULL;
}

/* (*names)[i] is the name of agents[i]. *names is also set on failure, and then lacks the names from aliases. */
enum code agent_names_fetch(struct cli *cli, Pb__Agent *const *agents, size_t n, const char ***names, struct err *err);
enum { AGENT_NAMES_MAX = 1000 }; /* so many are named in one call, and only a table names more agents than that */
const char *agent_name(struct cli *cli, Pb__Agent *agent); /* ignores errors */

/* `name` is a name, or the path of an alias. */
enum code agents_named(struct cli *cli, const char *name, Pb__NamedAgents **out, struct err *err);
/* The ID of the only such agent. NOT_FOUND: there is none. FAILED_PRECONDITION: there are or may be several. */
enum code agent_id_of_name(struct cli *cli, const char *name, const char **id, struct err *err);
/* The parent ID for the entries of the agent with this name. That is the alias /host/NAME, even before it exists,
 * unless only an attestor gives this name. FAILED_PRECONDITION: the name is ambiguous. */
enum code agent_parent_of_name(struct cli *cli, const char *name, const char **id, struct err *err);

enum code entries_with_spiffe_id(struct cli *cli, const char *id, Pb__ListEntriesResponse **out, struct err *err);

#endif
