/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_CHAIN_STEPS_H
#define CMD_EXPLAIN_CHAIN_STEPS_H

#include "cmd/explain/explain_chain.h"
#include "store/codec.h"

/* A chain under construction, for explain_chain.c and chain_*.c. */

enum { STEPS_MAX = 64, PARENTS_MAX = 16, SELECTORS_CHECKED = 64 };

struct chain {
	struct cli *cli;
	struct lookups *lookups;
	const struct roles *roles; /* the caller's; NULL: an administrator */
	const char *td;            /* the server's */
	const Pb__SPIFFEID *agent; /* the agent in question; NULL: any agent */
	Pb__Selector **selectors;  /* of the workload */
	size_t n_selectors;
	struct explain_step next; /* the part, subject and entry of the steps that are added now */
	struct explain_step *steps;
	size_t n;
	const Pb__SPIFFEID *parents[PARENTS_MAX]; /* from the entry up to the present step */
	size_t n_climbs;                          /* for the present entry */
	Pb__Selector **needs;                     /* the selectors that the agent must be able to produce */
	size_t n_needs;
	const char *alias; /* the path that the present agent got from its token; NULL: none */
	bool is_brief;     /* only problems get a text, and it names agents by their aliases */
	const char *use; /* of the present entry */
};

static inline void check_part(struct chain *chain, enum explain_part part, const char *subject, const Pb__Entry *entry)
{
	chain->next = (struct explain_step){ .part = part, .subject = subject };
	chain->next.entry_id = entry != NULL ? entry->id : NULL;
}

/* In a full chain a step replaces the last one, so that a broken link is never dropped. */
static inline void add(struct chain *chain, enum explain_link link, const char *finding)
{
	chain->n -= chain->n == STEPS_MAX;
	chain->next.link = link;
	chain->next.finding = finding;
	chain->steps[chain->n++] = chain->next;
}

#define SAY(chain, link, ...)                                                                                          \
	add((chain), (link),                                                                                           \
	    (chain)->is_brief && (link) == LINK_OK ? "" : arena_printf((chain)->cli->arena, __VA_ARGS__))
#define LABEL(chain, text) ((chain)->steps[(chain)->n - 1].label = (text))
/* Sets the remedy of the last step. */
#define ADVISE(chain, ...) ((chain)->steps[(chain)->n - 1].remedy = arena_printf((chain)->cli->arena, __VA_ARGS__))

static inline enum explain_link last_link(const struct chain *chain)
{
	return chain->n > 0 ? chain->steps[chain->n - 1].link : LINK_OK;
}

static inline bool is_broken(const struct chain *chain)
{
	return last_link(chain) == LINK_BROKEN;
}

/* Marks the last step for explain_history.h. */
#define MARK(chain, kind) ((chain)->steps[(chain)->n - 1].absence = (kind))

static inline void say_hidden(struct chain *chain, const char *what)
{
	SAY(chain, LINK_UNKNOWN, "%s cannot see %s", caller_roles_text(chain->roles, chain->cli->arena), what);
}

/* --- texts and comparisons --- */

static inline const char *id_text(const struct chain *chain, const Pb__SPIFFEID *id)
{
	return spiffe_id_text(id, chain->cli->arena);
}

static inline bool same_id(const Pb__SPIFFEID *a, const Pb__SPIFFEID *b)
{
	return strcmp(a->trust_domain, b->trust_domain) == 0 && strcmp(a->path, b->path) == 0;
}

static inline bool is_agent(const Pb__SPIFFEID *id)
{
	return strncmp(id->path, "/spire/agent/", 13) == 0;
}

static inline bool may_have_entries(const struct chain *chain, const Pb__SPIFFEID *id)
{
	return strcmp(id->trust_domain, chain->td) == 0 && id->path[0] != '\0' && strcmp(id->path, "/spire") != 0 &&
	       strncmp(id->path, "/spire/", 7) != 0;
}

static inline const char *selectors_text(const struct chain *chain, Pb__Selector *const *selectors, size_t n)
{
	OWN_BUF text = { 0 };

	for (size_t i = 0; i < n; i++)
		buf_printf(&text, "%s%s:%s", i > 0 ? ", " : "", selectors[i]->type, selectors[i]->value);
	return arena_strdup(chain->cli->arena, buf_text(&text));
}

/* The selectors of `wanted` that `have` lacks; NULL: none. */
static inline const char *lacking(const struct chain *chain, Pb__Selector *const *wanted, size_t n_wanted,
				  Pb__Selector *const *have, size_t n_have)
{
	Pb__Selector **missing = arena_alloc(chain->cli->arena, (n_wanted + 1) * sizeof(Pb__Selector *));
	size_t n = 0;

	for (size_t i = 0; i < n_wanted; i++)
		if (!selectors_have(have, n_have, wanted[i]))
			missing[n++] = wanted[i];
	return n == 0 ? NULL : selectors_text(chain, missing, n);
}

/* --- lookups --- */

static inline bool sees(const struct chain *chain, enum permission permission, const Pb__SPIFFEID *id)
{
	return chain->roles == NULL || roles_see(chain->roles, permission, id_text(chain, id));
}

static inline bool sees_all_agents(const struct chain *chain)
{
	return sees(chain, PERMIT_AGENTS_READ, &(Pb__SPIFFEID){ .trust_domain = chain->td, .path = "/spire/agent/" });
}

static inline enum code find_entries(const struct chain *chain, const Pb__SPIFFEID *id, bool wants_all,
				     const Pb__ListEntriesResponse **out, struct err *err)
{
	static const Pb__ListEntriesResponse none = PB__LIST_ENTRIES_RESPONSE__INIT;

	*out = &none;
	/* The server would reject the filter, or the call. */
	if (!may_have_entries(chain, id) || !sees(chain, PERMIT_ENTRIES_READ, id))
		return CODE_OK;
	return lookup_entries(chain->lookups, id, wants_all, out, err);
}

/* NULL: there is none, or the caller cannot see it. */
static inline enum code find_agent(const struct chain *chain, const Pb__SPIFFEID *id, const Pb__Agent **out,
				   struct err *err)
{
	*out = NULL;
	if (!is_agent(id) || !sees(chain, PERMIT_AGENTS_READ, id))
		return CODE_OK;
	return lookup_agent(chain->lookups, id, out, err);
}

/* Adds the steps from the entry's parent up to an agent. */
enum code chain_climb_from(struct chain *chain, const Pb__Entry *entry, struct err *err);
enum code chain_climb(struct chain *chain, const Pb__SPIFFEID *parent, int depth, struct err *err);
struct explain_chain *chain_copy_steps(const struct chain *chain, size_t from);

void chain_add_clashes(struct chain *chain, const Pb__Entry *entry);
/* Asks for the use of these entries. chain_add_use then adds an entry's step, and returns its state or NULL. */
void chain_prepare_use(struct chain *chain, const Pb__ListEntriesResponse *entries);
const char *chain_add_use(struct chain *chain, const Pb__Entry *entry);

const char *chain_issuer_of(const Pb__Entry *entry); /* NULL unless the entry is for the token exchange */
enum code chain_check_issuer(struct chain *chain, const Pb__Entry *entry, struct err *err);
enum code chain_follow_token(struct chain *chain, const struct explain_question *question, struct explanation *out,
			     struct err *err);

#endif
