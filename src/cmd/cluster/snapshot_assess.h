/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_SNAPSHOT_ASSESS_H
#define CMD_CLUSTER_SNAPSHOT_ASSESS_H

#include "cmd/cluster/snapshot.h"

/* Applies backup/validity.h to a file, and words the result: would a restore from this file disturb the agents? */

/* A node whose place a restore can take. */
struct restore_node {
	const char *id, *name;
};

/* KEYS_NOT_RESTORED: the file is another cluster's, and is restored into a running cluster. */
enum keys_state { KEYS_NOT_RESTORED, KEYS_NOT_INCLUDED, KEYS_IN_KEY_MANAGER, KEYS_MISMATCH, KEYS_MATCH };

enum ca_state {
	CA_NONE,     /* the node has no CA in the snapshot */
	CA_FUTURE,   /* before begins_s, so a clock is wrong */
	CA_USABLE,   /* before usable_until_s */
	CA_OUTDATED, /* before expires_s */
	CA_LATE,     /* expired, but before hands_over_until_s: agents follow CA handovers to a new CA */
	CA_EXPIRED,
};

struct assessment {
	const struct snapshot_file *file;
	struct arena *arena;
	/* The node that took the snapshot comes first, and then the member that has the configured name. */
	const struct restore_node *candidates;
	size_t n_candidates;
	const struct restore_node *node; /* the first candidate whose keys match best */
	bool ignores_upstream;
	bool skips_keys;          /* the restore writes only the state */
	struct validity validity; /* of that node */
	int64_t max_absence_s;    /* of the restored node */
	enum ca_state ca;
	enum keys_state keys;
	enum key_coverage coverage;
	const char *key_manager; /* that has the keys; NULL: they are those of the file, or there are none */
	const char *mismatch;    /* the cause of KEYS_MISMATCH */
};

/* Assesses the file with its own keys. If `as` is not empty, only the member of that name is a candidate.
 * INVALID_ARGUMENT: there is no such member. */
enum code assessment_make(const struct snapshot_file *file, const char *as, struct arena *arena, struct assessment *out,
			  struct err *err);

/* Uses these keys of that candidate if they match better than the previous ones. `key_manager` may be NULL. */
void assessment_offer_keys(struct assessment *assessment, const struct restore_node *node, const struct key_table *keys,
			   const char *key_manager);

/* The restored node will have no UpstreamAuthority. */
void assessment_ignore_upstream(struct assessment *assessment);

/* The name of the node for struct offline_request. */
const char *assessment_as(const struct assessment *assessment);

/* FAILED_PRECONDITION, with the cause and its effect on agents: the CAs are not valid, or needed keys do not match.
 * Missing keys are an error only if `needs_keys`. */
enum code assessment_check(const struct assessment *assessment, bool needs_keys, struct err *err);

/* FAILED_PRECONDITION: the configured upstream CA does not chain to a root of the snapshot. Warns if the certificate
 * cannot be read. Does nothing unless both the snapshot and the configuration have an upstream CA. */
enum code assessment_check_upstream(const struct assessment *assessment, const struct config *config, struct err *err);

/* Warns on standard error if the backup is past usable_until_s, but can still be restored. */
void assessment_warn_outdated(const struct assessment *assessment);
/* The same, and also warns of what assessment_check finds. */
void assessment_warn(const struct assessment *assessment);

/* What a restore means for the agents that are not banned, and cannot attest again. */
struct restored_agents {
	uint64_t cannot_return; /* those that need a new token if their SVID expires, or has expired */
	int64_t deadline_s;     /* when the first agent that was online needs a new token; 0: never */
};
/* Reads the whole snapshot. `new_ca`: the restored node has no CA that agents trust. */
enum code assessment_read_agents(const struct assessment *assessment, bool new_ca, struct restored_agents *out,
				 struct err *err);
/* The same for one agent: the deadline, or 0. */
int64_t assessment_agent_deadline(const Pb__SnapshotAgent *agent, int64_t taken_at, int64_t return_until_s);
const char *assessment_agents_text(const struct restored_agents *agents, struct arena *arena); /* of cannot_return */

/* The `Key : value` lines, and the same as members of a JSON object, for J_RAW. */
void assessment_print(const struct assessment *assessment, FILE *out);
const char *assessment_json(const struct assessment *assessment);
/* The lines after a restore into a running cluster. With KEYS_NOT_RESTORED, they omit the times of the file's CAs. */
void assessment_print_online(const struct assessment *assessment, FILE *out);

#endif
