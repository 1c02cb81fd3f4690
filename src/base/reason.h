/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_REASON_H
#define BASE_REASON_H

#include "base/err.h"

#include <stdbool.h>

/* err->reason says why something failed, so that no caller has to read the text. err_wrap keeps it. Values above 0 are
 * sent to a denied agent (PermissionDeniedDetails.Reason). */
enum {
	/* These numbers are part of the protocol (docs/design/peers.md, "Error reasons"). Never change or reuse one. */
	REASON_IN_DOUBT = -1,    /* the outcome is unknown: it may have been done, or may yet be */
	REASON_NO_LEADER = -2,   /* and nothing was changed */
	REASON_UNREACHABLE = -3, /* the node has no connection to the member that it had to ask */

	/* The others never leave the process, and no peer can set them. */
	REASON_NO_TOKEN = -1000, /* a start that wants a join token */
	REASON_UNVERIFIED,       /* a certificate that leads to no authority known here */
	REASON_RETIRED,          /* a data directory that the other members have refused for good */
	REASON_NO_CLUSTER,       /* a single server: so commands find out that it is one */
	REASON_NOT_BUILT,        /* a configuration has been read whole, and asks for what this version refuses */
	REASON_REJECTED,         /* the TLS peer has rejected our certificate */
	REASON_TOO_LARGE,        /* a received gRPC message exceeds the size limit */
	REASON_CALLER_QUOTA,     /* a caller of the agent uses more than its share */
	REASON_WRONG_PROTOCOL,   /* the TLS server does not speak our application protocol */
	REASON_NO_HANDSHAKE,     /* the server accepted the connection, and did not answer in time */
	REASON_HANDSHAKE,        /* the server accepted the connection, and the TLS handshake failed otherwise */
	REASON_OTHER_SERVER,     /* the TLS server's certificate is no SVID */
	REASON_PROXY_HEADER,     /* a TLS client began with a header of the PROXY protocol */
	REASON_LOGIN_UNCHECKED,  /* the server has answered that it cannot check a login now */
	REASON_NO_BUNDLE,        /* for the trust domain of a JWT */
	REASON_FILE_ACCESS,      /* a file cannot be read or written */
	REASON_KEY_STORE,        /* the KeyManager has answered a request for a signature with an error */
	REASON_PLUGIN_SERVICE,   /* a plugin's start failed or is slow, and the service behind it may be the cause */
	REASON_SOCKET_OWNER,     /* any user could have created the socket's path (net/place.h) */
	REASON_JSON_TRUNCATED,
	REASON_JSON_STRING, /* a control character in a string */
	REASON_JSON_ESCAPE,
	REASON_JSON_KEY,      /* a key was expected */
	REASON_JSON_COMMA,    /* a comma or a closing bracket was expected */
	REASON_JSON_TRAILING, /* text follows the document */

	/* The table in foreign_text.c defines these. */
	REASON_NOT_ALLOWED,
	REASON_NO_IDENTITY,
	REASON_TOKEN_USED,
	REASON_TOKEN_EXPIRED,
	REASON_NAME_TAKEN,
	REASON_ADDRESS_TAKEN,
	REASON_PORT_TAKEN,
	REASON_NOT_CONTACTED,
	REASON_RESTART_DELAYED,
	REASON_FUTURE_VERSION,
	REASON_DUMP_FAILED,
};

/* Returns `reason` if it is part of the protocol, and otherwise 0. Both the sender and the receiver apply this. */
static inline int reason_shared(long reason)
{
	return reason < 0 && reason >= REASON_UNREACHABLE ? (int)reason : 0;
}

/* Something has accepted the TCP connection, so advice about firewalls would be wrong. */
static inline bool reason_is_after_dial(int reason)
{
	return reason == REASON_UNVERIFIED || reason == REASON_REJECTED || reason == REASON_WRONG_PROTOCOL ||
	       reason == REASON_HANDSHAKE || reason == REASON_OTHER_SERVER || reason == REASON_RETIRED;
}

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
