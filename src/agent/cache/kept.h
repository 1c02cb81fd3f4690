/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_CACHE_KEPT_H
#define AGENT_CACHE_KEPT_H

#include "agent/cache/cache.h"

/* The cache outlives the process, not the machine: it has workloads' keys, so its file is in memory, in $RUNTIME_DIRECTORY or below /dev/shm.
 * What goes wrong with it is a line of the log; then nothing is kept. */

/* The agent must be able to write anywhere in this directory, because it creates its subdirectory again if logind has
 * removed it. */
const char *kept_base_directory(struct arena *arena);

/* From now on the cache is kept. Before that it is filled with what the agent of `data_dir` has left, if that one had this SVID (`owner`). */
void kept_open(struct cache *cache, const char *data_dir, struct span owner);
void kept_set_owner(struct cache *cache, struct span owner); /* before that SVID is stored */
void kept_flush(struct cache *cache);                        /* before callers hear of a change */
/* The same for the sync task. If the file must be rewritten, it lets other tasks run meanwhile. */
void kept_flush_in_steps(struct cache *cache);
/* When kept_flush must be called to remove the secrets of deleted entries from the file; INT64_MAX: there are none. */
int64_t kept_purge_due_ms(const struct cache *cache);
void kept_purge_now(struct cache *cache); /* does not wait for that time */
void kept_close(struct cache *cache);
void kept_delete(struct cache *cache); /* and closes */

/* For the cache. `kept` may be NULL. */
void kept_entry(struct kept *kept, const struct record *record);
void kept_svid(struct kept *kept, const struct record *record);
void kept_bundle(struct kept *kept, const struct bundle *bundle);
void kept_jwt(struct kept *kept, const struct jwt *jwt);
void kept_gone(struct kept *kept, const char *entry_id, const char *bundle);
void kept_purge(struct kept *kept); /* the file holds data of a deleted entry, such as its key, that must go */

#endif
