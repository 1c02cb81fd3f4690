/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_CONDITIONS_H
#define AGENT_CONDITIONS_H

#include "agent/sync/agent.h"

/* Starts the jobs that check the agent's clock and what it needs to attest again, and that send its problems to the
 * server. Call it once the agent serves. */
void agent_conditions_start(struct agent *agent);

#endif
