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

void rotation_print_plan(const struct rotation_plan *plan, FILE *out, struct arena *arena);
void rotation_print_plan_json(const struct rotation_plan *plan, struct arena *arena);

struct rotation_result {
	const Pb__Authorities *after;
	int64_t elapsed_s;
	const char *skipped;           /* the agents that the rotation did not wait for, or NULL */
	struct adopted_agents adopted; /* only after an emergency rotation of the CAs */
};
void rotation_print_result(const struct rotation_plan *plan, const struct rotation_result *result, bool json,
			   struct arena *arena);

const char *rotation_kind_label(bool jwt);                           /* "X.509" or "JWT" */
const char *rotation_count(size_t n, bool jwt, struct arena *arena); /* "3 CAs", "1 JWT key" */

#endif
