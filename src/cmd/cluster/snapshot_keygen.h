/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_SNAPSHOT_KEYGEN_H
#define CMD_CLUSTER_SNAPSHOT_KEYGEN_H

#include "base/buf.h"
#include "base/err.h"

/* Writes a private key to a new file, durably. ALREADY_EXISTS: the file is never replaced. */
enum code snapshot_write_key(const char *path, struct span text, struct err *err);

#endif
