/* SPDX-License-Identifier: Apache-2.0 */
#include "ca/key_manager.h"

#include <string.h>

bool key_claim_matches(const struct key_claim *claim, EVP_PKEY *key)
{
	uint8_t id[KEY_ID_SIZE];

	if (claim->key_id == NULL)
		return EVP_PKEY_eq(key, claim->public_key) == 1;
	return key_subject_key_id(key, id, NULL) == CODE_OK && memcmp(id, claim->key_id, sizeof id) == 0;
}

enum code key_manager_claim(struct key_manager *manager, const char *node, const struct key_claim *known, size_t n,
			    struct err *err)
{
	return manager->ops->claim == NULL ? CODE_OK : manager->ops->claim(manager, node, known, n, err);
}

enum code key_manager_get(struct key_manager *manager, const char *id, struct key **out, struct err *err)
{
	return manager->ops->get(manager, id, out, err);
}

enum code key_manager_prepare(struct key_manager *manager, const char *id, enum key_type type, struct key **out,
			      struct err *err)
{
	return manager->ops->prepare(manager, id, type, out, err);
}

enum code key_manager_noted(struct key_manager *manager, const char *id, struct err *err)
{
	return manager->ops->noted == NULL ? CODE_OK : manager->ops->noted(manager, id, err);
}

enum code key_manager_generate(struct key_manager *manager, const char *id, enum key_type type, struct key **out,
			       struct err *err)
{
	OWN_STRUCT(key) key = NULL;

	TRY(key_manager_prepare(manager, id, type, &key, err));
	TRY(key_manager_noted(manager, id, err));
	*out = TAKE(key);
	return CODE_OK;
}

void key_manager_close(struct key_manager *manager)
{
	if (manager != NULL && manager->ops->close != NULL)
		manager->ops->close(manager);
}
