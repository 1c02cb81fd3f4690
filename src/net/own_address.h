/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_OWN_ADDRESS_H
#define NET_OWN_ADDRESS_H

#include "base/arena.h"
#include "base/err.h"
#include "base/ip_port.h"

/* Finds the IP address at which other machines can probably reach this one. Nothing is sent. These functions block. */

struct own_address {
	char ip[IP_PORT_TEXT];
	const char *interface;
	bool is_transient; /* temporary (RFC 8981), deprecated or tentative, so it must not be stored */
};

/* The addresses of the interfaces that are up, without loopback and link-local ones. The most likely one is first: that
 * of the default route's interface, and IPv4 before IPv6. Transient addresses follow the others, and the bridges of
 * container engines are last. *n may be 0. */
enum code own_addresses(struct arena *arena, struct own_address **out, size_t *n, struct err *err);

/* Returns `address`, which is in the list, unless it is transient. Then returns the most similar lasting address of its
 * interface and family, if there is one. */
const struct own_address *own_address_lasting(const struct own_address *all, size_t n,
					      const struct own_address *address);

/* "10.0.0.1:8081" or "[fd00::1]:8081" */
const char *address_join(struct arena *arena, const char *host, int port);

#endif
