/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_ONE_SHOT_H
#define AGENT_SYNC_ONE_SHOT_H

#include "config/agent.h"
#include "config/enrollment_token.h"

/* The first steps of an agent's life, for a command that does not serve workloads. The functions block. Each
 * makes one attempt, which is worth repeating if agent_error_is_final is false. */

/* Verifies a server with the token's pins. The token is not sent, and nothing is written. */
enum code agent_verify_servers(const struct config *config, const struct enrollment_token *token, int64_t timeout_ms,
			       struct err *err);

/* Attests with the configured join token, and stores the key, the SVID and the trust bundle as a running agent does.
 * Once the token is spent, a failed write is repeated for a minute. */
enum code agent_attest_once(const struct config *config, struct err *err);

bool agent_error_is_final(const struct err *err);

struct stored_identity {
	const char *spiffe_id; /* NULL: there is no readable SVID, or its private key is missing */
	int64_t expires_s;
	bool can_reattest;
};

#define AGENT_DATA_FILE "agent-data.json" /* in data_dir */
#define AGENT_PENDING_FILE "attestation-pending" /* the key in the spare slot still waits for its first SVID */
#define AGENT_MEMBERS_FILE "members.json"

/* What an agent with these files would start with. Changes nothing. */
struct stored_identity agent_stored_identity(const char *data_dir, const char *keys_path, struct arena *arena);

/* Fails unless the file is missing, or has only the keys of an agent. */
enum code agent_check_key_file(const char *path, struct err *err);

#endif
