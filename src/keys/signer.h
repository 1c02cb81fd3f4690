/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KEYS_SIGNER_H
#define KEYS_SIGNER_H

#include "ca/key.h"

/* Returns a key whose signatures the key process makes. */
enum code key_signer_new(unsigned slot, EVP_PKEY *public_key, struct key **out, struct err *err);

#endif
