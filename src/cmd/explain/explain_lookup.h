/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_LOOKUP_H
#define CMD_EXPLAIN_LOOKUP_H

#include "cmd/caller_roles.h"

#include "agent.pb-c.h"
#include "cluster.pb-c.h"
#include "contacts.pb-c.h"
#include "entry.pb-c.h"

/* The calls of one explanation. Thousands of entries can have one SPIFFE ID and share their parents, so each answer is
 * cached. Answers live in cli->arena. */
struct lookups {
	struct cli *cli;
	void *cache;                       /* a tsearch tree */
	size_t n_entries;                  /* fetched so far */
	const char *td;                    /* the server's; set by lookups_open */
	const struct roles *roles;         /* the caller's; NULL: an administrator */
	const Pb__AgentContacts *contacts; /* of all agents, from agent_contacts_fetch; NULL: not fetched */
	struct strings silent;             /* members that have not sent their contacts, and are not asked again */
	bool lacks_contacts;
	struct err failure; /* of a call that no server has answered; later calls then fail at once */
	/* An optional budget. The calls for contacts and clashes only count against the time. */
	int64_t deadline_ms; /* 0: no budget */
	size_t calls_left;

	/* Private. */
	bool has_all_entries, has_all_agents, has_parents, has_token_agents, has_clashes, lacks_use;
	const struct Pb__Coverage *coverage; /* of the entries' use */
	struct strings replaced; /* the IDs of the entries that lookups_plan has replaced */
	int64_t clashes_ms;      /* the time that the search for clashes has taken */
	struct strings parents; /* the paths of aliases */
	size_t n_contact_calls, n_guesses;
};

enum code lookups_open(struct lookups *lookups, struct err *err); /* may be repeated */
void lookups_done(struct lookups *lookups);
#define OWN_LOOKUPS __attribute__((cleanup(lookups_done))) struct lookups

#define LOOKUP_OVER_BUDGET "a full check takes too long; `" NAME " console` checks all entries"
/* ABORTED if the budget is spent. */
enum code lookups_check_budget(const struct lookups *lookups, struct err *err);

/* These four come before the first lookup, and borrow the messages. */

/* Lookups then see the state after this write. Either entry may be NULL. */
void lookups_plan(struct lookups *lookups, const Pb__Entry *before, const Pb__Entry *after);
/* For a caller that has listed everything: lookups then make no calls, and use only `contacts`. An entry needs its
 * IDs and selectors. It may be left out if it is no alias and no other entry's parent. */
void lookups_set_entries(struct lookups *lookups, Pb__Entry *const *entries, size_t n);
void lookups_set_agents(struct lookups *lookups, Pb__Agent *const *agents, size_t n);
/* Requires a budget. Lists at most `max` entries and `max_agents` agents, and passes each complete list to the
 * functions above. *out has the oldest entries, and a next_page_token if there are more. */
enum code lookups_preload(struct lookups *lookups, size_t max, size_t max_agents, Pb__ListEntriesResponse *out,
			  struct err *err);

enum { LOOKUP_MANY = 5 }; /* from this number of objects on, one call fetches them together */
/* These two save the calls of later lookups, if the server has FindAgents and FindEntries. The first fetches the agents
 * that are the entries' parents, or that match them as node entries. The second also fetches the parents' entries,
 * and some of their agents. Call it at most once, and without the four functions above. */
void lookups_prefetch_agents(struct lookups *lookups, Pb__Entry *const *entries, size_t n);
void lookups_prefetch_parents(struct lookups *lookups, Pb__Entry *const *entries, size_t n);

/* The cache's slot for a key. It holds NULL at first. */
void **lookup_slot(struct lookups *lookups, const char *key);

/* cli_call, once for each request. A failure is cached too. */
enum code lookup_call(struct lookups *lookups, struct rpc rpc, struct err *err);

/* The entries with the SPIFFE ID. Without `wants_all`, only the first few of many, and then a `next_page_token`. */
enum code lookup_entries(struct lookups *lookups, const Pb__SPIFFEID *id, bool wants_all,
			 const Pb__ListEntriesResponse **out, struct err *err);

/* *out is NULL if the agent is not attested. */
enum code lookup_agent(struct lookups *lookups, const Pb__SPIFFEID *id, const Pb__Agent **out, struct err *err);

/* Some of the agents that have the selectors of a node entry; with a next_page_token, there may be more. A banned or
 * expired agent is returned only if no other agent matches, and then only one. */
enum code lookup_matching_agents(struct lookups *lookups, const Pb__Entry *alias, Pb__ListAgentsResponse *out,
				 struct err *err);

enum { LOOKUP_SOME_MAX = 5000 };
/* The first LOOKUP_SOME_MAX matches; none after a failure. With a NULL filter, fewer if the server is slow. */
const Pb__ListEntriesResponse *lookup_some(struct lookups *lookups, Pb__ListEntriesRequest__Filter *filter);

/* Contacts among which this agent's is, if it has one. NULL: the server does not tell. */
const Pb__AgentContacts *lookup_contacts(struct lookups *lookups, const char *agent_id);

/* A partner's bundle, and the state of its refreshes. With `is_one_of_many`, they come from the lists of all. */
enum code lookup_bundle(struct lookups *lookups, const char *td, bool is_one_of_many, const Pb__Bundle **out,
			struct err *err);
enum code lookup_federation(struct lookups *lookups, const char *td, bool is_one_of_many,
			    const Pb__ClusterFederation **out, struct err *err);

/* The path of the agent's alias or node entry that is nearest to a mistyped one. NULL: none, or a tie. */
const char *lookup_similar_parent(struct lookups *lookups, const char *path);

bool selectors_have(Pb__Selector *const *selectors, size_t n, const Pb__Selector *wanted);
bool selectors_have_all(Pb__Selector *const *selectors, size_t n, Pb__Selector *const *wanted, size_t n_wanted);

#endif
