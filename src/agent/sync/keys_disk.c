/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's KeyManager "disk". The private keys of the agent's SVID are stored in keys.json, in SPIRE's format.
 * ca/keyfile.c reads and writes that file, as it does for the server. */
#include "config/agent.h"
#include "config/plugin.h"

struct keys_disk_config {
	const char *directory;
};

static const struct option options[] = {
	OPT(STRING, keys_disk_config, directory, "directory", NULL,
	    "Directory where the agent stores the private keys of its own SVID, in the file `keys.json`. Required"),
	END,
};

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct keys_disk_config *config = data;

	TRY(plugin_require(config->directory, "directory", err));
	c->out->agent->keys_path = arena_printf(c->arena, "%s/keys.json", config->directory);
	return CODE_OK;
}

PLUGIN(agent_keys_disk) = {
	.type = "KeyManager",
	.name = "disk",
	.keys = { .size = sizeof(struct keys_disk_config), .options = options },
	.check = check,
};
