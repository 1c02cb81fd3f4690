/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_TENANT_H
#define AGENT_SERVE_TENANT_H

#include "base/buf.h"

#include <sys/types.h>

/* A tenant is the outermost pod, container, systemd unit or login user that a process belongs to, by its cgroup path. A
 * workload can start processes, and some can switch users or create cgroups, but none can leave its tenant. Tenants
 * only divide the agent's resources, and never decide on an identity.
 *
 * Appends the tenant's cgroup path to `out`, or nothing if the cgroups of the process cannot be read. */
void tenant_of(pid_t pid, struct buf *out);

#endif
