/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CHECKS_CHECKS_H
#define API_CHECKS_CHECKS_H

#include "api/checks/checker.h"
#include "entry_checks.pb-c.h"
#include "proto/entry_age.h"

#include <stdbool.h>

/* The checks of one entry. proto/entry_checks.proto describes the fields of a step. Results are in checker->arena. */

enum explain_link { LINK_OK, LINK_NOTE, LINK_BROKEN, LINK_UNKNOWN };

enum explain_part {
	EXPLAIN_ENTRY,  /* an entry with the SPIFFE ID */
	EXPLAIN_PARENT, /* an entry above it */
	EXPLAIN_ALIAS,  /* a node entry */
	EXPLAIN_AGENT,
	EXPLAIN_WORKLOAD,
	EXPLAIN_BUNDLE, /* of a federated trust domain */
	EXPLAIN_SERVER,
};

struct explain_step { /* a text that is absent is NULL */
	enum explain_link link;
	enum explain_part part;
	const char *subject, *entry_id;
	bool is_attested;
	const char *finding, *remedy, *label;
	Pb__ClusterFederation *refresh;
	/* Of the subject, in a broken step. UNMATCHED: no agent has the selectors of a node entry. */
	enum { ABSENCE_NONE, ABSENCE_MISSING, ABSENCE_BANNED, ABSENCE_UNMATCHED } absence;
	Pb__StepCause *cause;    /* of that absence; NULL: unknown */
	bool is_about_selectors; /* the problem does not affect the entry's children */
};

const char *explain_link_name(enum explain_link link);
const char *step_text(const struct explain_step *step, struct arena *arena); /* the finding, cause and remedy */
/* Copies the texts into `arena`, and shortens very long ones. The message has no `text`. */
Pb__CheckStep *step_message(const struct explain_step *step, struct arena *arena);

/* --- clashes.c --- */

/* A stored or planned entry, and its clashes with other entries. */
struct checked_entry {
	Pb__Entry *entry; /* with sorted selectors */
	uint64_t age;     /* entry_age */
	const struct explain_step *dns_clash, *hint_clash;
};

static inline struct checked_entry checked_of(struct stored_entry stored)
{
	return (struct checked_entry){ stored.entry, entry_age(stored.entry->created_at, (uint32_t)stored.seq) };
}

enum code find_hint_clashes(struct checker *checker, struct checked_entry *entries, size_t n);
enum code find_dns_clashes(struct checker *checker, struct checked_entry *entries, size_t n); /* never break an entry */

/* --- entry_problem.c --- */

/* Says why an entry cannot work for any workload. *problem is a step with a label, which is LINK_BROKEN, or LINK_NOTE
 * for a doubt. It is LINK_UNKNOWN if the caller's roles prevent the check, and LINK_OK if there is no problem. An entry
 * that is another entry's parent is never broken. */
enum code find_problem(struct checker *checker, const struct checked_entry *checked, struct explain_step *problem);

/* --- chain_use.c --- */

/* Says that the CAs cut the entry's SVIDs short. NULL if they do not, or if that is unknown. */
const char *explain_lifetime(struct checker *checker, const Pb__Entry *entry);

/* Asks the members for the use of these entries, unless it is known. explain_is_unused asks nobody, and is true only
 * with evidence: the servers have watched the entry since its creation, and no workload has ever fetched it. */
void explain_prepare_use(struct checker *checker, Pb__Entry *const *entries, size_t n);
bool explain_is_unused(struct checker *checker, const Pb__Entry *entry);
/* How to give an existing entry to a workload that it does not match. All such advice comes from here, because an edit
 * takes the identity from the entry's present workloads. `flags` are those of `entry edit`, quoted for a shell, or NULL
 * if the entry or the change is a guess. */
const char *explain_edit_remedy(struct checker *checker, const Pb__Entry *entry, const char *flags);

/* --- chain_exchange.c --- */

bool explain_has_templates(struct checker *checker); /* an issuer has a `path` */
/* The `path` of an issuer that gives this ID to tokens while the ID has no entry; NULL: none. */
const char *explain_template_of(struct checker *checker, const char *path);

/* --- refusals.c --- */

/* Describes a recently refused workload whose nearest entry is this one. *out is NULL if there is none. */
enum code refusals_near_entry(struct checker *checker, const Pb__Entry *entry, const char **out);

/* --- default_changes.c --- */

struct planned_write {
	uint32_t index; /* in the request */
	const char *id;
	Pb__Entry *before, *after; /* with sorted selectors; NULL before a creation, and after a deletion */
	uint64_t age;
};

/* Adds a warning for each write that gives running workloads another first SVID. */
enum code find_default_changes(struct checker *checker, const struct planned_write *writes, size_t n_writes,
			       Pb__EntryFindings *out);

#endif
