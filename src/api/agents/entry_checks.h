/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AGENTS_ENTRY_CHECKS_H
#define API_AGENTS_ENTRY_CHECKS_H

#include "api/call/call.h"
#include "entry_checks.pb-c.h"

/* What the parts of Cluster.FindClashes share. */

/* Whether each workload that matches `entry` also matches `other`. The selectors of both are sorted. */
bool has_all_selectors(const Pb__Entry *entry, const Pb__Entry *other);
enum code pause_if_due(struct call *call); /* no view may be open */

/* The entries of the request have a SPIFFE ID, a parent ID and sorted selectors. */
enum code find_default_changes(struct call *call, const Pb__FindClashesRequest *request, Pb__Clashes *out);

#endif
