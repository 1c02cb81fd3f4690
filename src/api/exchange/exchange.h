/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_EXCHANGE_EXCHANGE_H
#define API_EXCHANGE_EXCHANGE_H

#include "api/attest/oidc.h"
#include "api/call/call.h"
#include "base/id.h"

/* Trades an OIDC token for an SVID. An exchange writes nothing, so it needs no quorum.
 *
 * The call needs `server`, `api` (with a reader), `arena`, `deadline_ms` and a caller with its address, but no route.
 * `wanted_id` is a SPIFFE ID or a path, or NULL. These functions log and audit. Their errors are fit for the client:
 *
 *   UNAUTHENTICATED      the token is invalid
 *   PERMISSION_DENIED    it gives no identity, or not the wanted one
 *   FAILED_PRECONDITION  it gives several, which the text lists
 *   INVALID_ARGUMENT     a bad CSR or audience
 *   UNIMPLEMENTED        JWT-SVIDs are disabled
 *   others               another node or a later attempt may succeed */
enum code exchange_x509(struct call *call, const char *token, const char *wanted_id, struct span csr,
			struct buf *chain_pem);
enum code exchange_jwt(struct call *call, const char *token, const char *wanted_id, struct strings audiences,
		       Pb__JWTSVID **out);

struct exchange_grant {
	struct spiffe_id id;
	const Pb__Entry *entry; /* of an ID from the issuer's `path`, all fields are empty */
};

/* The decision alone, for a verified token. */
enum code exchange_decide(struct call *call, const struct oidc_token *token, const char *wanted_id,
			  struct exchange_grant *out);

unary_handler exchange_explain; /* Cluster.ExplainToken */

#endif
