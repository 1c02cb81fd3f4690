/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's KeyManager "memory". The private keys of the agent's SVID are never stored, so the agent must attest
 * again after each restart. */
#include "config/agent.h"
#include "config/plugin.h"

static enum code check(struct check *c, void *data __attribute__((unused)), struct err *err __attribute__((unused)))
{
	c->out->agent->keys_path = NULL;
	return CODE_OK;
}

PLUGIN(agent_keys_memory) = { .type = "KeyManager", .name = "memory", .check = check };
