/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ORDER_CUTOFF_H
#define API_ORDER_CUTOFF_H

#include "api/call/call.h"

/* The cut-off of proto/entry_age.h for the calling agent, which has none yet. An agent that replaces one that ordered
 * by ID gets the present. Any other agent gets the time at which the first agent asked, so that new machines and agents
 * without lasting data agree with the others. May wait for a write, so no view may be open. */
enum code order_cutoff_of(struct call *call, bool replaces_agent, uint64_t *out);

#endif
