/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_AUDIT_GATE_H
#define API_CALL_AUDIT_GATE_H

#include "api/call/call.h"

/* Keeps calls from getting ahead of the audit log, which another thread writes (base/log_queue.h). */

/* Before a call has any effect. UNAVAILABLE: its record could not be written now. */
enum code audit_admit(struct call *call);

/* Before the reply: waits until the call's records are written. `rc` is the call's result. Returns `rc`, but never OK
 * while a record is unwritten. */
enum code audit_await(struct call *call, enum code rc);

#endif
