/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the types of new keys when the agent starts. SPIRE 1.17 uses P-384 unless a type is set, and a switch to this
 * agent must not weaken those keys. SPIRE stores no workload keys, so the agent's own key stands for them. */
#include "agent/sync/inside.h"

#include "ca/chain.h"

OWNABLE(X509, X509_free)

/* The certificate comes first, because KeyManager "memory" stores no key. A denied agent may have only its keys. */
static enum key_type previous_type(const struct agent *agent, struct span stored_svid)
{
	OWN(X509) cert = NULL;
	EVP_PKEY *key = agent->keys.n > 0 ? agent->keys.entries[0].key : NULL;
	enum key_type type;

	if (stored_svid.len > 0 && cert_parse(stored_svid, &cert, NULL) == CODE_OK)
		key = X509_get0_pubkey(cert);
	return key != NULL && key_type_of(key, &type, NULL) == CODE_OK ? type : KEY_EC_P256;
}

enum code key_types_choose(struct agent *agent, struct span stored_svid, struct err *err)
{
	const struct config_agent *config = agent->config->agent;

	agent->own_key_type = previous_type(agent, stored_svid);
	if (config->agent_key_type != NULL)
		TRY(key_type_parse(config->agent_key_type, &agent->own_key_type, err));
	/* Workloads do not inherit RSA, because such keys are too slow to make in large numbers. */
	agent->workload_key_type = agent->own_key_type == KEY_EC_P384 ? KEY_EC_P384 : KEY_EC_P256;
	if (config->workload_key_type != NULL)
		TRY(key_type_parse(config->workload_key_type, &agent->workload_key_type, err));
	return CODE_OK;
}
