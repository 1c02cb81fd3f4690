/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_CHANGES_H
#define STORE_CHANGES_H

#include <stdint.h>

/* Counts the commits that changed each part of the state, so that a client can skip a listing that would show nothing
 * new. The counts are in this process's memory only. Thread-safe. */
enum state_part { PART_ENTRIES, PART_AGENTS, PART_TRUST, STATE_PARTS };
enum { ALL_STATE_PARTS = (1 << STATE_PARTS) - 1 };

/* `parts` has a bit for each changed part. Call it once new views show the change, never before. */
void changes_publish(unsigned parts);

/* Starts at a random number, so that the counts of two processes differ. */
uint64_t changes_count(enum state_part part);

#endif
