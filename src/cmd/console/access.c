/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster's roles and logins for the page. */
#include "cli/listing.h"
#include "cli/print_json.h"
#include "cmd/console/queries.h"

#include "access.pb-c.h"
#include "roles.pb-c.h"

static enum code require_admin(const struct console *console, struct err *err)
{
	if (servers_has_roles(console->servers))
		return err_set(err, CODE_PERMISSION_DENIED, "this list needs full admin rights");
	return CODE_OK;
}

static void put_members(struct buf *out, const ProtobufCMessage *message)
{
	OWN_BUF object = { 0 };

	print_json(&object, message);
	buf_append(out, object.data + 1, object.len - 2);
}

enum code query_roles(const struct console *console, struct cli *cli, const char *query __attribute__((unused)),
		      struct buf *out, struct err *err)
{
	Pb__RoleListRequest request = PB__ROLE_LIST_REQUEST__INIT;
	Pb__RoleList *all;

	TRY(require_admin(console, err));
	TRY(listing_read(cli, RPC(RoleList, &request, &all), err));
	put_members(out, &all->base);
	console_hide_tokens(console, out);
	return CODE_OK;
}

enum code query_logins(const struct console *console, struct cli *cli, const char *query __attribute__((unused)),
		       struct buf *out, struct err *err)
{
	const Pb__LoginListRequest request = PB__LOGIN_LIST_REQUEST__INIT;
	Pb__Logins *all;

	TRY(require_admin(console, err));
	TRY(cli_call(cli, RPC(LoginList, &request, &all), err));
	put_members(out, &all->base);
	return CODE_OK;
}
