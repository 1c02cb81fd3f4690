/* SPDX-License-Identifier: Apache-2.0 */
#include "store/agent_name.h"

#include "base/id.h"
#include "proto/pb.h"
#include "store/codec.h"
#include "store/view.h"

/* The selectors of the built-in NodeAttestor oidc begin with the issuer's name, which is also in the agent's ID. */
static const char *without_issuer(const Pb__Agent *agent, const char *value)
{
	static const char prefix[] = "/spire/agent/oidc/";
	size_t len = strcspn(value, ":");
	const char *issuer;

	if (agent->id == NULL || value[len] != ':' || strncmp(agent->id->path, prefix, strlen(prefix)) != 0)
		return value;
	issuer = agent->id->path + strlen(prefix);
	return strncmp(issuer, value, len) == 0 && issuer[len] == '/' ? value + len + 1 : value;
}

const char *agent_name_in_selectors(const Pb__Agent *agent)
{
	static const char *const prefixes[] = { "agent_node_name:", "subject:cn:", "hostname:", "instance-name:" };

	for (size_t k = 0; k < sizeof prefixes / sizeof *prefixes; k++)
		for (size_t i = 0; i < agent->n_selectors; i++) {
			const char *value = without_issuer(agent, agent->selectors[i]->value);

			/* The value of a token's claim must not complete a prefix. */
			if (value != agent->selectors[i]->value && strchr(prefixes[k], ':')[1] != '\0')
				continue;
			if (strncmp(value, prefixes[k], strlen(prefixes[k])) == 0)
				return value + strlen(prefixes[k]);
		}
	return "";
}

const char *agent_name_of(const char *id, Pb__Selector **selectors, size_t n)
{
	Pb__SPIFFEID own = { .path = strstr(id, "/spire/agent/") ?: "" };

	return agent_name_in_selectors(&(Pb__Agent){ .id = &own, .selectors = selectors, .n_selectors = n });
}

const char *agent_name_in_alias(const Pb__Entry *entry)
{
	size_t len = strlen(AGENT_NAME_PREFIX);

	if (entry->n_selectors != 1 || strcmp(entry->selectors[0]->type, "spiffe_id") != 0 || entry->spiffe_id == NULL)
		return NULL;
	/* Under any other parent the selector has no effect, and a role could use it to name other people's agents. */
	if (entry->parent_id == NULL ||
	    (!entry_is_for_nodes(entry) &&
	     strcmp(entry->parent_id->path, strstr(entry->selectors[0]->value, "/spire/agent/") ?: "/") != 0))
		return NULL;
	return entry->spiffe_id->path + (strncmp(entry->spiffe_id->path, AGENT_NAME_PREFIX, len) == 0 ? len : 0);
}

bool entry_is_alias_of(const Pb__Entry *entry, const Pb__Agent *agent, const char *id)
{
	size_t matches = 0;

	if (agent_name_in_alias(entry) != NULL)
		return strcmp(entry->selectors[0]->value, id) == 0;
	if (!entry_is_for_nodes(entry))
		return false;
	for (size_t i = 0; i < entry->n_selectors; i++)
		for (size_t k = 0; k < agent->n_selectors && matches == i; k++)
			matches += selector_compare(entry->selectors[i], agent->selectors[k]) == 0;
	return matches == entry->n_selectors;
}

const char *agent_alias_id(const char *td, const char *name, struct arena *arena)
{
	const char *path = name[0] == '/' ? name : arena_printf(arena, AGENT_NAME_PREFIX "%s", name);
	struct spiffe_id id;

	return id_from_parts(td, path, arena, &id, NULL) == CODE_OK ? id.text : NULL;
}

struct alias_search {
	struct arena *arena;
	Pb__Entry *alias;
};

static enum code take_alias(const struct entry_row *row, void *ctx, struct err *err)
{
	struct alias_search *search = ctx;

	return pb_parse(&pb__entry__descriptor, row->blob, search->arena, (void **)&search->alias, err);
}

const char *view_agent_name(struct view *view, const char *id, struct arena *arena)
{
	Pb__Selector own = PB__SELECTOR__INIT, *selectors[] = { &own };
	Pb__SelectorMatch exact = PB__SELECTOR_MATCH__INIT;
	const struct entry_filter filter = { .parent_id = id, .selectors = &exact };
	struct alias_search search = { arena };
	Pb__Selector **all;
	size_t n;

	if (view_agent_selectors(view, id, arena, &all, &n, NULL) == CODE_OK && agent_name_of(id, all, n)[0] != '\0')
		return agent_name_of(id, all, n);
	own.type = "spiffe_id";
	own.value = id;
	exact.selectors = selectors;
	exact.n_selectors = 1;
	if (strstr(id, "/join_token/") == NULL ||
	    view_entries(view, &filter, 0, 1, take_alias, &search, NULL) != CODE_OK)
		return NULL;
	return search.alias != NULL ? agent_name_in_alias(search.alias) : NULL;
}
