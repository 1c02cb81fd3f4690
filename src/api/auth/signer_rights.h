/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_SIGNER_RIGHTS_H
#define API_AUTH_SIGNER_RIGHTS_H

#include "api/call/call.h"

/* Where this node is a signer: may an admin, an operator or the local socket call this here? The refusal says where else, and what would
 * permit it: PERMISSION_DENIED, over TCP UNAVAILABLE. After the caller has been authorized; agents and servers below are served as anywhere. */
enum code signer_may_call(struct call *call);
/* The same for a call whose request decides what it needs: one of CONFIG_SIGNER_*, or 0. */
enum code signer_may(struct call *call, unsigned permission);

#endif
