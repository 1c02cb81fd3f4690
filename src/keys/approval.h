/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KEYS_APPROVAL_H
#define KEYS_APPROVAL_H

#include "config/config.h"

/* A compromised server process can change the shared settings. So the upstream CA grants a long ca_ttl from them only
 * if the file approved-settings has a line "ca_ttl=DURATION". The configuration file needs no approval.
 *
 * The file is in SETTINGS_UPSTREAM_DIR, where the server cannot write it. While that directory is empty, the server can
 * read the upstream key anyway. The file is then in data_dir, and guards only against a stolen login.
 * All functions block. */

/* Approves the present value if data_dir has no such file. The value is then that of `init`, `join` or a restore. */
void approval_create(const struct config *config);

enum code approval_check_ca_ttl(const struct config *config, struct err *err); /* PERMISSION_DENIED, with the remedy */
/* The lifetime that the upstream CA grants. Logs a warning if it is shorter than ca_ttl. */
int64_t approval_ca_ttl_s(const struct config *config);

#endif
