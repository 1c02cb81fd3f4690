/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/doctor/report.h"

#include "base/pod_remedy.h"
#include "base/string_list.h"
#include "cli/cli.h"
#include "cli/table.h"
#include "cli/terminal.h"

#include <string.h>

enum { COLUMNS = 80 };

static const struct {
	const char *name, *label, *one, *many, *verdict;
	enum terminal_style style;
} results[RESULTS] = {
	[RESULT_OK] = { "ok", "NOTE", "passed", "passed", "all checks passed", STYLE_GOOD },
	[RESULT_SKIPPED] = { "skipped", "SKIPPED", "skipped", "skipped", NULL, STYLE_PLAIN },
	[RESULT_UNKNOWN] = { "unknown", "UNKNOWN", "could not be checked", "could not be checked", "incomplete",
			     STYLE_WARNING },
	[RESULT_WARNING] = { "warning", "WARNING", "warning", "warnings", "needs attention", STYLE_WARNING },
	[RESULT_FAILURE] = { "failure", "FAILURE", "failure", "failures", "not ready for production", STYLE_BAD },
};

static size_t count(const struct assessment *all, bool manual, enum result result)
{
	size_t n = 0;

	for (size_t i = 0; i < n_checklist; i++)
		n += checklist_is_manual(all[i].item) == manual && all[i].result == result;
	return n;
}

enum result doctor_verdict(const struct assessment *all)
{
	for (enum result result = RESULT_FAILURE; result > RESULT_SKIPPED; result--)
		if (count(all, false, result) > 0)
			return result;
	return RESULT_OK;
}

/* The numbers of checks with the results from `worst` to `best`. */
static const char *counts_text(const struct assessment *all, enum result worst, enum result best, struct arena *arena)
{
	const char *parts[RESULTS];
	size_t n_parts = 0;

	for (int result = (int)worst; result >= (int)best; result--) {
		size_t n = count(all, false, (enum result)result);

		if (n > 0)
			parts[n_parts++] = arena_printf(arena, "%zu %s", n,
							cli_plural(n, results[result].one, results[result].many));
	}
	return strings_join(arena, parts, n_parts, ", ");
}

const char *doctor_summary(const struct assessment *all, struct arena *arena)
{
	enum result verdict = doctor_verdict(all);

	if (verdict == RESULT_OK)
		return results[verdict].verdict;
	return arena_printf(arena, "%s (%s)", results[verdict].verdict,
			    counts_text(all, verdict, verdict == RESULT_UNKNOWN ? verdict : RESULT_WARNING, arena));
}

/* --- text --- */

/* Breaks lines at blanks, but not within a command in backquotes. */
static void print_wrapped(FILE *out, const char *label, const char *text)
{
	size_t indent = strlen(label), column = indent;

	fputs(label, out);
	while (*text != '\0') {
		bool in_command = false;
		size_t len = 0;

		for (; text[len] != '\0' && (text[len] != ' ' || in_command); len++)
			in_command ^= text[len] == '`';
		if (column > indent && column + 1 + len > COLUMNS) {
			fprintf(out, "\n%*s", (int)indent, "");
			column = indent;
		}
		column += (size_t)fprintf(out, "%s%.*s", column > indent ? " " : "", (int)len, text);
		text += len + (text[len] == ' ');
	}
	fputc('\n', out);
}

/* A line that is a command stays whole, so that it can be copied. */
static void print_remedy(FILE *out, const char *remedy, struct arena *arena)
{
	char *rest = arena_strdup(arena, remedy), *line;

	for (const char *label = "  Remedy: "; (line = strsep(&rest, "\n")) != NULL && line[0] != '\0';
	     label = "          ") {
		if (strncmp(line, NAME " ", strlen(NAME " ")) == 0)
			fprintf(out, "%s%s\n", label, printable(line));
		else
			print_wrapped(out, label, printable(line));
	}
}

static void print_finding(FILE *out, const struct assessment *of, const struct doctor_finding *finding)
{
	fputc('\n', out);
	terminal_print(out, results[finding->result].style, results[finding->result].label);
	fputc(' ', out);
	terminal_print(out, STYLE_BOLD, of->item->name);
	if (finding->members.n > 0)
		fprintf(out, " (%s)",
			printable(strings_join(of->arena, finding->members.items, finding->members.n, ", ")));
	fputc('\n', out);
	print_wrapped(out, "  ", printable(finding->text));
	print_remedy(out, finding->remedy, of->arena);
	fprintf(out, "  Manual: docs/%s\n", of->item->page);
}

static void print_items(FILE *out, const struct assessment *all)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("RESULT", "ITEM", "REQUIREMENT");

	for (int manual = 0; manual <= 1; manual++) {
		for (size_t i = 0; i < n_checklist; i++) {
			bool is_open = manual && all[i].result != RESULT_SKIPPED;

			if (checklist_is_manual(all[i].item) != manual)
				continue;
			table_cell(table, is_open ? "manual" : results[all[i].result].name);
			table_style(table, is_open ? STYLE_PLAIN : results[all[i].result].style);
			table_cell(table, all[i].item->name);
			table_cell(table, all[i].item->title);
		}
	}
	fputc('\n', out);
	table_print(table, out);
}

static struct strings member_names(const struct assessment *all)
{
	const struct evidence *evidence = all->evidence;
	struct strings names = { arena_alloc(all->arena, evidence->n_members * sizeof *names.items) };

	for (size_t i = 0; i < evidence->n_members; i++)
		if (evidence->members[i]->name[0] != '\0')
			names.items[names.n++] = evidence->members[i]->name;
	return names;
}

void doctor_print(FILE *out, const struct assessment *all, bool lists_all)
{
	const struct strings names = member_names(all);
	size_t n_manual = count(all, true, RESULT_OK);

	fputs("Verdict      : ", out);
	terminal_print(out, results[doctor_verdict(all)].style, doctor_summary(all, all->arena));
	fprintf(out, "\nTrust domain : %s\n", printable(all->evidence->status->trust_domain));
	print_wrapped(out, "Members      : ",
		      names.n == 0 ? "none, a single server"
				   : printable(strings_join(all->arena, names.items, names.n, ", ")));
	print_wrapped(out, "Checks       : ", counts_text(all, RESULT_FAILURE, RESULT_OK, all->arena));
	if (n_manual > 0)
		fprintf(out, "Manual checks: %zu, which no program can make%s\n", n_manual,
			lists_all ? "" : "; -all lists them");
	for (int result = RESULT_FAILURE; result >= RESULT_OK; result--)
		for (size_t i = 0; i < n_checklist; i++)
			for (size_t k = 0; k < all[i].n_findings; k++)
				if ((int)all[i].findings[k].result == result && !all[i].findings[k].skipped)
					print_finding(out, &all[i], &all[i].findings[k]);
	if (doctor_verdict(all) != RESULT_OK)
		fprintf(out, "\n%s\n",
			pod_remedy(REMEDY_MANUAL, "The package installs the manual in /usr/share/doc/" NAME "."));
	if (lists_all)
		print_items(out, all);
}

/* --- JSON --- */

static void put_check(struct buf *out, const struct assessment *check, const char *page)
{
	const struct strings *unchecked = &check->unchecked;
	OWN_BUF findings = { 0 };

	for (size_t i = 0; i < check->n_findings; i++) {
		const struct doctor_finding *finding = &check->findings[i];

		json_write_object(&findings, J_STR("result", results[finding->result].name),
				  J_BOOL("skipped", finding->skipped), J_OPT("code", finding->code),
				  J_STRINGS("members", finding->members.items, finding->members.n),
				  J_STR("text", finding->text), J_STR("remedy", finding->remedy));
	}
	json_write_object(out, J_STR("name", check->item->name), J_STR("title", check->item->title),
			  J_STR("page", page), J_STR("result", results[check->result].name),
			  J_ARRAY("findings", J_FROM(&findings)),
			  J_STRINGS("unchecked_members", unchecked->items,
				    unchecked->n == 1 && unchecked->items[0][0] == '\0' ? 0 : unchecked->n));
}

void doctor_put_json(struct buf *out, const struct assessment *all)
{
	const struct strings names = member_names(all);
	OWN_BUF checks = { 0 }, manual = { 0 };

	for (size_t i = 0; i < n_checklist; i++) {
		const struct checklist_item *item = all[i].item;
		const char *page = arena_printf(all->arena, "docs/%s", item->page);

		if (checklist_is_manual(item))
			json_write_object(&manual, J_STR("name", item->name), J_STR("title", item->title),
					  J_STR("page", page), J_BOOL("skipped", all[i].result == RESULT_SKIPPED));
		else
			put_check(&checks, &all[i], page);
	}
	json_write(out, J_STR("verdict", results[doctor_verdict(all)].name),
		   J_STR("trust_domain", all->evidence->status->trust_domain),
		   J_STRINGS("members", names.items, names.n), J_ARRAY("checks", J_FROM(&checks)),
		   J_ARRAY("manual_checks", J_FROM(&manual)));
}
