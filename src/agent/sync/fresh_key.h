/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_FRESH_KEY_H
#define AGENT_SYNC_FRESH_KEY_H

#include "ca/key.h"

/* A key that nobody has seen yet, and the request for its certificate. Servers take nothing of that but the key, so it can be made ahead. */
struct fresh_key {
	struct fresh_key *next;
	struct buf key, csr; /* DER; PKCS #8 */
	struct span public_key; /* the SubjectPublicKeyInfo in `csr` */
};

/* For all types except P-256, these two wait for a worker thread. */
enum code fresh_pair(enum key_type type, EVP_PKEY **out, struct err *err);
enum code fresh_key_make(enum key_type type, struct fresh_key **out, struct err *err);
void fresh_keys_free(struct fresh_key *first);
OWNABLE_STRUCT(fresh_key, fresh_keys_free)

enum code request_for_pair(EVP_PKEY *pair, struct buf *csr, struct err *err);

#endif
