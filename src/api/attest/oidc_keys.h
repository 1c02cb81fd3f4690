/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_OIDC_KEYS_H
#define API_ATTEST_OIDC_KEYS_H

#include "base/loop.h"
#include "bundle/jws.h"
#include "config/oidc.h"

/* The cached signing keys of one issuer. One task refreshes them, and the tasks of all loops use them. */
struct oidc_keys;

/* `use` is a label for the log and the metric. */
struct oidc_keys *oidc_keys_new(const struct config_issuer *issuer, const char *use);
enum code oidc_keys_read_files(struct oidc_keys *keys, struct err *err); /* instead of the next two */
void oidc_keys_run(struct oidc_keys *keys, struct loop *loop); /* which must outlive all callers */
void oidc_keys_stop(struct oidc_keys *keys);                   /* on that loop */
void oidc_keys_close(struct oidc_keys *keys);                  /* after that loop is freed */

/* Waits a moment if a refresh may bring the key. UNAUTHENTICATED, UNAVAILABLE or CANCELLED. */
enum code oidc_keys_verify(struct oidc_keys *keys, const struct jws *jws, bool *awaits_keys, struct err *err);
void oidc_keys_report_flaw(struct oidc_keys *keys, const char *flaw); /* of the issuer's rules; NULL: none */

#endif
