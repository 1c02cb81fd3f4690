/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KEYS_SERVICE_H
#define KEYS_SERVICE_H

#include "ca/age.h"
#include "ca/keyfile.h"
#include "config/config.h"
#include "keys/protocol.h"

/* The key process's side of the protocol. README.md has the rules that it enforces. */

/* Serves the control socket, and exits when the server closes it. */
_Noreturn void key_service_main(const struct config *config, int control);

/* The state of one connection. Begin with { config }. */
struct key_session {
	const struct config *config;
	struct {
		struct key *key;
		uint8_t id[KEY_ID_SIZE];
	} signers[KEY_SLOTS]; /* the keys that it used last, so that signing takes no lock */
	struct age_writer *backup;
	struct key_table backup_keys;
	struct buf encrypted;
};
void key_session_done(struct key_session *session);

/* Whether a request reads or changes files. The caller must run those one at a time. */
bool key_request_is_exclusive(const struct key_request *request);
/* Validates and performs a request, and appends to `reply`. */
enum code key_request_handle(struct key_session *session, const struct key_request *request, struct span data,
			     struct buf *reply, struct err *err);

#endif
