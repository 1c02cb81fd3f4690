/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_EXPLAIN_SELECTORS_H
#define CMD_ADMIN_EXPLAIN_SELECTORS_H

#include "base/arena.h"
#include "types.pb-c.h"

/* Returns a note if the agent's built-in workload attestors cannot produce this selector, or produce it only with a
 * setting. Returns NULL otherwise, and for types that are not SPIRE's, which come from external plugins. */
const char *explain_selector(const Pb__Selector *selector, struct arena *arena);

#endif
