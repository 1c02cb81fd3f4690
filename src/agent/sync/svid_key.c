/* SPDX-License-Identifier: Apache-2.0 */
/* The private keys of the agent's own SVID, in two alternating slots as in SPIRE Agent. The KeyManager (keys_disk.c or
 * keys_memory.c) decides whether they are stored.
 *
 * A new key never replaces the key of the current SVID, and it is stored before its own SVID. So the stored SVID
 * has its key, whenever the process exits. In the key table, `known` marks a key that no SVID uses yet. */
#include "agent/sync/inside.h"

#include "agent/sync/one_shot.h"

#include <string.h>

#define SLOT_A "agent-svid-A"
#define SLOT_B "agent-svid-B"

enum code svid_key_load(struct agent *agent, struct err *err)
{
	const char *path = agent->config->agent->keys_path;

	return path != NULL ? key_file_read(path, &agent->keys, err) : CODE_OK;
}

enum code agent_check_key_file(const char *path, struct err *err)
{
	OWN_KEY_TABLE keys = { 0 };

	TRY(key_file_read(path, &keys, err));
	for (size_t i = 0; i < keys.n; i++)
		if (strcmp(keys.entries[i].id, SLOT_A) != 0 && strcmp(keys.entries[i].id, SLOT_B) != 0)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "%s has the private keys of a server or of another program", path);
	return CODE_OK;
}

static const char *spare_slot(const struct agent *agent)
{
	return agent->own.key_id != NULL && strcmp(agent->own.key_id, SLOT_A) == 0 ? SLOT_B : SLOT_A;
}

struct key_entry *svid_key_spare(const struct agent *agent)
{
	return key_table_find(&agent->keys, spare_slot(agent));
}

EVP_PKEY *svid_key_pending(const struct agent *agent)
{
	const struct key_entry *spare = svid_key_spare(agent);

	return spare != NULL && spare->known ? spare->key : NULL;
}

enum code svid_key_next(struct agent *agent, EVP_PKEY **out, struct err *err)
{
	OWN(EVP_PKEY) key = NULL;

	*out = svid_key_pending(agent);
	if (*out != NULL)
		return CODE_OK;
	TRY(fresh_pair(agent->own_key_type, &key, err));
	key_table_put(&agent->keys, spare_slot(agent), key, true);
	*out = key;
	return CODE_OK;
}
