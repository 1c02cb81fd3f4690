/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CHECKS_CHECKER_H
#define API_CHECKS_CHECKER_H

#include "api/call/call.h"
#include "contacts.pb-c.h"
#include "store/ascent.h"
#include "store/codec.h"
#include "store/role.h"

#include <stdbool.h>

/* What the checks of one call know. The checks read the state through these functions, which apply the caller's roles.
 * Thousands of entries can share their parents, so results are cached. A function that fails sets call->err. None may
 * be called while a view is open. */
struct checker {
	struct call *call;
	struct arena *arena;       /* of the cache and of all texts */
	const struct roles *roles; /* NULL: an administrator */
	const char *td;
	struct entry_plan plan;
	struct strings planned_parents; /* the parent IDs in `plan`, sorted */
	struct strings silent;          /* members that have not answered, and are not asked again */

	/* Private. */
	void *cache; /* a tsearch tree */
	struct explain_step *steps;
	const Pb__AgentContacts *all_contacts;
	size_t n_contact_calls, n_guesses, n_causes;
};

struct checker checker_new(struct call *call, struct arena *arena);
void checker_done(struct checker *checker);
#define OWN_CHECKER __attribute__((cleanup(checker_done))) struct checker
/* Empties the cache, and continues in another arena. The contacts stay, because they are in the call's arena. */
void checker_reset(struct checker *checker, struct arena *arena);

/* The cache's slot for a key. It holds NULL at first. */
void **checker_slot(struct checker *checker, const char *format, ...) __attribute__((format(printf, 2, 3)));

enum code pause_if_due(struct call *call); /* lets other tasks run; fails if the call is canceled */

struct stored_entry {
	Pb__Entry *entry; /* with sorted selectors */
	uint64_t seq;
};
struct stored_entries {
	struct stored_entry *items;
	size_t n;
};
/* Up to `max` entries after the sequence number `after`, the oldest first. The plan does not count. */
enum code checker_entries(struct checker *checker, struct entry_filter filter, uint64_t after, size_t max,
			  struct arena *arena, struct stored_entries *out);
enum code checker_is_parent(struct checker *checker, const Pb__Entry *entry, bool *out);

struct known_agent {
	const char *id, *attestation_type;
	bool is_banned;
	int64_t valid_until_s;
	struct selector_set selectors; /* sorted; only checker_agent sets them */
};
/* *out is NULL if the agent is not attested, or if the caller cannot see it. */
enum code checker_agent(struct checker *checker, const char *id, const struct known_agent **out);

struct agent_group {
	struct known_agent *items;
	size_t n;
	bool has_more;
};
/* Some of the agents that have the selectors of a node entry. A banned or expired agent is returned only if no other
 * agent matches, and then only one. */
enum code checker_matching_agents(struct checker *checker, const Pb__Entry *node_entry, struct agent_group *out);

/* Contacts among which this agent's is, if it has one. */
enum code checker_contacts(struct checker *checker, const char *agent_id, const Pb__AgentContacts **out);

/* The path of the agent's alias or node entry that is nearest to a mistyped one. NULL: none, or a tie. */
const char *checker_similar_parent(struct checker *checker, const char *path);

/* --- selectors --- */

static inline struct selector_set selectors_of(const Pb__Entry *entry)
{
	return (struct selector_set){ entry->selectors, entry->n_selectors };
}

/* The first two need sorted sets. */
bool selectors_have(struct selector_set set, const Pb__Selector *wanted);
bool selectors_have_all(struct selector_set set, struct selector_set wanted);
const char *selectors_text(struct selector_set set, struct arena *arena); /* shortens a very long list */

/* Whether each workload that matches `entry` also matches `other`. */
static inline bool has_all_selectors(const Pb__Entry *entry, const Pb__Entry *other)
{
	return selectors_have_all(selectors_of(entry), selectors_of(other));
}

#endif
