/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/short_forms.h"

#include "base/gotext.h"
#include "base/id.h"
#include "cli/context.h"
#include "cli/reach.h"
#include "cmd/agent_names.h"

#include <string.h>

static enum code expand(struct cli *cli, enum flag_form form, const char *td, const char **value, struct err *err)
{
	struct spiffe_id id;

	if (form >= FORM_PARENT && agent_is_name(*value))
		return (form == FORM_AGENT ? agent_id_of_name : agent_parent_of_name)(cli, *value, value, err);
	if ((*value)[0] == '/')
		*value = id_join(td, *value, cli->arena);
	else if (form == FORM_ID_OR_TEXT)
		return CODE_OK;
	else if (strchr(*value, ':') == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "give a SPIFFE ID, or a path that begins with a slash");
	TRY(id_parse(*value, cli->arena, &id, err));
	if (form == FORM_AGENT && strcmp(id.td, td) == 0 && id.path[0] != '\0' && !id_path_is_reserved(id.path))
		return agent_id_of_name(cli, id.path, value, err);
	return CODE_OK;
}

/* A login has stored the trust domain, which saves a round trip. */
static enum code find_trust_domain(struct cli *cli, const char **out, struct err *err)
{
	struct reach *reach;

	if (cli->call != NULL || cli_reach(cli, &reach, &(struct err){ 0 }) != CODE_OK || reach_context(reach) == NULL)
		return cli_trust_domain(cli, out, err);
	*out = reach_context(reach)->trust_domain;
	return CODE_OK;
}

enum code short_form_expand(struct cli *cli, enum flag_form form, const char *what, const char **value, struct err *err)
{
	const char *typed = *value, *td = "";

	if (typed[0] == '\0')
		return CODE_OK;
	if (typed[0] == '/' || (form == FORM_AGENT && !agent_is_name(typed) && strstr(typed, "/spire/agent/") == NULL))
		TRY(find_trust_domain(cli, &td, err));
	if (expand(cli, form, td, value, err) == CODE_OK)
		return CODE_OK;
	return err_wrap(err, err->code, "%s%s %s", err->code == CODE_INVALID_ARGUMENT ? "invalid " : "", what,
			go_quoted(cli->arena, typed));
}

enum code short_forms_expand(struct cli *cli, const struct flag_set *set, void *options, struct err *err)
{
	if (strings_have(&cli->rest.given, "data")) /* the file overrides the flags */
		return CODE_OK;
	for (const struct flag *flag = set->flags; flag->type != FLAG_TYPE_END; flag++) {
		void *field = (char *)options + flag->offset;
		struct strings values = { field, 1 };

		if (flag->type == FLAG_TYPE_STRINGS)
			values = *(struct strings *)field;
		for (size_t i = 0; flag->form >= FORM_ID_OR_TEXT && i < values.n; i++)
			TRY(short_form_expand(cli, flag->form, arena_printf(cli->arena, "-%s", flag->name),
					      &values.items[i], err));
	}
	return CODE_OK;
}
