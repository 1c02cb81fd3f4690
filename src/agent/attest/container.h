/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_CONTAINER_H
#define AGENT_ATTEST_CONTAINER_H

#include "agent/attest/workload.h"

/* Which container a process is in, by the names of its control groups (v1 and v2). */

struct container {
	char id[65];   /* "": none */
	char pod[37];  /* "": the names do not say */
	char user[11]; /* the number of the user among whose own groups it is, who has chosen all these names; "": none */
	bool of_podman, of_kubernetes;
	bool has_agent; /* the agent is in it, too */
};

/* What the plugins for containers have in common, of their keys. */
struct locator {
	enum tri by_mounts, verbose;
	struct strings matchers; /* none: 64 hexadecimal digits are an id */
	struct locator_experimental {
		bool there;
		struct raw_node sigstore;
	} experimental;
	struct raw_node sigstore;
};
extern const struct section section_locator_experimental;
#define LOCATOR_OPTIONS(of)                                                                                                                   \
	OPT(BOOL, of, locator.by_mounts, "use_new_container_locator", "true", "Look at a process's mounts if its cgroups name no container"), \
	OPT(BOOL, of, locator.verbose, "verbose_container_locator_logs", "false", "Log what is looked at"),                                   \
	OPT(NODE, of, locator.sigstore, "sigstore", NULL, "Refused"),                                                                         \
	BLOCK(BLOCK, of, locator.experimental, "experimental", &section_locator_experimental, "Holds sigstore")
enum code locator_check(const struct locator *locator, struct err *err);

enum code container_locate(const struct locator *locator, const struct workload *workload, struct container *out, struct err *err);

#endif
