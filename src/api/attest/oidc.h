/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_OIDC_H
#define API_ATTEST_OIDC_H

#include "base/gojson.h"
#include "base/loop.h"
#include "base/own.h"
#include "config/oidc.h"
#include "types.pb-c.h"

/* Verifies the OIDC tokens of configured issuers, for the token exchange and the NodeAttestor `oidc`. */
struct oidc;

/* `issuers` has passed check_issuers, and must outlive the result. `use` is "exchange" or "attestor". Reads no file. */
struct oidc *oidc_new(const struct blocks *issuers, const char *use);
/* Replaces the issuers, on the loop of oidc_run. NULL removes all. */
void oidc_update(struct oidc *oidc, const struct blocks *issuers);
/* Instead of oidc_run: fails if a file of the issuer with this index is bad. */
enum code oidc_read_files(struct oidc *oidc, size_t issuer, struct err *err);
/* These two accept NULL. */
void oidc_run(struct oidc *oidc, struct loop *loop); /* keeps the keys current; the loop must outlive all callers */
void oidc_close(struct oidc *oidc);                  /* after that loop is freed */

/* The fields are set once the signature is verified, even if a later check fails. */
struct oidc_token {
	const struct config_issuer *issuer;
	const struct json *claims;
	Pb__Selector **selectors; /* oidc:CLAIM:VALUE */
	size_t n_selectors;
	bool is_ours; /* it has the audience and the required claims, so only its times can be wrong */
	bool awaits_keys; /* its key is unknown, but a refresh is scheduled */
};

/* In a task of any loop, without an open view. UNAUTHENTICATED has a reason for the log, which the client should not
 * get. UNAVAILABLE: the node lacks the issuer's keys. No error contains the token. */
enum code oidc_verify(const struct oidc *oidc, const char *token, int64_t now_s, struct arena *arena,
		      struct oidc_token *out, struct err *err);

/* Fills in the issuer's `path`. PERMISSION_DENIED: a claim is missing, or is not one valid segment. */
enum code oidc_path(const struct oidc_token *token, struct arena *arena, const char **out, struct err *err);

OWNABLE_STRUCT(oidc, oidc_close)

#endif
