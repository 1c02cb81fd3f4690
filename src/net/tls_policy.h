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
