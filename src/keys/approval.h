/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KEYS_APPROVAL_H
#define KEYS_APPROVAL_H

#include "ca/age_key.h"
#include "config/config.h"

/* A compromised server process can change the shared settings. So the key process takes a backup recipient or a long
 * ca_ttl from them only if DATA_DIR/approved-settings, which the server cannot write, also has that value. Each line is
 * a recipient, or "ca_ttl=DURATION". Values in the configuration file need no approval. All functions block. */

/* Approves the present settings if the file does not exist. They are then those of `init`, `join` or a restore. */
void approval_create(const struct config *config);

/* PERMISSION_DENIED, with the remedy. */
enum code approval_check_recipients(const struct config *config, struct age_recipients recipients, struct err *err);
enum code approval_check_ca_ttl(const struct config *config, struct err *err);
/* The lifetime that the upstream CA grants. Logs a warning if it is shorter than ca_ttl. */
int64_t approval_ca_ttl_s(const struct config *config);

#endif
