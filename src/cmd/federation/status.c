/* SPDX-License-Identifier: Apache-2.0 */
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/string_list.h"
#include "cli/table.h"
#include "cmd/commands.h"
#include "cmd/federation/partner.h"

#include <inttypes.h>
#include <stdlib.h>

enum { EXIT_PROBLEM = 3 };

struct status_options {
	struct cli_flags cli;
	bool check;
};

static const char *relative(int64_t at_s, struct arena *arena)
{
	int64_t ahead_s = at_s - clock_wall_s();

	return at_s == 0
		       ? ""
		       : arena_printf(arena, ahead_s > 0 ? "in %s" : "%s ago", duration_rounded(llabs(ahead_s), arena));
}

static void print_table(const Pb__ClusterFederation *all, struct arena *arena)
{
	OWN_STRUCT(text_table) table = NULL;

	table = TABLE_NEW("TRUST DOMAIN", "STATE", "REFRESHED", "SEQUENCE", "LAST CA EXPIRES", "ENTRIES");
	for (size_t i = 0; i < all->n_domains; i++) {
		const Pb__ClusterFederation *d = all->domains[i];

		table_cell(table, d->trust_domain);
		table_cell(table, d->state);
		table_style(table, d->problem[0] != '\0' ? STYLE_BAD : STYLE_PLAIN);
		table_cell(table, relative(d->current_at / 1000, arena));
		table_cellf(table, "%llu", (unsigned long long)d->sequence_number);
		table_cell(table, relative(d->expires_at, arena));
		table_cell(table, d->has_entry_count ? arena_printf(arena, "%" PRIu64, d->entry_count) : "");
	}
	table_print(table, stdout);
	for (size_t i = 0; i < all->n_domains; i++) {
		const Pb__ClusterFederation *d = all->domains[i];

		if (d->problem[0] != '\0')
			printf("\n%s: %s\n  %s.\n", printable(d->trust_domain), printable(d->problem),
			       printable(d->remedy));
		else if (d->has_entry_count && d->entry_count == 0)
			partner_warn_of_no_entry(d->trust_domain);
		if (d->problem[0] != '\0' && d->url[0] != '\0')
			printf("  URL: %s\n", printable(d->url));
		if (d->other_trust_domain[0] != '\0')
			partner_warn_of_other_ca(d->trust_domain, d->other_trust_domain);
	}
}

static void print_json(const Pb__ClusterFederation *all)
{
	OWN_BUF list = { 0 };

	for (size_t i = 0; i < all->n_domains; i++) {
		const Pb__ClusterFederation *d = all->domains[i];

		json_write_object(&list, J_STR("trust_domain", d->trust_domain), J_STR("state", d->state),
				  J_STR("url", d->url), J_NUM("refreshed_at", d->current_at / 1000),
				  J_NUM("expires_at", d->expires_at), J_NUM("sequence_number", d->sequence_number),
				  J_STR("problem", d->problem), J_STR("remedy", d->remedy),
				  J_STR("other_trust_domain", d->other_trust_domain),
				  J_IF(d->has_entry_count, J_NUM("entries", d->entry_count)));
	}
	print_object(stdout, J_ARRAY("trust_domains", J_FROM(&list)),
		     J_STRINGS("silent_members", all->silent, all->n_silent));
}

static enum code run_status(struct cli *cli, const void *options, struct err *err)
{
	const struct status_options *o = options;
	Pb__ClusterFederation *all;
	size_t problems = 0;

	TRY(partner_states(cli, true, &all, err));
	if (cli_json(cli))
		print_json(all);
	else if (all->n_domains == 0)
		puts("No trust domain is federated. Add one with `" NAME " federation add`.");
	else
		print_table(all, cli->arena);
	if (all->n_silent > 0)
		terminal_say("Note: the refreshes of these members are missing, because they did not answer: %s",
			     printable(strings_join(cli->arena, all->silent, all->n_silent, ", ")));
	for (size_t i = 0; i < all->n_domains; i++)
		problems += all->domains[i]->problem[0] != '\0';
	if (!o->check || problems == 0)
		return CODE_OK;
	cli->exit_code = EXIT_PROBLEM;
	return err_set(err, CODE_FAILED_PRECONDITION, "%zu %s a problem", problems,
		       cli_plural(problems, "trust domain has", "trust domains have"));
}

static const struct flag flags[] = {
	CLI_FLAGS(struct status_options),
	FLAG_BOOL(struct status_options, check, "check", "Exit with 3 if a trust domain has a problem"),
	FLAG_END,
};
const struct cli_command cmd_federation_status = { { "federation status", flags },
						   sizeof(struct status_options),
						   run_status };
