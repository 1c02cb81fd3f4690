/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CA_ROTATION_PLAN_H
#define CMD_CA_ROTATION_PLAN_H

#include "cmd/ca/rotation_waits.h"

/* What `ca rotate` prints before and after a rotation. */

struct rotation_plan {
	struct rotation_policy *policy;
	const Pb__Authorities *all; /* before the rotation, with `replace` set on all that it covers */
	struct rotation_agents agents;
	const char **problems; /* from authorities_member_problems */
	size_t n_problems;
	bool kinds[2];     /* indexed by `jwt` */
	bool resumes;      /* it continues an unfinished rotation */
	bool jwt_disabled; /* so the JWT keys are left out */
};

/* Only the new CAs show whether the members still use an upstream root. */
bool rotation_may_revoke_roots(const struct rotation_plan *plan);

/* Whether the CA keys count as stolen, and agents that are offline would accept their CA handovers. */
bool rotation_exposes_absent(const struct rotation_plan *plan);

void rotation_print_plan(const struct rotation_plan *plan, FILE *out, struct arena *arena);
void rotation_print_plan_json(const struct rotation_plan *plan, struct arena *arena);

struct rotation_result {
	const Pb__Authorities *after;
	int64_t elapsed_s;
	const char *stranded;          /* the agents that it did not wait for, and that may not return; or NULL */
	struct adopted_agents adopted; /* only after an emergency rotation of the CAs */
	struct rotation_agents agents; /* at the end, if rotation_exposes_absent */
};
void rotation_print_result(const struct rotation_plan *plan, const struct rotation_result *result, bool json,
			   struct arena *arena);

const char *rotation_kind_label(bool jwt);                           /* "X.509" or "JWT" */
const char *rotation_count(size_t n, bool jwt, struct arena *arena); /* "3 CAs", "1 JWT key" */

#endif
