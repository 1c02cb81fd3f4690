/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_HOST_NAME_H
#define BASE_HOST_NAME_H

#include <stdbool.h>

/* The rule for host names. A name is resolved as it is written, so a trailing dot turns off the search domains.
 * Everywhere else the canonical form counts: in SNI (RFC 6066, section 3), against certificates, in NO_PROXY, and
 * between two addresses.
 *
 * Each function takes HOST, HOST:PORT, [HOST] or [HOST]:PORT. */

enum { HOST_NAME_MAX_BYTES = 256 };

/* Lowercase, and without port, brackets, IPv6 zone and trailing dot. Empty if the name is too long. Returns `out`. */
const char *host_canonical(const char *address, char out[HOST_NAME_MAX_BYTES]);

/* Returns the port's text, or NULL. */
const char *host_port(const char *address);

bool host_is_ip(const char *address);
bool host_is_loopback(const char *address);           /* localhost and its subdomains, 127.0.0.0/8, or ::1 */
bool host_same_address(const char *a, const char *b); /* the same canonical host, and the same port */

#endif
