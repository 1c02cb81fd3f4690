/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_IP_PORT_H
#define BASE_IP_PORT_H

#include "base/err.h"

#include <stdbool.h>
#include <stdint.h>

/* One end of a TCP connection: an IPv6 address, or an IPv4 one as IPv6 maps it (::ffff:192.0.2.1). */
struct ip_port {
	uint8_t ip[16];
	uint16_t port;
};

enum { IP_PORT_TEXT = 64 };

void ip_port_set_ipv4(struct ip_port *at, const uint8_t ip[4], uint16_t port);
bool ip_port_is_ipv4(const struct ip_port *at);
void ip_port_here(int fd, struct ip_port *out);  /* of a socket; [::]:0 for what is not TCP */
void ip_port_there(int fd, struct ip_port *out); /* of its peer */
void ip_port_ip(const struct ip_port *at, char out[IP_PORT_TEXT]);   /* "192.0.2.1", "2001:db8::1" */
void ip_port_text(const struct ip_port *at, char out[IP_PORT_TEXT]); /* with the port, IPv6 in brackets */

/* The name of an anonymous caller: its IPv4 address, or its IPv6 /64 network. Returns `name`. */
const char *ip_port_network(const struct ip_port *from, char name[IP_PORT_TEXT]);

/* The addresses that begin alike. */
struct subnet {
	uint8_t ip[16];
	unsigned bits; /* of `ip`: 96 more than the text says for IPv4 */
};

/* "10.0.0.0/8". The text of an error is Go's: "invalid CIDR address: x". */
enum code subnet_parse(const char *text, struct subnet *out, struct err *err);
bool subnet_has(const struct subnet *subnet, const struct ip_port *at);

#endif
