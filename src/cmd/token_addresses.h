/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_TOKEN_ADDRESSES_H
#define CMD_TOKEN_ADDRESSES_H

#include "base/token_text.h"
#include "cli/cli.h"

/* The API addresses that a command puts into an enrollment token or a login token. */

enum { TOKEN_ADDRESSES_MAX = 16 };

#define TOKEN_ADDRESS_FLAG(options, field)                                                                             \
	FLAG_STRING(options, field, "address", "",                                                                     \
		    "Comma-separated HOST:PORT addresses to put into the token, such as that of a load balancer "      \
		    "(default: the API addresses of the members)")

struct token_addresses {
	const char *trust_domain;
	const char *items[TOKEN_ADDRESSES_MAX]; /* HOST:PORT; at least one */
	size_t n;
};

/* Uses `given`, the value of -address, or else asks the server. A host without a port gets the server's port. Only an
 * enrollment token includes signers. */
enum code token_addresses(struct cli *cli, enum token_kind kind, const char *given, struct token_addresses *out,
			  struct err *err);

#endif
