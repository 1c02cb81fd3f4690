/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_ROOTS_H
#define NET_ROOTS_H

#include "base/buf.h"
#include "base/err.h"
#include "base/own.h"

#include <openssl/x509.h>

/* The authorities that a public server's certificate may lead to, as Go finds them (crypto/x509): the file that
 * SSL_CERT_FILE names, else the system's; and every file of the folders that SSL_CERT_DIR names, else of the system's,
 * whatever it is called. What is no certificate in them is passed over. */
struct roots;
struct roots *roots_new(void);
void roots_free(struct roots *roots); /* NULL is fine */

/* Read again when a file has changed. Blocks on the disk. Borrowed until the next call. */
X509_STORE *roots_system(struct roots *roots);

/* The same for a loop, in two steps. roots_refresh waits in a task while a worker thread reads. roots_current returns
 * what was read last, borrowed until the task waits; before any read, the store is empty. */
void roots_refresh(struct roots *roots);
X509_STORE *roots_current(struct roots *roots);

/* The certificates of a file (ca/pem_file.h), in a store that the caller frees. Damage is not reported: check the file
 * with certs_read. */
X509_STORE *roots_read(struct span pem);
int roots_count(X509_STORE *store);

/* Does the chain lead to one of them, for a server? PERMISSION_DENIED, in Go's form, if not. */
enum code roots_verify(X509_STORE *store, X509 *leaf, STACK_OF(X509) * chain, struct err *err);

/* Checks that a subject alternative name of the certificate matches the host (base/host_name.h). As in Go, the common
 * name does not count. With a NULL host, any alternative name will do. PERMISSION_DENIED, in Go's form, if not. */
enum code roots_verify_host(X509 *leaf, const char *host, struct err *err);

#endif
