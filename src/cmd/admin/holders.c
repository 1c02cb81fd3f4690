/* SPDX-License-Identifier: Apache-2.0 */
/* `holders`: the valid SVIDs of an identity, or without a filter the use of all entries. */
#include "cmd/holders.h"

#include "base/gotext.h"
#include "base/gotime.h"
#include "ca/serial.h"
#include "cli/table.h"
#include "cmd/commands.h"
#include "proto/holding_key.h"
#include "store/codec.h"

#include <openssl/bn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

struct options {
	struct cli_flags cli;
	const char *spiffe_id, *agent, *serial;
	int64_t unused_ns;
	bool failing;
};

/* OpenSSL and nginx print at most 32 hexadecimal digits. The logs have decimal numbers, which are longer. */
static enum code read_serial(const char *text, struct arena *arena, ProtobufCBinaryData *out, struct err *err)
{
	OWN_BUF digits = { 0 };
	BIGNUM *number = NULL;
	bool is_decimal, is_valid;

	for (const char *at = strncmp(text, "serial=", 7) == 0 ? text + 7 : text; *at != '\0'; at++)
		if (*at != ':')
			buf_put(&digits, *at);
	is_decimal = text[0] != '0' && strspn(text, "0123456789") > (size_t)2 * SERIAL_LEN;
	*out = (ProtobufCBinaryData){ SERIAL_LEN, arena_alloc(arena, SERIAL_LEN) };
	is_valid = digits.len > 0 &&
		   (size_t)(is_decimal ? BN_dec2bn : BN_hex2bn)(&number, buf_text(&digits)) == digits.len &&
		   !BN_is_zero(number) && BN_bn2binpad(number, out->data, SERIAL_LEN) == SERIAL_LEN;
	BN_free(number);
	return is_valid ? CODE_OK
			: err_set(err, CODE_INVALID_ARGUMENT,
				  "-serial is no serial number of an SVID; use the output of "
				  "`openssl x509 -noout -serial`");
}

static void print_coverage(const Pb__Coverage *coverage, const Pb__Holders *holders, struct arena *arena)
{
	const char *gaps = holders_gaps(coverage, holders, arena);
	char time[GO_TIME_MAX];

	printf("\nWatching since %s (%s).\n", go_time_rfc3339(coverage->since, time),
	       holders_time(coverage->since, coverage, arena));
	if (gaps[0] != '\0')
		printf("%s\n", printable(gaps));
}

static void add_state(struct text_table *table, const char *state)
{
	table_cell(table, state);
	table_style(table, strcmp(state, "failing") == 0      ? STYLE_BAD
			   : strcmp(state, USAGE_IN_USE) == 0 ? STYLE_GOOD
							      : STYLE_PLAIN);
}

static int by_identity(const void *left, const void *right)
{
	const Pb__Holder *a = *(Pb__Holder *const *)left, *b = *(Pb__Holder *const *)right;
	uint32_t a_s = a->holding->expires_at, b_s = b->holding->expires_at;

	return strcmp(a->spiffe_id, b->spiffe_id) ?: strcmp(a->name, b->name) ?: (a_s < b_s) - (a_s > b_s);
}

static void print_holders(const Pb__Holders *all, const struct Pb__Authorities *authorities, struct arena *arena)
{
	OWN_STRUCT(text_table)
	table = TABLE_NEW("IDENTITY", "HOLDER", "STATE", ">WORKLOADS", "FETCHED", "EXPIRES", "CA", "SERIAL");
	OWN_BUF problems = { 0 };

	for (size_t i = 0; i < all->n_holders; i++) {
		const Pb__Holder *h = all->holders[i];
		const char *domain = strstr(h->spiffe_id, "://");

		table_cell(table, domain != NULL ? strchrnul(domain + 3, '/') : "(no entry)");
		table_cell(table,
			   strcmp(h->via, "agent") == 0 ? h->name : arena_printf(arena, "%s %s", h->via, h->name));
		add_state(table, h->state);
		table_cell(table, h->counts_workloads ? arena_printf(arena, "%u", h->holding->workloads) : "?");
		table_cell(table, holders_time(h->holding->fetched_at, all->coverage, arena));
		table_cell(table, holders_time(h->holding->expires_at, all->coverage, arena));
		table_cellf(table, "%.8s", holding_authority(h->holding, authorities, arena));
		table_cell(table, holding_serial_text(h->holding, arena));
		if (h->holding->problem[0] != '\0')
			buf_printf(&problems, "On %s, %s\n", printable(h->name), printable(h->holding->problem));
	}
	table_print(table, stdout);
	printf("%s%s", problems.len > 0 ? "\n" : "", buf_text(&problems));
}

static enum code show_holders(struct cli *cli, const struct options *o, struct buf *json, struct err *err)
{
	Pb__HoldersRequest request = PB__HOLDERS_REQUEST__INIT;
	Pb__Holders *all;

	if (o->unused_ns != 0 || o->failing)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-unused and -failing search all entries; omit the other filters");
	if (o->serial[0] != '\0')
		TRY(read_serial(o->serial, cli->arena, &request.serial, err));
	request.spiffe_id = o->spiffe_id;
	request.agent_id = o->agent;
	TRY(holders_fetch(cli, &request, SIZE_MAX, &all, err));
	if (all->n_holders > 1)
		qsort(all->holders, all->n_holders, sizeof *all->holders, by_identity);
	if (cli_json(cli)) {
		holders_put_json(json, all, holders_authorities(cli), cli->arena);
		return CODE_OK;
	}
	if (all->n_holders > 0)
		print_holders(all, holders_authorities(cli), cli->arena);
	else
		printf("No valid SVID is known. For earlier ones, search the audit log.\n");
	print_coverage(all->coverage, all, cli->arena);
	return CODE_OK;
}

static int by_path(const void *a, const void *b)
{
	return strcmp((*(Pb__EntryUsage *const *)a)->path, (*(Pb__EntryUsage *const *)b)->path);
}

static enum code fetch_usage(struct cli *cli, const struct options *o, Pb__Usage *all, struct err *err)
{
	Pb__UsageRequest request = PB__USAGE_REQUEST__INIT;
	Pb__Usage *page;

	request.within_s = (uint32_t)MIN(o->unused_ns / GO_SECOND, UINT32_MAX);
	do {
		OWN_STRUCT(arena) arena = arena_new();

		TRY(cli_call_in(cli, arena, RPC(Usage, &request, &page), err));
		if (page->coverage == NULL)
			return err_set(err, CODE_INTERNAL, "the server's response is incomplete");
		if (all->coverage == NULL || page->coverage->n_silent > all->coverage->n_silent)
			all->coverage = message_copy(page->coverage, cli->arena);
		for (size_t i = 0; i < page->n_entries; i++) {
			const Pb__EntryUsage *entry = page->entries[i];
			bool fails = entry->problem[0] != '\0',
			     is_idle = !fails && strcmp(entry->state, USAGE_IN_USE) != 0;

			if ((o->failing && fails) || (o->unused_ns != 0 ? is_idle : !o->failing))
				ARENA_PUSH(cli->arena, all->entries, all->n_entries, message_copy(entry, cli->arena));
		}
		request.page = page->next_page;
	} while (request.page != 0);
	if (all->n_entries > 1)
		qsort(all->entries, all->n_entries, sizeof *all->entries, by_path);
	return CODE_OK;
}

static enum code show_usage(struct cli *cli, const struct options *o, struct buf *json, struct err *err)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("IDENTITY", "STATE", ">WORKLOADS", "FETCHED", "ENTRY", "PROBLEM");
	Pb__Usage all = PB__USAGE__INIT;
	bool has_unknown = false;

	if (o->unused_ns != 0 && o->unused_ns < GO_SECOND)
		return err_set(err, CODE_INVALID_ARGUMENT, "-unused must be at least 1s");
	TRY(BUSY(CLI_WAITING, fetch_usage(cli, o, &all, err)));
	if (o->unused_ns / GO_SECOND > all.coverage->now - all.coverage->since)
		terminal_say("Warning: the servers began to watch %s, so an earlier use may be unknown",
			     holders_time(all.coverage->since, all.coverage, cli->arena));
	if (cli_json(cli)) {
		usage_put_json(json, &all);
		return CODE_OK;
	}
	for (size_t i = 0; i < all.n_entries; i++) {
		const Pb__EntryUsage *e = all.entries[i];

		has_unknown |= strcmp(e->state, "unknown") == 0;
		table_cell(table, e->path);
		add_state(table, e->state);
		table_cellf(table, "%u", e->workloads);
		table_cell(table,
			   e->workloads > 0 ? "watching" : holders_time(e->fetched_at, all.coverage, cli->arena));
		table_cell(table, e->entry_id);
		table_cell(table, e->problem);
	}
	table_print(table, stdout);
	print_coverage(all.coverage, NULL, cli->arena);
	if (has_unknown)
		printf("An unknown entry may be in use. `" NAME
		       " holders IDENTITY` names the agents that do not report.\n");
	return CODE_OK;
}

static enum code run(struct cli *cli, const void *options, struct err *err)
{
	const struct options *o = options;
	bool has_filter = o->spiffe_id[0] != '\0' || o->agent[0] != '\0' || o->serial[0] != '\0';
	OWN_BUF json = { 0 };
	enum code rc = (has_filter ? show_holders : show_usage)(cli, o, &json, err);

	if (rc == CODE_OK && cli_json(cli))
		print_object(stdout, J_FROM(&json));
	return rc;
}

static const struct flag flags[] = {
	CLI_FLAGS(struct options),
	FLAG_ID(struct options, spiffe_id, "spiffeID", FORM_ID, "Show the holders of this SPIFFE ID"),
	FLAG_ID(struct options, agent, "agent", FORM_AGENT, "Show the SVIDs of this agent"),
	FLAG_STRING(struct options, serial, "serial", "",
		    "Show who has received this serial number, in hexadecimal or decimal"),
	FLAG_DURATION(struct options, unused_ns, "unused", 0, "List the entries without a known use for this long"),
	FLAG_BOOL(struct options, failing, "failing", "List the entries whose SVIDs do not reach their applications"),
	FLAG_END,
};

const struct cli_command cmd_holders = {
	{ "holders", flags, "[SPIFFE_ID]", .argument = "spiffeID", .only_reads = true }, sizeof(struct options), run
};
