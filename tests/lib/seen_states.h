/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_SEEN_STATES_H
#define TESTS_SEEN_STATES_H

#include "base/sum.h"

#include <stdbool.h>

/* Adds a state of an exploration to a table of checksums, which must never fill up. False: it was there already. */
static inline bool state_is_new(uint64_t *seen, size_t slots, const void *state, size_t size)
{
	uint64_t sum = sum_add(0, state, size);
	size_t at = (sum ^ sum >> 32) % slots;

	while (seen[at] != 0 && seen[at] != sum)
		at = (at + 1) % slots;
	if (seen[at] == sum)
		return false;
	seen[at] = sum;
	return true;
}

#endif
