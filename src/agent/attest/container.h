/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_CONTAINER_H
#define AGENT_ATTEST_CONTAINER_H

#include "agent/attest/workload.h"

/* Which container a process is in, by the names of its control groups (v1 and v2). */

struct container {
	char id[65];   /* "": none */
	char pod[37];  /* "": the names do not say */
	char user[11]; /* the number of the user among whose own groups it is, who has chosen all these names; "": none */
	/* The outermost cgroup above the container that may be delegated and does not hold the agent; "": none. Its
	 * processes may have chosen all the names below it. */
	char delegated[256];
	bool of_podman, of_kubernetes;
	bool has_agent; /* the agent is in it, too */
};

/* What the plugins for containers have in common, of their keys. */
struct locator {
	enum tri by_mounts, verbose;
	struct strings matchers; /* none: 64 hexadecimal digits are an id */
	struct locator_experimental {
		bool there;
	} experimental;
};
extern const struct section section_locator_experimental;
#define LOCATOR_OPTIONS(of)                                                                                            \
	OPT(BOOL, of, locator.by_mounts, "use_new_container_locator", "true",                                          \
	    "Also search a workload's cgroup mounts for the container ID if its cgroup paths contain none"),           \
		OPT(BOOL, of, locator.verbose, "verbose_container_locator_logs", "false",                              \
		    "Log each cgroup path and mount that the agent searches for a container ID, at the debug level"),  \
		BLOCK(BLOCK, of, locator.experimental, "experimental", &section_locator_experimental,                  \
		      "SPIRE's experimental settings, none of which is supported")
enum code locator_check(const struct locator *locator, struct err *err);

/* Whether `delegated` is the system service of a container runtime. Root chooses the names of system services. */
bool container_is_below_runtime(const struct container *container);

enum code container_locate(const struct locator *locator, const struct workload *workload, struct container *out, struct err *err);

#endif
