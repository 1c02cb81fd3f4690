/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_FEATURES_H
#define API_CALL_FEATURES_H

#include "api/call/call.h"

/* FAILED_PRECONDITION, with the name of a member that lacks one of these feature bits (V12). `what` names the feature:
 * "roles". A proposal makes the same check, but fails with UNAVAILABLE, which clients retry until their deadline. */
enum code call_require_features(struct call *call, uint64_t features, const char *what);

#endif
