/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_OFFLINE_ROOT_H
#define CMD_ADMIN_OFFLINE_ROOT_H

#include "ca/key.h"
#include "ca/x509.h"

/* A root CA that stays offline, and the intermediate CAs that it issues for UpstreamAuthority "disk". Neither limits
 * the path length, because node CAs and any number of nested servers follow below them. */

struct offline_ca {
	EVP_PKEY *key;
	struct span cert; /* DER; in the arena, like the facts */
	struct x509_facts facts;
};

void offline_ca_done(struct offline_ca *ca);
#define OWN_OFFLINE_CA __attribute__((cleanup(offline_ca_done))) struct offline_ca

struct offline_ca_request {
	const char *trust_domain;
	enum key_type key_type;
	int64_t ttl_s;
};

/* In these functions, `out` must be zeroed, and must be released even after a failure. */

enum code offline_root_create(const struct offline_ca_request *request, struct arena *arena, struct offline_ca *out,
			      struct err *err);

/* Loads the certificate that belongs to the key. Fails unless it is a valid, self-signed CA that may have an
 * intermediate CA and node CAs below it. Warns on standard error if nested servers cannot follow. */
enum code offline_root_load(const char *cert_path, const char *key_path, struct span passphrase, struct arena *arena,
			    struct offline_ca *out, struct err *err);

/* The intermediate CA expires with the root at the latest. Fails if SVIDs below it could not be verified. */
enum code offline_root_issue(const struct offline_ca *root, const struct offline_ca_request *request,
			     struct arena *arena, struct offline_ca *out, struct err *err);

#endif
