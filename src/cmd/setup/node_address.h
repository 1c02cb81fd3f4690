/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SETUP_NODE_ADDRESS_H
#define CMD_SETUP_NODE_ADDRESS_H

#include "raft/link/join_token.h"

/* Chooses the address at which the other machines reach a new node. All functions block. */

struct node_address {
	const char *host;
	const char *source; /* for the report: "interface eth0"; may be NULL */
	const char *advice; /* a sentence about other addresses; may be NULL */
	bool is_local;      /* an IP address of this machine */
};

/* Checks the value of -address: an IP address or a DNS name, without a port. */
enum code node_address_given(const char *text, struct arena *arena, struct node_address *out, struct err *err);

/* For a node that listens on `text`. False if that is no specific address. */
bool node_address_bound(const char *text, struct arena *arena, struct node_address *out);

/* For the first node: the most likely address of this machine. */
enum code node_address_guess(struct arena *arena, struct node_address *out, struct err *err);

/* For a joining node: the local end of a connection to a member, or a lasting address in its place. UNAVAILABLE, with
 * the cause for each member. */
enum code node_address_toward(const struct join_token *token, struct arena *arena, struct node_address *out,
			      struct err *err);

#endif
