/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_POLICY_H
#define NET_TLS_POLICY_H

#include "base/err.h"

#include <openssl/ssl.h>
#include <stdbool.h>

/* Turns off the TLS features that only an attacker would use. Every context needs it, including those of libcurl. */
void tls_harden(SSL_CTX *ssl);

/* Offers those of the groups that OpenSSL has. Post-quantum groups must come first. False: OpenSSL has none of them. */
bool tls_set_groups(SSL_CTX *ssl, const char *const *names, size_t n);

/* Go 1.27 sends a hybrid and a P-384 key share, and P-384 takes several times as long as the rest of a handshake. So a
 * listener without a hybrid group asks for X25519 or P-256 instead, if both sides support one of them.
 *
 * tls_fast_groups returns the set of those two groups among `names`, or 0 if OpenSSL has one of the hybrid groups. It
 * replaces the context's groups. Call tls_prefer_groups with that set for each ClientHello. */
unsigned tls_fast_groups(SSL_CTX *ssl, const char *const *names, size_t n);
void tls_prefer_groups(SSL *ssl, unsigned fast);

/* The other functions apply tls_config {} to listeners. Clients and the peer port never use it, so members always offer
 * whatever another member's API port accepts. */

struct config;
struct config_tls;

/* Narrows a context that has the defaults. With `keep_groups` (require_pq_kem), the policy's groups are ignored.
 * Groups that the installed OpenSSL lacks are skipped. FAILED_PRECONDITION: it has none of them. */
enum code tls_policy_apply(SSL_CTX *ssl, const struct config_tls *policy, bool keep_groups, struct err *err);

/* For startup and `validate`: logs a warning for each group that would be skipped, and fails as tls_policy_apply. */
enum code tls_policy_check(const struct config *config, struct err *err);

#endif
