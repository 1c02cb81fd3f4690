/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_SIGNER_TRUST_H
#define AUTHORITY_SIGNER_TRUST_H

#include "authority/slots.h"
#include "server/server.h"

/* The rotation replaces the keyring only some time after a taint or a revocation. So each signature first checks its
 * authority against the current trust bundle. */
struct signer_trust;

/* Opens a reader, which can block. The loops that sign share it. */
enum code signer_trust_new(const struct server *server, struct signer_trust **out, struct err *err);
void signer_trust_free(struct signer_trust *trust);

/* The keyring must have an authority of that kind. Reads the state only after a change of a bundle. Thread-safe.
 * `trust` is NULL only in tests. */
bool signer_is_trusted(struct signer_trust *trust, struct keyring *keyring, enum authority_kind kind);

#endif
