/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KEYS_CLIENT_H
#define KEYS_CLIENT_H

#include "base/io.h"
#include "ca/age_key.h"
#include "ca/key_manager.h"
#include "ca/keyfile.h"
#include "config/config.h"

/* What the rest of the server uses of the key process. */

bool key_process_backs_up(const struct config *config); /* it has keys that backups include */
bool key_process_has_upstream(const struct config *config);

/* Starts the key process if the configuration has a use for it. The configuration's KeyManager and UpstreamAuthority
 * then forward their calls. Call it before either is opened, and call key_process_stop after both are closed. */
enum code key_process_start(struct config *config, struct arena *arena, struct err *err);
void key_process_stop(void);

/* upstream_root_ids, from the process that has the upstream CA. Also makes a new key process load that CA, so that a
 * missing file is reported before the next rotation. May wait. */
const char *key_process_upstream_roots(const struct config *config, struct arena *arena);

/* Only if key_process_has_upstream. PERMISSION_DENIED: new CAs get less than ca_ttl (approval.h). May wait. */
enum code key_process_check_approval(struct err *err);

/* A stream that the key process encrypts, and into which it puts a copy of the keys. The functions block. */
struct key_backup;
/* `public_keys` describes the copy. */
enum code key_backup_begin(struct age_recipients recipients, struct key_backup **out, struct key_table *public_keys,
			   struct err *err);
/* Returns the writer for the plain text. The encrypted stream goes to `out`. */
struct io_writer key_backup_writer(struct key_backup *backup, struct io_writer out);
enum code key_backup_add_keys(struct key_backup *backup, int64_t time_s, struct err *err);
enum code key_backup_end(struct key_backup *backup, struct err *err);
void key_backup_free(struct key_backup *backup); /* NULL is fine */

#endif
