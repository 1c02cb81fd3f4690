/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_LOG_MEMBER_STARTS_H
#define RAFT_LOG_MEMBER_STARTS_H

#include "base/err.h"
#include "base/own.h"

#include <stdbool.h>
#include <stdint.h>

/* The start number and boot ID that this node has last admitted for each member (V19). They reveal a member whose data
 * directory was rolled back. A file of its own, `data_dir/node/seen`; on one thread. Feeds the rows of
 * link_set_members and keeps what link_events.started brings. */
enum { SEEN_BOOT_LEN = 16 };
struct seen;

/* A file that is missing is an empty one. DATA_LOSS: it is damaged, by name and with the remedy; INTERNAL: the system's
 * words. */
enum code seen_open(const char *path, struct seen **out, struct err *err);
void seen_close(struct seen *seen); /* NULL is fine */
OWNABLE_STRUCT(seen, seen_close)

/* False: never seen. */
bool seen_get(const struct seen *seen, uint64_t member, uint64_t *starts, uint8_t boot[SEEN_BOOT_LEN]);
/* On a loop, a worker thread writes the file soon after the return. The process exits if that fails.
 * A lower number counts too: an original displaced its clone. */
void seen_put(struct seen *seen, uint64_t member, uint64_t starts, const uint8_t boot[SEEN_BOOT_LEN]);

#endif
