/* SPDX-License-Identifier: Apache-2.0 */
/* What goes on, what stays behind, and what cannot go on. */
#include "cmd/import_report.h"

#include "base/gotime.h"
#include "cmd/move.h"
#include "cmd/print.h"

#include <inttypes.h>
#include <jansson.h>

#define LINE(...) move_print(stdout, __VA_ARGS__)

static void print_succession(const struct config *config, const struct succession *s)
{
	if (s->by == SUCCESSION_NONE)
		LINE("Cannot go on", "any agent, until it has the new bundle: %s", s->why_none);
	else if (s->by == SUCCESSION_UPSTREAM)
		LINE("Signs with", "a new CA from the UpstreamAuthority, whose root agents know, and a new JWT key");
	else
		move_print_signers(stdout, "Signs with", &s->signers, s->by == SUCCESSION_KEYS ? s->place : "those of -publish");
	if (s->keys != NULL && config->key_manager->file == NULL && !config->key_manager->external)
		LINE("", "KeyManager \"memory\": after the first rotation a restart ends all agents, and so does the way back; write KeyManager \"disk\"");
	if (s->n_others > 0)
		LINE("Stays behind", "%zu %s of other keys: their authorities stay in the bundle, the keys are not needed", s->n_others,
		     cli_plural(s->n_others, "journal", "journals"));
}

static void put_count(struct buf *out, uint64_t n, const char *one, const char *many, const char *how)
{
	if (n > 0)
		buf_printf(out, "%s%" PRIu64 " %s%s", out->len > 0 ? ", " : "", n, cli_plural(n, one, many), how);
}

static void print_left_out(const struct survey *s, const char *columns)
{
	OWN_BUF text = { 0 };

	put_count(&text, s->expired_tokens, "expired join token", "expired join tokens", "");
	put_count(&text, s->left_out.selectors, "selector", "selectors", " without an entry");
	put_count(&text, s->left_out.agents, "agent", "agents", " of another trust domain");
	put_count(&text, s->left_out.entries, "entry", "entries", " of another trust domain or not well formed");
	if (s->left_out.entries > 0)
		buf_printf(&text, " (the first: %s)", s->left_out.first_entry);
	if (text.len > 0)
		LINE("Left out", "%s", buf_text(&text));
	if (columns[0] != '\0')
		LINE("Left out", "columns that this version does not know: %s", columns);
}

void import_report_print(const struct import_report *report)
{
	const struct import *import = &report->import;
	const struct spire_about *about = spire_about(import->spire);
	const struct survey *s = &import->survey;
	char time[GO_TIME_MAX];

	LINE("Source", "%s %s, schema %d, last used by %s", report->kind, import->name, about->schema, about->version);
	LINE("Counts", "entries %" PRIu64 ", agents %" PRIu64 " (%" PRIu64 " banned, %" PRIu64 " expired, %" PRIu64 " just renewed),", s->entries,
	     s->agents, s->banned, s->expired, s->renewed);
	LINE("", "federated bundles %" PRIu64 ", relationships %" PRIu64 ", join tokens %" PRIu64, s->bundles, s->relationships, s->tokens);
	if (report->before != NULL) {
		LINE("Done already", "imported %s; nothing has been changed", report->before);
		return;
	}
	print_succession(import->config, &import->succession);
	for (const struct stranded *at = s->stranded; at != NULL; at = at->next)
		LINE("Cannot go on", "%" PRIu64 " %s attested by %s, for which there is no NodeAttestor here: the first has to attest again at %s", at->agents,
		     cli_plural(at->agents, "agent", "agents"), at->attestor, go_time_rfc3339(at->first_due_s, time));
	print_left_out(s, about->unknown);
	LINE("Without a server", "X509-SVIDs hold for %" PRId64 " %s at least; no JWT-SVID is signed", s->gap_s < 120 ? s->gap_s : s->gap_s / 60,
	     s->gap_s < 120 ? "s" : "min");
	LINE("Configuration", "%s", report->refused != NULL ? report->refused : "valid");
	if (report->outcome == IMPORT_POSSIBLE)
		LINE("Next", "stop every SPIRE server of %s, then do this without -check", import->config->trust_domain);
	if (report->outcome != IMPORT_DONE)
		return;
	LINE("Imported", "into %s", import->config->data_dir);
	LINE("Next", "%sstart the server. From then on SPIRE must not run on its old datastore: the way back is `" NAME " export spire`",
	     report->refused != NULL ? "mend the configuration, then " : "");
}

void import_report_print_json(const struct import_report *report)
{
	static const char *const outcomes[] = { "impossible", "possible", "imported" }, *const ways[] = { "", "keys", "published", "upstream" };
	const struct import *import = &report->import;
	const struct spire_about *about = spire_about(import->spire);
	const struct survey *s = &import->survey;
	json_t *stranded = json_array(), *left, *out;

	for (const struct stranded *at = s->stranded; at != NULL; at = at->next)
		json_array_append_new(stranded, json_pack("{s:s, s:I, s:I}", "attestor", printable(at->attestor), "agents", (json_int_t)at->agents,
							  "first_due_at", (json_int_t)at->first_due_s));
	left = json_pack("{s:I, s:I, s:I, s:I, s:s}", "join_tokens", (json_int_t)s->expired_tokens, "selectors", (json_int_t)s->left_out.selectors, "agents",
			 (json_int_t)s->left_out.agents, "entries", (json_int_t)s->left_out.entries, "columns", printable(about->unknown));
	out = json_pack("{s:s, s:b, s:s, s:i, s:s}", "outcome", outcomes[report->outcome], "done_already", report->before != NULL, "source",
			printable(import->name), "schema", about->schema, "spire_version", printable(about->version));
	json_object_update_new(out, json_pack("{s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I}", "entries", (json_int_t)s->entries, "agents", (json_int_t)s->agents,
					      "banned", (json_int_t)s->banned, "expired", (json_int_t)s->expired, "renewed", (json_int_t)s->renewed, "bundles",
					      (json_int_t)s->bundles, "relationships", (json_int_t)s->relationships, "join_tokens", (json_int_t)s->tokens));
	json_object_update_new(out, json_pack("{s:s, s:o, s:I, s:o, s:o, s:I, s:s}", "known_by", ways[import->succession.by], "signs_with",
					      move_signers_json(&import->succession.signers), "other_journals", (json_int_t)import->succession.n_others,
					      "cannot_go_on", stranded, "left_out", left, "svids_hold_seconds", (json_int_t)s->gap_s, "configuration_error",
					      printable(report->refused != NULL ? report->refused : "")));
	print_object(stdout, out);
}
