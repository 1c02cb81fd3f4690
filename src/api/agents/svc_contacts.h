/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AGENTS_SVC_CONTACTS_H
#define API_AGENTS_SVC_CONTACTS_H

#include "api/call/call.h"

/* Appends the contact_key of each connected agent, in ascending order. Waits for the members.
 * UNAVAILABLE: a member that is up has not answered. */
enum code contacts_connected_keys(struct call *call, struct buf *keys);

#endif
