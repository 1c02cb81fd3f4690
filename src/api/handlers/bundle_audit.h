/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_BUNDLE_AUDIT_H
#define API_HANDLERS_BUNDLE_AUDIT_H

#include "api/call/call.h"
#include "api/handlers/batch.h"
#include "bundle.pb-c.h"

/* Fields of the audit log: those of the set (proto/mask.h), each name behind `prefix`. trust_domain_id as the client
 * wrote it. */
struct pairs audit_bundle(struct call *call, const Pb__Bundle *bundle, uint32_t set, const char *prefix, size_t room);
struct pairs audit_authorities(struct call *call, Pb__X509Certificate *const *x509, size_t n_x509,
			       Pb__JWTKey *const *jwt, size_t n_jwt, const char *prefix, size_t room);

#endif
