/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_WEBCERT_H
#define NET_WEBCERT_H

#include "base/err.h"
#include "ca/chain.h"
#include "net/identity.h"

/* A certificate with its chain and a key, in two PEM files that somebody else renews. On one thread. In a task,
 * the functions that read the files wait for a worker thread. */
struct webcert;

/* `of`: whose it is, "bundle endpoint". `host` is the name that clients use, or NULL. Neither is copied.
 * INVALID_ARGUMENT: names the file and what is wrong with it. *out is set even then, for webcert_sync. */
enum code webcert_open(const char *of, const char *host, const char *cert_path, const char *key_path,
		       struct webcert **out, struct err *err);
void webcert_free(struct webcert *webcert); /* NULL is fine */

/* Reads the files again if one of them is another than before, by its time, size or inode. A pair that cannot be used
 * leaves the old one. The validity goes to the PROBLEM_CERTIFICATE of `cert_path`. */
enum code webcert_sync(struct webcert *webcert, struct err *err);
#define WEBCERT_FAILED "Failed to reload a serving certificate; keeping the previous one"

struct identity *webcert_identity(struct webcert *webcert); /* a reference; NULL: none was loaded */

enum code webcert_read(const char *cert_path, const char *key_path, struct identity **out, struct err *err); /* such a pair, once */

/* What those make of certificates, the endpoint's first, and their key; the names are for the text of an error. */
enum code webcert_identity_of(const struct certs *certs, const char *certs_name, EVP_PKEY *key, const char *key_name,
			      struct identity **out, struct err *err);

#endif
