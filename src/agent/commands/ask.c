/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/commands/ask.h"

#include "cli/client.h"
#include "cli/terminal.h"

#include <stdlib.h>
#include <string.h>

static enum code begin(struct cli *cli, const struct rpc *rpc, const void *request, struct err *err)
{
	int64_t ms = cli->flags->timeout_ns > 0 ? (cli->flags->timeout_ns - 1) / 1000000 + 1 : 0;
	const struct client_options options = { .unix_path = cli->flags->socket_path, .plain_path = true, .connect_timeout_ms = ms };

	client_close(TAKE(cli->client));
	TRY(client_open(&options, &cli->client, err));
	client_timeout(cli->client, ms);
	client_metadata(cli->client, "workload.spiffe.io", "true");
	TRY(client_stream(cli->client, rpc->method, err));
	cli->sent = true;
	TRY(client_send(cli->client, request, err));
	return client_send_end(cli->client, err);
}

enum code ask_next(struct cli *cli, const struct rpc *rpc, void *reply, struct err *err)
{
	void *message;
	enum code rc = client_recv(cli->client, rpc->reply, cli->replies != NULL ? cli->replies : cli->arena, &message, err);

	if (rc != CODE_OK)
		return cli_refusal(rc, err);
	if (message == NULL)
		return err_set(err, CODE_UNAVAILABLE, "EOF");
	memcpy(reply, &message, sizeof message);
	return CODE_OK;
}

enum code ask(struct cli *cli, const struct rpc *rpc, const void *request, void *reply, struct err *err)
{
	enum code rc;

	terminal_busy("Waiting for the agent");
	rc = begin(cli, rpc, request, err);
	return terminal_idle_after(rc == CODE_OK ? ask_next(cli, rpc, reply, err) : cli_refusal(rc, err));
}

static int by_key(const void *a, const void *b)
{
	return strcmp((*(Pb__WorkloadBundle *const *)a)->key, (*(Pb__WorkloadBundle *const *)b)->key);
}

void sort_bundles(Pb__WorkloadBundle **bundles, size_t n)
{
	if (n > 0)
		qsort(bundles, n, sizeof *bundles, by_key);
}
