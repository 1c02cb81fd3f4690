/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_CHAIN_H
#define CMD_EXPLAIN_CHAIN_H

#include "cmd/explain/explain_lookup.h"

#include "cluster.pb-c.h"
#include "history.pb-c.h"

/* Finds out why an identity is or is not issued, for `explain` and the console. Prints nothing. */

/* LINK_UNKNOWN: the caller's roles hide what the step needs. */
enum explain_link { LINK_OK, LINK_NOTE, LINK_BROKEN, LINK_UNKNOWN };

/* What a step checks. */
enum explain_part {
	EXPLAIN_ENTRY,  /* an entry with the SPIFFE ID */
	EXPLAIN_PARENT, /* an entry above it */
	EXPLAIN_ALIAS,  /* a node entry */
	EXPLAIN_AGENT,
	EXPLAIN_WORKLOAD,
	EXPLAIN_BUNDLE, /* of a federated trust domain */
	EXPLAIN_SERVER,
};

/* The recorded change that has broken a step. */
struct explain_cause {
	const char *event; /* "entry ID was deleted" */
	const Pb__HistoryRecord *record;
	const Pb__HistoryChange *change;
	const char *remedy; /* NULL: the step keeps its own */
};

struct explain_step {
	enum explain_link link;
	enum explain_part part;
	const char *subject;  /* the part's SPIFFE ID or name; may be empty */
	const char *entry_id; /* of an entry, a parent or an alias; else NULL */
	bool is_attested;     /* the subject is an attested agent; without a subject, the finding lists such agents */
	const char *finding;
	const char *remedy;                   /* NULL: none */
	const Pb__ClusterFederation *refresh; /* of the bundle of `subject`, in the step that is about its refreshes */
	/* Of the subject, in a broken step. UNMATCHED: no agent has the selectors of a node entry. */
	enum { ABSENCE_NONE, ABSENCE_MISSING, ABSENCE_BANNED, ABSENCE_UNMATCHED } absence;
	const struct explain_cause *cause; /* of that absence; NULL: unknown */
	const char *label; /* a few words, if the step shows that the entry cannot work, or probably cannot */
};

/* From an entry up through its parents to an agent, and then the other conditions. A broken step is the last. */
struct explain_chain {
	const char *entry_id; /* NULL: no entry has the SPIFFE ID */
	struct explain_step *steps;
	size_t n_steps;
	const Pb__ClusterPod *pod; /* for which the registrar keeps the entry; NULL: none is known */
	const char *use;           /* EntryUsage.state; NULL: the server does not track it */
};

struct explain_question {
	const char *spiffe_id;
	const char *agent;        /* "": any agent */
	struct strings selectors; /* of the workload; none: they are not checked */
	const char *token;        /* for the token exchange, and then spiffe_id may be empty; NULL: none */
};

struct explanation {
	const char *spiffe_id;
	bool issued;
	bool unknown;                 /* it may be issued, by a chain with an unknown step */
	struct explain_chain *chains; /* one for each entry, and at least one */
	size_t n_chains;
	const Pb__ClusterPods *pods; /* that request the SPIFFE ID and are refused; NULL: none is known */
	const struct explain_chain *certificates; /* the last chain, if it is about Pod Certificates without an entry */
};

/* The result is in cli->arena. */
enum code explain(struct cli *cli, const struct explain_question *question, struct explanation *out, struct err *err);

/* Says why an entry cannot work for any workload: *problem is a step with a label, which is LINK_BROKEN, or LINK_NOTE
 * for a doubt. It is LINK_UNKNOWN if the caller's roles prevent the check. NULL: there is no problem. The entry need
 * not be stored yet. */
enum code explain_entry(struct lookups *lookups, const Pb__Entry *entry, const struct explain_step **problem,
			struct err *err);

/* The `path` of an issuer that gives this ID to tokens while the ID has no entry; NULL: none is known. */
const char *explain_template_of(struct lookups *lookups, const char *path);

/* The entry's clashes with other entries, as steps of the part EXPLAIN_WORKLOAD. explain_prepare_clashes asks about
 * many entries at once; other entries then count as free of clashes. */
const struct explain_chain *explain_clashes(struct lookups *lookups, const Pb__Entry *entry);
/* Says that the CAs cut the entry's SVIDs short. NULL if they do not, or if that is unknown. */
const char *explain_lifetime(struct lookups *lookups, const Pb__Entry *entry);
void explain_prepare_clashes(struct lookups *lookups, Pb__Entry *const *entries, size_t n);

/* Asks for the use of these entries, unless it is known. explain_is_unused makes no call, and is true only with
 * evidence: the servers have watched the entry since its creation, and no workload has ever fetched it. */
void explain_prepare_use(struct lookups *lookups, Pb__Entry *const *entries, size_t n);
bool explain_is_unused(struct lookups *lookups, const Pb__Entry *entry);
/* How to give an existing entry to a workload that it does not match. All such advice comes from here, because an edit
 * takes the identity from the entry's present workloads. `flags` are those of `entry edit`, quoted for a shell, or NULL
 * if the entry or the change is a guess. */
const char *explain_edit_remedy(struct lookups *lookups, const Pb__Entry *entry, const char *flags);

enum explain_link explain_verdict(const struct explain_chain *chain); /* LINK_OK, LINK_BROKEN or LINK_UNKNOWN */
const char *explain_link_name(enum explain_link link);                /* "ok", "note", "broken", "unknown" */
/* The finding, its cause and the remedy. */
const char *explain_step_text(const struct explain_step *step, struct arena *arena);

#endif
