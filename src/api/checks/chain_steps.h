/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CHECKS_CHAIN_STEPS_H
#define API_CHECKS_CHAIN_STEPS_H

#include "api/checks/checks.h"
#include "base/id.h"

/* A chain of steps under construction. It stops at its first broken step. The checker applies the caller's roles, so a
 * missing entry or agent breaks a chain only if the roles would show it. */

enum { STEPS_MAX = 64, SELECTORS_CHECKED = 64 };

struct chain {
	struct checker *checker;
	struct arena *arena;           /* the checker's */
	struct explain_step *steps;    /* room for STEPS_MAX */
	bool is_brief;                 /* only problems get a text, and it names agents by their aliases */
	const char *agent;             /* the ID of the agent in question; NULL: any agent */
	struct selector_set selectors; /* of the workload, sorted */
	struct explain_step next;      /* the part, subject and entry of the steps that are added now */
	size_t n;
	struct selector_set needs; /* the selectors that the agent must be able to produce */
	const char *alias;         /* the path that the present agent got from its token; NULL: none */
};

struct explain_chain {
	struct explain_step *steps;
	size_t n_steps;
};

static inline void check_part(struct chain *chain, enum explain_part part, const char *subject, const char *entry_id)
{
	chain->next = (struct explain_step){ .part = part, .subject = subject, .entry_id = entry_id };
}

/* In a full chain a step replaces the last one, so that a broken link is never dropped. */
static inline void add_step(struct chain *chain, const struct explain_step *step)
{
	chain->n -= chain->n == STEPS_MAX;
	chain->steps[chain->n++] = *step;
}

static inline void add(struct chain *chain, enum explain_link link, const char *finding)
{
	chain->next.link = link;
	chain->next.finding = finding;
	add_step(chain, &chain->next);
}

#define SAY(chain, link, ...)                                                                                          \
	add((chain), (link), (chain)->is_brief && (link) == LINK_OK ? "" : arena_printf((chain)->arena, __VA_ARGS__))
#define LAST_STEP(chain) (&(chain)->steps[(chain)->n - 1])
#define LABEL(chain, text) (LAST_STEP(chain)->label = (text))
#define ADVISE(chain, ...) (LAST_STEP(chain)->remedy = arena_printf((chain)->arena, __VA_ARGS__))
#define MARK(chain, kind) (LAST_STEP(chain)->absence = (kind)) /* for explain_add_causes */

static inline enum explain_link last_link(const struct chain *chain)
{
	return chain->n > 0 ? LAST_STEP(chain)->link : LINK_OK;
}

static inline bool is_broken(const struct chain *chain)
{
	return last_link(chain) == LINK_BROKEN;
}

static inline void say_hidden(struct chain *chain, const char *what)
{
	SAY(chain, LINK_UNKNOWN, "%s cannot see %s", caller_roles_text(chain->checker->roles, chain->arena), what);
}

static inline const char *id_text(const struct chain *chain, const Pb__SPIFFEID *id)
{
	return spiffe_id_text(id, chain->arena);
}

static inline bool is_agent_id(const char *id)
{
	return strncmp(id_path_of(id), "/spire/agent/", strlen("/spire/agent/")) == 0;
}

static inline bool may_have_entries(const struct chain *chain, const char *id)
{
	const char *path = path_in_trust_domain(id, chain->checker->td);

	return path != NULL && path[0] != '\0' && !id_path_is_reserved(path);
}

/* --- entry_problem.c --- */

struct explain_chain chain_copy_steps(const struct chain *chain, size_t from);
/* The selectors of `wanted` that the sorted set `have` lacks; NULL: none. */
const char *chain_lacking(const struct chain *chain, struct selector_set wanted, struct selector_set have);
/* The checks that hold for all workloads and all servers. */
enum code chain_check_entry(struct chain *chain, const Pb__Entry *entry);
void chain_add_clashes(struct chain *chain, const struct checked_entry *checked);

/* --- chain_parents.c: the steps up to an agent --- */

enum code chain_climb_from(struct chain *chain, const Pb__Entry *entry);
enum code chain_climb(struct chain *chain, const char *parent_id);

/* --- chain_use.c --- */

/* Adds a step after explain_prepare_use. Returns the entry's state, or NULL. */
const char *chain_add_use(struct chain *chain, const Pb__Entry *entry);

/* --- chain_bundles.c --- */

enum code chain_check_bundles(struct chain *chain, const Pb__Entry *entry);

/* --- chain_exchange.c --- */

const char *chain_issuer_of(const Pb__Entry *entry); /* NULL unless the entry is for the token exchange */
void chain_check_issuer(struct chain *chain, const Pb__Entry *entry);
/* `wanted_id` may be empty. Sets the IDs that the token gets, or empty texts. */
enum code chain_follow_token(struct chain *chain, const char *text, const char *wanted_id, const char **spiffe_id,
			     const char **entry_id);

/* --- explain_certificates.c: Pod Certificates need neither an entry nor an agent --- */

/* The Kubernetes cluster for whose Pod Certificates the entry has options, or NULL. */
const char *explain_certificate_cluster(const Pb__Entry *entry);
void chain_add_certificate_options(struct chain *chain, const Pb__ClusterPods *pods, const char *cluster);
/* Adds the steps for the clusters in which the SPIFFE ID has no such entry. There may be none. */
enum code chain_add_other_certificates(struct chain *chain, const Pb__ClusterPods *pods, const char *spiffe_id);

/* --- explain_history.c --- */

/* If the step is about a missing entry, or a missing or banned agent, adds the change that caused it, and the remedy to
 * undo that change. Does nothing if the history shows no such change. */
void explain_add_cause(struct checker *checker, struct explain_step *step);

#endif
