/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_REASON_H
#define BASE_REASON_H

#include "base/err.h"

/* err->reason beside those that a denied agent is told (PermissionDeniedDetails.Reason, above 0): why something went wrong, where a caller
 * does something about it. Nobody reads the text for that. err_wrap keeps the reason. */
enum {
	REASON_IN_DOUBT = -1,        /* the outcome is unknown: it may have been done, or may yet be */
	REASON_NO_LEADER = -2,       /* and nothing was changed */
	REASON_NO_TOKEN = -3,        /* a start that wants a join token */
	REASON_UNVERIFIED = -4,      /* a certificate that leads to no authority known here */
	REASON_RETIRED = -5,         /* a data directory that the other members have refused for good */
	REASON_NO_CLUSTER = -6,      /* a single server: so commands find out that it is one */
	REASON_NOT_BUILT = -7,       /* a configuration has been read whole, and asks for what this version refuses */
	REASON_REJECTED = -8,        /* the TLS peer has rejected our certificate */
	REASON_TOO_LARGE = -9,       /* a received gRPC message exceeds the size limit */
	REASON_CALLER_QUOTA = -10,   /* a caller of the agent uses more than its share */
	REASON_WRONG_PROTOCOL = -11, /* the TLS server does not speak our application protocol */
};

static inline void err_reason(struct err *err, int reason)
{
	if (err != NULL)
		err->reason = reason;
}

/* err_set with a reason, which may be err's own. */
#define err_because(err, code, why, ...)                                                                               \
	({                                                                                                             \
		int reason_ = (why);                                                                                   \
		err_set_text((err), (code), __VA_ARGS__);                                                              \
		err_reason((err), reason_);                                                                            \
		err_same_code(code);                                                                                   \
	})

#endif
