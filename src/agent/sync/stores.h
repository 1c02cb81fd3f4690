/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_STORES_H
#define AGENT_SYNC_STORES_H

#include "config/config.h"

/* SVIDStores, all of them external plugins. The SVID of an entry with store_svid goes to the one that is named as the type of its selectors; their
 * values say where in it. */

enum code stores_open(const struct config *config, struct err *err); /* before the loop runs; blocks */
void stores_keep(void *agent);                                       /* a task: puts and deletes as the cache changes */
void stores_close(const struct config *config);

#endif
