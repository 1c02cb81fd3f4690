/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_CACHE_CERT_FIELDS_H
#define AGENT_CACHE_CERT_FIELDS_H

#include "base/buf.h"

/* The agent reads each of its many SVIDs, and x509_read would add OpenSSL's parser to that. So this reads the DER, and
 * checks nothing. A field that is missing or malformed is empty or 0. */
struct cert_fields {
	struct span issuer;
	struct span authority_key_id; /* the extension, without its OID */
	int64_t not_before_s, not_after_s;
};

/* Reads the first of the concatenated certificates, and removes it from `certs`. */
struct cert_fields cert_fields_next(struct span *certs);

#endif
