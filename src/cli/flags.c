/* SPDX-License-Identifier: Apache-2.0 */
/* The command line as Go's package flag reads it: -x v, -x=v, --x v, --x=v; a bool takes a value only behind '='.
 * slips.c first separates the flags from the other words. */
#include "cli/flags.h"

#include "base/clock.h"
#include "base/duration_text.h"
#include "base/gotext.h"
#include "cli/guess.h"
#include "cli/print.h"
#include "cli/slips.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static bool as_spire; /* set once, before anything is shown */
static char typed_command[256], usage_hint[512];

void flags_as_spire(void)
{
	as_spire = true;
}

bool flags_are_spires(void)
{
	return as_spire;
}

void flags_set_usage_hint(const char *command, const char *text)
{
	snprintf(typed_command, sizeof typed_command, "%s", command);
	snprintf(usage_hint, sizeof usage_hint, "%s", text);
}

static void *field_of(const struct flag *flag, void *options)
{
	return (char *)options + flag->offset;
}

static void set_defaults(const struct flag *flag, void *options)
{
	void *field = field_of(flag, options);

	switch (flag->type) {
	case FLAG_TYPE_STRING:
		*(const char **)field = flag->text;
		break;
	case FLAG_TYPE_BOOL:
		*(bool *)field = flag->number != 0;
		break;
	case FLAG_TYPE_INT:
	case FLAG_TYPE_DURATION:
		*(int64_t *)field = flag->number;
		break;
	case FLAG_TYPE_STRINGS:
		*(struct strings *)field = (struct strings){ 0 };
		break;
	case FLAG_TYPE_VALUE:
	case FLAG_TYPE_END:
		break;
	}
}

static void add_string(struct strings *list, const char *text, struct arena *arena)
{
	const char **items = arena_alloc(arena, (list->n + 1) * sizeof *items);

	if (list->n > 0)
		memcpy(items, list->items, list->n * sizeof *items);
	items[list->n++] = text;
	list->items = items;
}

bool flag_parse_seconds(const char *text, int64_t *out)
{
	int64_t ns;

	if (!duration_parse(text, &ns) || ns < 0 || ns % GO_SECOND != 0 || ns / GO_SECOND > INT32_MAX)
		return false;
	*out = ns / GO_SECOND;
	return true;
}

static enum code set_int(enum flag_form form, int64_t *field, const char *text, struct err *err)
{
	switch (go_parse_int(text, field)) {
	case GO_INT_OK:
		return CODE_OK;
	case GO_INT_RANGE:
		return err_set(err, CODE_INVALID_ARGUMENT, "value out of range");
	default:
		if (form == FORM_NONE || as_spire)
			return err_set(err, CODE_INVALID_ARGUMENT, "parse error");
		if (!flag_parse_seconds(text, field))
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "give whole seconds, or a duration such as 90s, 30m or 48h");
		*field += form == FORM_UNIX_TIME ? clock_wall_s() : 0;
		return CODE_OK;
	}
}

static enum code set_value(const struct flag *flag, void *options, const char *text, struct arena *arena,
			   struct err *err)
{
	void *field = field_of(flag, options);

	if (flag->set != NULL) /* a flag of any type can have one, for example to notice that the flag was given */
		return flag->set(field, text, arena, err);
	switch (flag->type) {
	case FLAG_TYPE_STRING:
		*(const char **)field = text;
		return CODE_OK;
	case FLAG_TYPE_BOOL:
		if (!go_parse_bool(text, field))
			return err_set(err, CODE_INVALID_ARGUMENT, "parse error");
		return CODE_OK;
	case FLAG_TYPE_INT:
		return set_int(flag->form, field, text, err);
	case FLAG_TYPE_DURATION:
		if (as_spire ? go_parse_duration(text, field, NULL) != CODE_OK : !duration_parse(text, field))
			return err_set(err, CODE_INVALID_ARGUMENT, "parse error");
		if (*(int64_t *)field < 0 && (!as_spire || flag->ours))
			return err_set(err, CODE_INVALID_ARGUMENT, "a duration must not be negative");
		return CODE_OK;
	default:
		assert(flag->type == FLAG_TYPE_STRINGS);
		add_string(field, text, arena);
		return CODE_OK;
	}
}

static bool is_named(const char *name, size_t len, const char *wanted)
{
	return strlen(wanted) == len && memcmp(wanted, name, len) == 0;
}

bool flag_is_dry_run(const char *name, size_t len)
{
	return is_named(name, len, "dry-run") || is_named(name, len, "dryRun");
}

const struct flag *flags_find(const struct flag_set *set, const char *name, size_t len)
{
	bool is_dry_run = !as_spire && flag_is_dry_run(name, len);

	for (const struct flag *flag = set->flags; flag->type != FLAG_TYPE_END; flag++)
		if ((is_named(name, len, flag->name) && !(flag->only_ours && as_spire)) ||
		    (is_dry_run && flag_is_dry_run(flag->name, strlen(flag->name))))
			return flag;
	return NULL;
}

static enum code not_defined(const char *name, size_t len, struct err *err)
{
	if ((len == 1 && name[0] == 'h') || (len == 4 && memcmp(name, "help", 4) == 0))
		return err_set(err, CODE_CANCELLED, "flag: help requested");
	return err_set(err, CODE_INVALID_ARGUMENT, "flag provided but not defined: -%.*s", (int)len, name);
}

static enum code invalid(const struct flag *flag, const char *text, struct err *err)
{
	bool is_bool = flag->type == FLAG_TYPE_BOOL;
	OWN_BUF what = { 0 };

	buf_puts(&what, is_bool ? "invalid boolean value " : "invalid value ");
	go_quote(&what, text);
	buf_printf(&what, " for %s-%s", is_bool ? "" : "flag ", flag->name);
	return err_wrap(err, CODE_INVALID_ARGUMENT, "%s", buf_text(&what));
}

/* A copy; where the process list has it, nothing can be read any more. */
static const char *take_secret(char *text, struct arena *arena)
{
	const char *copy = arena_strdup(arena, text);

	memset(text, '*', strlen(text));
	return copy;
}

/* One flag at argv[0]; *used counts the words that it took. */
static enum code read_one(const struct flag_set *set, void *options, struct arena *arena, int argc, char **argv,
			  int *used, struct strings *given, struct err *err)
{
	const char *name = argv[0] + 1, *equals, *value;
	const struct flag *flag;
	size_t len;

	*used = 1;
	if (*name == '-')
		name++;
	if (*name == '-' || *name == '=')
		return err_set(err, CODE_INVALID_ARGUMENT, "bad flag syntax: %s", argv[0]);
	equals = strchr(name, '=');
	len = equals != NULL ? (size_t)(equals - name) : strlen(name);
	flag = flags_find(set, name, len);
	if (flag == NULL)
		return not_defined(name, len, err);
	if (equals != NULL) {
		value = equals + 1;
	} else if (flag->type == FLAG_TYPE_BOOL) {
		value = "true";
	} else if (argc > 1) {
		value = argv[1];
		*used = 2;
	} else {
		return err_set(err, CODE_INVALID_ARGUMENT, "flag needs an argument: -%s", flag->name);
	}
	if (flag->secret)
		value = take_secret(equals != NULL ? argv[0] + (value - argv[0]) : argv[1], arena);
	if (set_value(flag, options, value, arena, err) != CODE_OK)
		return invalid(flag, value, err);
	add_string(given, flag->name, arena);
	return CODE_OK;
}

enum code flags_read(const struct flag_set *set, void *options, struct arena *arena, int argc, char **argv,
		     struct flag_rest *rest, struct err *err)
{
	struct err own = { 0 }; /* err_wrap needs the inner text */
	struct strings given = { 0 };
	struct sorted_line line;

	if (err == NULL)
		err = &own;
	for (const struct flag *flag = set->flags; flag->type != FLAG_TYPE_END; flag++)
		set_defaults(flag, options);
	TRY(slips_check(set, argc, argv, arena, &line, err));
	for (size_t i = 0; i < line.warnings.n; i++)
		fprintf(stderr, "Warning: %s\n", line.warnings.items[i]);
	for (int at = 0, used; at < (int)line.flags.n; at += used)
		TRY(read_one(set, options, arena, (int)line.flags.n - at, (char **)line.flags.items + at, &used, &given,
			     err));
	if (rest != NULL)
		*rest = (struct flag_rest){ (int)line.words.n, (char **)line.words.items, given };
	return CODE_OK;
}

static int by_name(const void *a, const void *b)
{
	const struct flag *const *left = a, *const *right = b;

	return strcmp((*left)->name, (*right)->name);
}

const char *flag_type_word(enum flag_type type)
{
	switch (type) {
	case FLAG_TYPE_STRING:
		return " string";
	case FLAG_TYPE_BOOL:
		return "";
	case FLAG_TYPE_INT:
		return " int";
	case FLAG_TYPE_DURATION:
		return " duration";
	default:
		return " value";
	}
}

bool flag_put_default_value(struct buf *out, const struct flag *flag)
{
	OWN_STRUCT(arena) arena = arena_new();
	char text[GO_DURATION_MAX];

	if (flag->type == FLAG_TYPE_STRING && flag->text[0] != '\0')
		go_quote(out, flag->text);
	else if (flag->type == FLAG_TYPE_INT && flag->number != 0)
		buf_printf(out, "%lld", (long long)flag->number);
	else if (flag->type == FLAG_TYPE_DURATION && flag->number != 0)
		buf_puts(out, as_spire ? go_format_duration(flag->number, text) : duration_exact(flag->number, arena));
	else if (flag->type == FLAG_TYPE_BOOL && flag->number != 0)
		buf_puts(out, "true");
	else
		return false;
	return true;
}

void flag_put_default(struct buf *out, const struct flag *flag)
{
	OWN_BUF value = { 0 };

	if (flag_put_default_value(&value, flag))
		buf_printf(out, " (default %s)", buf_text(&value));
}

static void put_flag(struct buf *out, const struct flag *flag)
{
	bool short_bool = flag->type == FLAG_TYPE_BOOL && strlen(flag->name) == 1;

	buf_printf(out, "  -%s%s%s", flag->name, flag_type_word(flag->type), short_bool ? "\t" : "\n    \t");
	for (const char *at = as_spire && flag->spire_help != NULL ? flag->spire_help : flag->help; *at != '\0'; at++) {
		if (*at == '\n')
			buf_puts(out, "\n    \t");
		else
			buf_put(out, (uint8_t)*at);
	}
	flag_put_default(out, flag);
	buf_put(out, '\n');
}

size_t flags_sorted(const struct flag_set *set, const struct flag *out[FLAGS_MAX])
{
	size_t n = 0;

	for (const struct flag *flag = set->flags; flag->type != FLAG_TYPE_END; flag++) {
		if (flag->ours && as_spire)
			continue;
		assert(n < FLAGS_MAX);
		out[n++] = flag;
	}
	qsort(out, n, sizeof *out, by_name);
	return n;
}

void flags_usage(const struct flag_set *set, FILE *out)
{
	const struct flag *sorted[FLAGS_MAX];
	bool has_words = set->words != NULL && !as_spire;
	OWN_BUF text = { 0 };
	size_t n;

	if (!as_spire && usage_hint[0] != '\0') {
		fputs(usage_hint, out);
		return;
	}
	n = flags_sorted(set, sorted);
	buf_printf(&text, "Usage of %s%s%s:\n", set->name, has_words ? " " : "", has_words ? set->words : "");
	for (size_t i = 0; i < n; i++)
		put_flag(&text, sorted[i]);
	fputs(buf_text(&text), out);
}

void flags_suggest(const struct flag_set *set, int argc, char **argv)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *corrected = as_spire ? NULL : slips_correct(set, argc, argv, arena);

	if (corrected != NULL)
		fprintf(stderr, "Did you mean:\n  %s %s\n", typed_command, printable(corrected));
	for (int i = 0; i < argc && !as_spire; i++) {
		const char *name = argv[i] + strspn(argv[i], "-");
		char typed[GUESS_MAX];
		struct guess guess = { .typed = typed };

		snprintf(typed, sizeof typed, "%.*s", (int)strcspn(name, "="), name);
		if (name == argv[i] || flags_find(set, typed, strlen(typed)) != NULL)
			continue;
		for (const struct flag *flag = set->flags; flag->type != FLAG_TYPE_END; flag++)
			guess_offer(&guess, flag->name);
		if (guess.best[0] != '\0')
			fprintf(stderr, "Did you mean -%s?\n", guess.best);
	}
}

bool flags_parse(const struct flag_set *set, void *options, struct arena *arena, int argc, char **argv,
		 struct flag_rest *rest, int *status)
{
	struct err err = { 0 };
	enum code rc = flags_read(set, options, arena, argc, argv, rest, &err);

	if (rc == CODE_OK)
		return true;
	if (rc != CODE_CANCELLED)
		fprintf(stderr, "%s\n", err.text);
	flags_usage(set, stderr);
	if (rc == CODE_CANCELLED && as_spire)
		fprintf(stderr, "%s\n", err.text);
	flags_suggest(set, argc, argv);
	*status = rc == CODE_CANCELLED ? 0 : 1;
	return false;
}
