/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/token_addresses.h"

#include "access.pb-c.h"
#include "base/gotext.h"
#include "base/host_name.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "net/own_address.h"

#include <string.h>

static void add(struct token_addresses *out, const char *address)
{
	if (out->n < TOKEN_ADDRESSES_MAX)
		out->items[out->n++] = address;
}

static enum code split(struct arena *arena, const char *given, int port, struct token_addresses *out, struct err *err)
{
	char *text = arena_strdup(arena, given), *save = NULL;

	for (const char *word = strtok_r(text, ", ", &save); word != NULL; word = strtok_r(NULL, ", ", &save)) {
		const char *address = word;

		if (host_port(word) == NULL)
			address = word[0] == '[' ? arena_printf(arena, "%s:%d", word, port)
						 : address_join(arena, word, port);
		if (!token_is_address(address) || strchr(address, '/') != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "-address: expected HOST:PORT, got %s",
				       go_quoted(arena, word));
		if (out->n == TOKEN_ADDRESSES_MAX)
			return err_set(err, CODE_INVALID_ARGUMENT, "-address: more than %d addresses",
				       TOKEN_ADDRESSES_MAX);
		add(out, address);
	}
	return out->n > 0 ? CODE_OK : err_set(err, CODE_INVALID_ARGUMENT, "-address: expected HOST:PORT");
}

/* A single server that listens on all addresses does not know the one that clients use. */
static enum code find_single_server(struct cli *cli, int port, struct token_addresses *out, struct err *err)
{
	struct own_address *own;
	size_t n;

	if (reach_by_tcp(cli->reach)) {
		for (size_t i = 0; reach_server(cli->reach, i) != NULL; i++)
			add(out, reach_server(cli->reach, i));
		return CODE_OK;
	}
	TRY(own_addresses(cli->arena, &own, &n, err));
	if (n > 0 && own[0].is_transient)
		terminal_say("Warning: the token has the temporary address %s; pass a permanent one with -address",
			     own[0].ip);
	add(out, address_join(cli->arena, n > 0 ? own[0].ip : "127.0.0.1", port));
	return CODE_OK;
}

enum code token_addresses(struct cli *cli, enum token_kind kind, const char *given, struct token_addresses *out,
			  struct err *err)
{
	const Pb__ApiAddressesRequest request = PB__API_ADDRESSES_REQUEST__INIT;
	const Pb__ApiAddresses *reply;

	TRY(cli_call(cli, RPC(ApiAddresses, &request, &reply), err));
	*out = (struct token_addresses){ reply->trust_domain };
	if (given[0] != '\0')
		return split(cli->arena, given, (int)reply->port, out, err);
	for (size_t i = 0; i < reply->n_addresses; i++)
		add(out, reply->addresses[i]);
	for (size_t i = 0; kind == TOKEN_AGENT && i < reply->n_signers; i++)
		add(out, reply->signers[i]);
	return out->n > 0 ? CODE_OK : find_single_server(cli, (int)reply->port, out, err);
}
