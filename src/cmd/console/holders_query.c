/* SPDX-License-Identifier: Apache-2.0 */
/* The use of the entries that the page shows. */
#include "base/json_writer.h"
#include "cmd/console/queries.h"
#include "cmd/holders.h"

#include <string.h>

enum { HOLDERS_SHOWN = 100 };

enum code query_usage(const struct console *console __attribute__((unused)), struct cli *cli, const char *query,
		      struct buf *out, struct err *err)
{
	char *ids = arena_strdup(cli->arena, query_parameter(query, "ids", cli->arena));
	Pb__UsageRequest request = PB__USAGE_REQUEST__INIT;
	const Pb__Usage *usage;

	while (ids != NULL)
		ARENA_PUSH(cli->arena, request.entry_ids, request.n_entry_ids, strsep(&ids, " "));
	TRY(cli_call(cli, RPC(Usage, &request, &usage), err));
	usage_put_json(out, usage);
	return CODE_OK;
}

enum code query_holders(const struct console *console __attribute__((unused)), struct cli *cli, const char *query,
			struct buf *out, struct err *err)
{
	const char *id = query_parameter(query, "id", cli->arena);
	Pb__HoldersRequest request = PB__HOLDERS_REQUEST__INIT;
	Pb__Holders *all;

	request.entry_ids = &id;
	request.n_entry_ids = 1;
	TRY(holders_fetch(cli, &request, HOLDERS_SHOWN + 1, &all, err));
	json_write(out, J_BOOL("more", all->n_holders > HOLDERS_SHOWN),
		   J_STR("gaps", holders_gaps(all->coverage, all, cli->arena)));
	all->n_holders = all->n_holders > HOLDERS_SHOWN ? HOLDERS_SHOWN : all->n_holders;
	holders_put_json(out, all, holders_authorities(cli), cli->arena);
	return CODE_OK;
}
