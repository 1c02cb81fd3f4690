/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_ADMIN_IDS_H
#define SERVER_ADMIN_IDS_H

#include "config/config.h"

/* The two `admin_ids` lists as they are now. A reload can replace them, so read them here: `struct config` keeps the
 * lists of the start. */

#define RECORD_ADMIN_IDS "Admin IDs changed" /* a message of log_record */

struct server;

struct admin_ids {
	struct strings server;  /* server { admin_ids } */
	struct strings cluster; /* cluster { admin_ids } */
};

/* From any thread, without a lock. Both lists are from the same file, and stay valid until admin_ids_free. Call this
 * for each decision, and do not keep the result. */
struct admin_ids admin_ids_get(const struct server *server);

/* Whether either list has the SPIFFE ID. From any thread. */
bool admin_ids_have(const struct server *server, const char *id);

/* Copies the lists, and makes them current. One thread at a time. */
void admin_ids_set(struct server *server, struct admin_ids ids);

/* After all other threads have stopped. */
void admin_ids_free(struct server *server);

#endif
