/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SETUP_NODE_ADDRESS_H
#define CMD_SETUP_NODE_ADDRESS_H

#include "raft/link/join_token.h"

/* Chooses the address at which the other machines reach a new node. All functions block. */

struct node_address {
	const char *host;
	const char *source; /* for the report: "interface eth0"; may be NULL */
	const char *advice; /* a sentence about other addresses; may be NULL */
};

/* Checks the value of -address: an IP address or a DNS name, without a port. */
enum code node_address_given(const char *text, struct arena *arena, struct node_address *out, struct err *err);

/* For the first node: the most likely address of this machine. */
enum code node_address_guess(struct arena *arena, struct node_address *out, struct err *err);

/* For a joining node: the local end of a connection to a member. UNAVAILABLE, with the cause for each member. */
enum code node_address_toward(const struct join_token *token, struct arena *arena, struct node_address *out,
			      struct err *err);

#endif
