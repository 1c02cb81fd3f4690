/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_NEW_PAIR_H
#define CA_NEW_PAIR_H

#include "base/err.h"
#include "ca/key.h"

/* A new pair of keys, made beside the loop: one of RSA takes seconds. A task waits; all else on the loop goes on, so what belongs to
 * the caller's state has to hold meanwhile. */
enum code new_pair(enum key_type type, EVP_PKEY **out, struct err *err);

#endif
