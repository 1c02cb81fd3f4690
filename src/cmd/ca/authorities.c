/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/ca/authorities.h"

#include "cluster.pb-c.h"

#include <string.h>

enum code authorities_collect(struct cli *cli, const Pb__Authorities **out, struct err *err)
{
	const Pb__ListAuthoritiesRequest request = PB__LIST_AUTHORITIES_REQUEST__INIT;

	return cli_call(cli, RPC(ListAuthorities, &request, out), err);
}

size_t authorities_member_problems(struct cli *cli, const char ***lines)
{
	const Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	const Pb__ClusterStatus *status;
	struct err ignored = { 0 };
	size_t n = 0;

	if (cli_call(cli, RPC(Status, &request, &status), &ignored) != CODE_OK)
		return 0;
	*lines = arena_alloc(cli->replies, (status->n_problems + 1) * sizeof **lines);
	for (size_t i = 0; i < status->n_problems; i++)
		if (status->problems[i]->degrades)
			(*lines)[n++] = arena_printf(cli->replies, "%s. %s", printable(status->problems[i]->text),
						     printable(status->problems[i]->remedy));
	return n;
}

const char *authority_kind_name(const Pb__Authority *authority)
{
	return authority->jwt ? "jwt" : "x509";
}

const char *authority_state_name(const Pb__Authority *authority)
{
	static const char *const names[] = {
		[PB__AUTHORITY__STATE__ACTIVE] = "active",     [PB__AUTHORITY__STATE__PREPARED] = "prepared",
		[PB__AUTHORITY__STATE__OLD] = "old",           [PB__AUTHORITY__STATE__ORPHANED] = "orphaned",
		[PB__AUTHORITY__STATE__UPSTREAM] = "upstream", [PB__AUTHORITY__STATE__FOREIGN] = "foreign",
	};

	return (size_t)authority->state < sizeof names / sizeof names[0] ? names[authority->state] : "unknown";
}

const Pb__Authority *authorities_find(const Pb__Authorities *all, const char *node, bool jwt,
				      Pb__Authority__State state)
{
	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *a = all->authorities[i];

		if (a->state == state && a->jwt == jwt && strcmp(a->node, node) == 0)
			return a;
	}
	return NULL;
}
