/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_RETURN_H
#define API_ATTEST_RETURN_H

#include "api/attest/attest.h"

/* An agent that may attest only once returns when its SVID has expired or is not accepted (docs/design/return.md). Its
 * attestation fails, and it then proves that it has a key that its record names. The result is a renewal. */
struct returning {
	struct agent_record record;
	const char *serial; /* of the record's SVID whose key the caller has; NULL: it has proved nothing */
};

/* After a failed attestation: challenges the caller if it is a trefoil-agent and its record allows a return. Leaves
 * call->err unchanged if it returns OK. No view may be open. */
enum code return_verify(struct call *call, const struct attested *who, struct span csr_der, struct returning *out);

/* The agent_version for a command that gives the caller an SVID; "": no change. That version marks the records whose
 * agents can return. `record` is NULL for an attestation. */
const char *return_agent_version(struct call *call, const struct agent_record *record);

#endif
