/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_NAMING_CHECK_H
#define API_HANDLERS_NAMING_CHECK_H

#include "api/call/call.h"
#include "entry.pb-c.h"

/* The conventions of naming {} (config/naming.h) where names are registered. Enforced: INVALID_ARGUMENT `naming: ...`.
 * Else a line in the log, and for the first of a call the trailer NAME-naming, which our CLI shows. `set`: the fields
 * of the entry that are said (proto/mask.h). */
enum code policy_entry(struct call *call, const Pb__Entry *entry, uint32_t set, struct err *err);
enum code policy_federation(struct call *call, const char *td, struct err *err);

/* How the entry violates the conventions, or NULL. Logs nothing. */
struct config;
const char *policy_finding(const struct config *config, const Pb__Entry *entry, uint32_t set, struct arena *arena);

#endif
