/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_MAY_SIGN_H
#define API_AUTH_MAY_SIGN_H

#include "api/call/call.h"
#include "ca/keyring.h"

/* What a node asks itself before it signs for a caller. No view is open. */

/* Nothing is signed past the budget, for local callers neither (availability.md V2). */
enum code call_may_sign(struct call *call);

/* That, and the keyring for an X509-SVID: of this node; NULL: another one signs. */
enum code call_keyring(struct call *call, struct keyring **out);

/* cluster { fail_closed }: what is not to be signed on this node's word alone. */
enum code call_check_fail_closed(struct call *call, const char *id, const char *path, struct err *err);

#endif
