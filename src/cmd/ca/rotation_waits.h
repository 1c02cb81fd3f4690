/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CA_ROTATION_WAITS_H
#define CMD_CA_ROTATION_WAITS_H

#include "cmd/ca/rotation_agents.h"
#include "cmd/ca/rotation_steps.h"

/* Decides when an activation or a revocation is safe. It uses evidence where there is any: the trust bundle and the
 * SVID that each agent has, and the last JWT-SVID that each key signed. For all other clients it uses timers. It makes
 * no calls. Times are in seconds on the server's clock. */

/* Collects "a, b, c and 7 more". */
struct name_list {
	const char *text; /* NULL while it is empty */
	size_t n;
};
void name_list_add(struct name_list *list, const char *name, struct arena *arena);
const char *name_list_text(const struct name_list *list, struct arena *arena); /* NULL if it is empty */

struct rotation_policy {
	int64_t agent_wait_s;  /* the longest wait for agents at one step; 0: until their SVIDs expire */
	int64_t bundle_wait_s; /* for workloads to load a new trust bundle */
	int64_t svid_wait_s;   /* for workloads to get and load new X509-SVIDs */
	bool emergency;        /* wait only for agents and their workloads */
	bool has_downstream;
	bool has_handovers;              /* so agents that can return need no help if they miss the rotation */
	struct name_list bundle_readers; /* the kinds of clients, other than agents, that get the trust bundle */
	int64_t spread_s;                /* how long such clients need to receive a change */
	int64_t istio_ttl_s;             /* 0: Istio is not served */
	int64_t pod_renewal_s;           /* 0: no Pod Certificates are issued */
	int64_t exchange_ttl_s;          /* the longest of an X509-SVID for a token; 0: there is no exchange */
	int64_t jwt_ttl_s;               /* the longest of any entry or member */
};

/* Adds the settings of the members that answered. The policy keeps them, so that a member that restarts or answers
 * late does not end a wait. `arena` must live as long as `policy`. */
void rotation_policy_update(struct rotation_policy *policy, const Pb__Authorities *all, struct arena *arena);

struct rotation_progress { /* of the present step of one kind; zeroed at first */
	enum rotation_action action;
	struct rotation_target {
		const char *id;
		int64_t tokens_bound_s;  /* the earliest result of rotation_tokens_expire_at */
		int64_t tokens_signed_s; /* the latest expiry that the key's node has reported */
	} *targets;
	size_t n_targets;
	int64_t began_at_s;
	uint64_t bundle_sequence;  /* that agents need */
	int64_t agents_ready_at_s; /* 0: not yet */
	bool has_agents;
};

enum rotation_reason {
	WAIT_NOTHING,
	WAIT_AGENTS,
	WAIT_WORKLOADS,
	WAIT_BUNDLE_READERS,
	WAIT_TOKENS,
	WAIT_SERVERS,
	WAIT_MEMBERS,
	WAIT_RETRY,
};

struct rotation_wait {
	enum rotation_reason reason;
	const char *what;    /* follows "waiting for" */
	int64_t left_s;      /* 0: unknown. For agents, an upper bound */
	const char *names;   /* the agents or members that hold it up; NULL: none */
	const char *skipped; /* agents for which it has just stopped waiting; NULL: none */
	size_t n_agents;     /* that hold it up */
	const char *stranded; /* those of `skipped` that may not return automatically; NULL: none */
};

/* Starts the waits again if the step has a new action or a new target. `arena` must live as long as `progress`. */
void rotation_progress_update(struct rotation_progress *progress, const struct rotation_step *step,
			      const Pb__Authorities *all, struct arena *arena);

/* Whether rotation_check will read the agents. */
bool rotation_needs_agents(const struct rotation_policy *policy, const struct rotation_progress *progress,
			   const struct rotation_step *step, const Pb__Authorities *all);

struct rotation_wait rotation_check(const struct rotation_policy *policy, struct rotation_progress *progress,
				    const struct rotation_step *step, const Pb__Authorities *all,
				    const struct rotation_agents *agents, struct arena *arena);

/* --- the facts behind the timers, for the plan --- */

struct rotation_timer {
	int64_t seconds; /* 0: there is no such wait */
	const char *who;
};

/* How long after its preparation an authority reaches the clients about which there is no evidence. */
struct rotation_timer rotation_bundle_timer(const struct rotation_policy *policy, struct arena *arena);
/* How long after a taint the clients other than agents have new certificates. */
struct rotation_timer rotation_certificate_timer(const struct rotation_policy *policy);
/* By when all JWT-SVIDs of the key have expired, if it signs no more from now on. */
int64_t rotation_tokens_expire_at(const struct rotation_policy *policy, const Pb__Authorities *all,
				  const Pb__Authority *key);

#endif
