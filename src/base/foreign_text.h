/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_FOREIGN_TEXT_H
#define BASE_FOREIGN_TEXT_H

#include "base/arena.h"
#include "base/reason.h"

#include <stdbool.h>

/* The only module that reads the wording of messages (`tests/lint confined`). It is for texts that come without a
 * reason and that this version cannot change. Ask it where such a text is received, and test the reason elsewhere. */
enum foreign_source {
	FOREIGN_SPIRE,      /* a status with SPIRE's text, from SPIRE or Trefoil */
	FOREIGN_SERVICE,    /* a server's last log line or Status line, from systemd */
	FOREIGN_KUBERNETES, /* the message of a Status object */
	FOREIGN_DUMP_TOOL,  /* a diagnostic of pg_dump or mysqldump */
	FOREIGN_ERRNO,      /* what follows a path in an error, which a library or a plugin may have worded */
};

int foreign_reason(enum foreign_source source, const char *text); /* 0: none */

/* What follows grpc-go's wrapper `rpc error: code = C desc = `, or the whole text if it has none. */
const char *foreign_rpc_message(const char *text);
/* Removes each such wrapper, and each `connection error: desc = "..."`, in place. The causes stay. */
void foreign_unwrap(char *text);
bool foreign_is_wrapped(const char *text); /* in either of these */
/* UNIMPLEMENTED with this text comes from the gRPC layer. A handler can answer that code with a cause of its own. */
bool foreign_is_unknown_rpc(const char *text);

/* Today's wording of a refusal whose text is replicated state (store/README.md). */
const char *foreign_reword_stored(const char *text, struct arena *arena);

#endif
