/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/slips.h"

#include "base/gotext.h"
#include "base/string_list.h"
#include "base/token_text.h"

#include <limits.h>
#include <string.h>
#include <strings.h>

/* These names mean the same in every command. Scripts that read rely on the defaults of the connection flags. */
#define CONNECTION_FLAGS "socketPath instance context server svid key bundle workloadSocket"
#define RIGHTS_FLAGS "admin downstream"
#define PROSE_FLAGS "note hint reload prepare"

struct scan {
	const struct flag_set *set;
	struct strings args;
	struct arena *arena;
	struct sorted_line out;
	size_t at;                     /* the current argument */
	const struct flag *previous;   /* the flag directly before it; NULL: none */
	bool previous_has_equals;      /* that flag was written as -NAME=VALUE */
	const char *values[FLAGS_MAX]; /* the last value of each flag, by its row; NULL: it was not given */
	const struct flag *argument;   /* the flag that a word has set; NULL: none */
	bool is_complete;              /* all flags are known, and have their values */
	struct strings corrected;      /* after a slip: `args` without that slip; empty: unknown */
};

static void push(struct scan *s, struct strings *list, const char *text)
{
	ARENA_PUSH(s->arena, list->items, list->n, text);
}

/* Under SPIRE's names the line runs, as it does in SPIRE. */
static enum code refuse(struct scan *s, const struct flag *flag, const char *slip, const char *remedy, struct err *err)
{
	if (!flags_are_spires() || flag->ours)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s; %s", slip, remedy);
	push(s, &s->out.warnings, slip);
	return CODE_OK;
}

/* Notes that `n` arguments from `first` on should have been these one or two. */
static void correct(struct scan *s, size_t first, size_t n, const char *one, const char *two)
{
	for (size_t i = 0; i < s->args.n; i++) {
		if (i == first)
			push(s, &s->corrected, one);
		if (i == first && two != NULL)
			push(s, &s->corrected, two);
		if (i < first || i >= first + n)
			push(s, &s->corrected, s->args.items[i]);
	}
}

/* Editors and chat programs turn hyphens into the dashes U+2010 to U+2015, or into U+2212. Returns the text after such
 * a dash, or NULL. */
static const char *after_pasted_dash(const char *text)
{
	const uint8_t *at = (const uint8_t *)text;

	if (at[0] != 0xe2 || at[1] == '\0')
		return NULL;
	return (at[1] == 0x80 && at[2] >= 0x90 && at[2] <= 0x95) || (at[1] == 0x88 && at[2] == 0x92) ? text + 3 : NULL;
}

/* A user expects -dry-run to protect any command, even one that lacks the flag. */
static bool is_flag_name(const struct flag_set *set, const char *text)
{
	size_t len = strcspn(text, "=");

	return flags_find(set, text, len) != NULL || flag_is_dry_run(text, len);
}

/* No message repeats such a word. */
static bool is_secret(const char *word)
{
	return token_kind_of(word) != TOKEN_KINDS || strstr(word, "AGE-SECRET-KEY-") != NULL;
}

/* --- flags --- */

static bool is_lenient(const struct flag_set *set, const struct flag *flag)
{
	return set->only_reads || names_have(set->lenient, flag->name) || names_have(CONNECTION_FLAGS, flag->name) ||
	       names_have(PROSE_FLAGS, flag->name);
}

/* Without such a flag, a command that writes would change the default server, which may be production. */
static bool selects_target(const struct flag_set *set, const struct flag *flag)
{
	return !set->only_reads && names_have(CONNECTION_FLAGS, flag->name) && !names_have(set->lenient, flag->name);
}

static enum code check_empty(struct scan *s, const struct flag *flag, struct err *err)
{
	const struct flag_set *set = s->set;
	const char *slip = arena_printf(s->arena, "the value of -%s is empty", flag->name);

	if (names_have(set->may_be_empty, flag->name) || (names_have(PROSE_FLAGS, flag->name) && !set->only_reads))
		return CODE_OK;
	/* An unset variable for -context would select the current context, which may be production. */
	if (!is_lenient(set, flag) || selects_target(set, flag) || strcmp(flag->name, "context") == 0)
		return refuse(s, flag, slip, "check the variable that you passed, or omit the flag", err);
	push(s, &s->out.warnings, slip);
	return CODE_OK;
}

static enum code check_repeated(struct scan *s, const struct flag *flag, const char *earlier, struct err *err)
{
	const char *slip = arena_printf(s->arena, "-%s is given twice, and only its last value counts", flag->name);

	if (flag == s->argument)
		return err_set(err, CODE_INVALID_ARGUMENT, "unexpected argument %s; give either the argument or -%s",
			       go_quoted(s->arena, earlier), flag->name);
	if (!is_lenient(s->set, flag) && !names_have(s->set->last_wins, flag->name))
		return refuse(s, flag, slip, "give the flag once", err);
	push(s, &s->out.warnings, slip);
	return CODE_OK;
}

/* A later number or duration wins without a word, and -output has its own rules. */
static enum code check_value(struct scan *s, const struct flag *flag, const char *value, struct err *err)
{
	bool is_text = flag->type == FLAG_TYPE_STRING || flag->type == FLAG_TYPE_VALUE;
	const char **earlier = &s->values[flag - s->set->flags];

	if (strcmp(flag->name, "output") == 0)
		return CODE_OK;
	if ((is_text || flag->type == FLAG_TYPE_STRINGS) && value[0] == '\0')
		TRY(check_empty(s, flag, err));
	if (is_text && *earlier != NULL && strcmp(*earlier, value) != 0)
		TRY(check_repeated(s, flag, *earlier, err));
	*earlier = value;
	return CODE_OK;
}

static enum code check_swallowed(struct scan *s, const struct flag *flag, const char *value, struct err *err)
{
	const char *name = value[0] == '-' ? value + strspn(value, "-") : after_pasted_dash(value);

	if (name == NULL || !is_flag_name(s->set, name))
		return CODE_OK;
	name = arena_strndup(s->arena, name, strcspn(name, "="));
	return refuse(
		s, flag, arena_printf(s->arena, "-%s has no value, and takes the flag -%s as one", flag->name, name),
		arena_printf(s->arena, "check the variable that you passed, or write -%s=VALUE", flag->name), err);
}

static enum code read_flag(struct scan *s, struct err *err)
{
	const char *text = s->args.items[s->at], *name = text + (text[1] == '-' ? 2 : 1), *equals = strchr(name, '=');
	const struct flag *flag = flags_find(s->set, name, strcspn(name, "="));
	bool is_separate = flag != NULL && equals == NULL && flag->type != FLAG_TYPE_BOOL;
	const char *value = equals != NULL ? equals + 1 : "true";

	push(s, &s->out.flags, text);
	s->previous = flag;
	s->previous_has_equals = equals != NULL;
	if (flag == NULL || (is_separate && s->at + 1 == s->args.n)) {
		s->is_complete = false;
		return CODE_OK;
	}
	if (is_separate) {
		value = s->args.items[++s->at];
		push(s, &s->out.flags, value);
		TRY(check_swallowed(s, flag, value, err));
	}
	return check_value(s, flag, value, err);
}

/* --- words --- */

static bool follows_switch(const struct scan *s)
{
	return s->previous != NULL && s->previous->type == FLAG_TYPE_BOOL && !s->previous_has_equals;
}

static bool parse_switch_value(const char *word, bool *out)
{
	*out = strcasecmp(word, "yes") == 0;
	return *out || strcasecmp(word, "no") == 0 || go_parse_bool(word, out);
}

/* How many words the command itself reads. `join` and similar commands explain a token that has fallen apart. */
static size_t words_allowed(const struct flag_set *set)
{
	size_t n = 1;

	if (set->words == NULL || set->argument != NULL)
		return 0;
	if (strstr(set->words, "...") != NULL || strcmp(set->words, "TOKEN") == 0)
		return INT_MAX;
	for (const char *at = set->words; *at != '\0'; at++)
		n += *at == ' ';
	return n;
}

/* Go's parser ignores the rest of such a line, and the line has still done what it says. */
static bool is_harmless_end(struct scan *s)
{
	size_t next = s->at;
	bool on;

	if (follows_switch(s) && parse_switch_value(s->args.items[next], &on) && on)
		next++;
	for (size_t i = next; i < s->args.n; i++)
		if (s->args.items[i][0] != '\0')
			return false;
	if (next < s->args.n)
		push(s, &s->out.warnings, "ignoring an empty argument");
	return true;
}

/* The word could be the second half of that flag's value, as in `-note new web1`. */
static bool follows_text(const struct scan *s)
{
	const struct flag *flag = s->previous;

	return flag != NULL && (flag->type == FLAG_TYPE_STRING || flag->type == FLAG_TYPE_STRINGS) &&
	       !names_have(CONNECTION_FLAGS, flag->name);
}

/* The flag that the word sets, or NULL. A flag for IDs takes only an ID or a path. */
static const struct flag *argument_flag(const struct scan *s, const char *word)
{
	bool is_id = word[0] == '/' || strstr(word, "://") != NULL;
	const struct flag *found = NULL, *named = flags_find(s->set, word, strlen(word));

	if (word[0] == '\0' || is_secret(word) || (named != NULL && named->type == FLAG_TYPE_BOOL))
		return NULL;
	for (const struct flag *flag = s->set->flags; flag->type != FLAG_TYPE_END; flag++) {
		bool is_for_ids = flag->form == FORM_ID || flag->form == FORM_ID_OR_TEXT;

		if (!names_have(s->set->argument, flag->name))
			continue;
		if (s->values[flag - s->set->flags] != NULL)
			return NULL;
		if (is_for_ids ? is_id : found == NULL && !follows_text(s))
			found = flag;
	}
	return found;
}

static const char *describe(const struct scan *s, const char *word)
{
	return is_secret(word) ? "(a secret)" : go_quoted(s->arena, word);
}

/* Says what the user has probably meant, and corrects the line if that is certain enough. */
static const char *explain_word(struct scan *s, const char *word)
{
	const struct flag *flag = s->previous;

	if (word[0] == '\0')
		return "check the variable that you passed";
	if (is_flag_name(s->set, word)) {
		correct(s, s->at, 1, arena_printf(s->arena, "-%s", word), NULL);
		return "a flag begins with a hyphen";
	}
	if (flag != NULL && flag->type == FLAG_TYPE_STRINGS) {
		correct(s, s->at, 1, arena_printf(s->arena, "-%s", flag->name), word);
		return arena_printf(s->arena, "put -%s before each value", flag->name);
	}
	if (flag != NULL && names_have(PROSE_FLAGS, flag->name)) {
		correct(s, s->at - 1, 2, arena_printf(s->arena, "%s %s", s->args.items[s->at - 1], word), NULL);
		return arena_printf(s->arena, "quote the value of -%s, and put arguments before the flags", flag->name);
	}
	if (follows_text(s))
		return arena_printf(s->arena, "-%s takes one value, and arguments come before the flags", flag->name);
	return s->set->words != NULL ? "the usage shows which arguments the command takes"
				     : "the command takes only flags";
}

static enum code read_word(struct scan *s, bool is_after_end, struct err *err)
{
	const char *word = s->args.items[s->at], *pasted = is_after_end ? NULL : after_pasted_dash(word), *remedy;
	const struct flag *flag = argument_flag(s, word);
	bool needs_end = s->set->words != NULL && strstr(s->set->words, "-- ") != NULL;
	bool has_room = s->out.words.n < words_allowed(s->set) && (is_after_end || !needs_end), on;

	if (pasted != NULL) {
		correct(s, s->at, 1, arena_printf(s->arena, "-%s", pasted + strspn(pasted, "-")), NULL);
		remedy = "it begins with a dash that is not a hyphen, as after pasting";
	} else if (follows_switch(s) && parse_switch_value(word, &on) &&
		   (!has_room || strcmp(word, on ? "true" : "false") == 0)) { /* `history undo -yes 1` names a change */
		correct(s, s->at - 1, 2, arena_printf(s->arena, on ? "-%s" : "-%s=false", s->previous->name), NULL);
		remedy = arena_printf(s->arena, "-%s takes a value only as in -%s=false", s->previous->name,
				      s->previous->name);
	} else if (has_room) {
		push(s, &s->out.words, word);
		return CODE_OK;
	} else if (flag != NULL) {
		push(s, &s->out.flags, arena_printf(s->arena, "-%s=%s", flag->name, word));
		s->argument = flag;
		return check_value(s, flag, word, err);
	} else {
		remedy = needs_end ? "quote a flag's value, and put -- before a program" : explain_word(s, word);
	}
	return err_set(err, CODE_INVALID_ARGUMENT, "unexpected argument %s; %s", describe(s, word), remedy);
}

/* Whether a command could grant or delete more without this flag. */
static bool restricts(const struct flag_set *set, const struct flag *flag)
{
	return flag != NULL && strcmp(flag->name, "output") != 0 && !names_have(RIGHTS_FLAGS, flag->name) &&
	       (!is_lenient(set, flag) || selects_target(set, flag));
}

/* Under SPIRE's names, a word is dropped with the rest of the line, as in Go, unless the line would then do more. */
static enum code drop_rest(struct scan *s, struct err *err)
{
	const char *word = s->args.items[s->at];
	const struct flag *lost = NULL;
	bool on;

	if (!s->set->only_reads && follows_switch(s) && parse_switch_value(word, &on) && !on &&
	    !flag_is_dry_run(s->previous->name, strlen(s->previous->name)))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "unexpected argument %s, which would leave -%s on; write -%s=false", describe(s, word),
			       s->previous->name, s->previous->name);
	if (restricts(s->set, s->previous) && s->previous->type == FLAG_TYPE_STRINGS && word[0] != '\0')
		lost = s->previous;
	for (size_t i = s->at; i < s->args.n && lost == NULL; i++) {
		const char *text = s->args.items[i];
		const char *name = text[0] == '-' ? text : after_pasted_dash(text) ?: (i == s->at ? text : "");
		const struct flag *flag;

		name += strspn(name, "-");
		flag = flags_find(s->set, name, strcspn(name, "="));
		lost = restricts(s->set, flag) ? flag : NULL;
	}
	if (lost != NULL)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"unexpected argument %s, which would drop a value of -%s; correct or remove the argument",
			describe(s, word), lost->name);
	push(s, &s->out.warnings,
	     arena_printf(s->arena, "ignoring the unexpected argument %s and everything after it", describe(s, word)));
	return CODE_OK;
}

/* --- the line --- */

static enum code scan_line(struct scan *s, struct err *err)
{
	bool is_after_end = false;

	s->is_complete = true;
	for (s->at = 0; s->at < s->args.n && s->is_complete; s->at++) {
		const char *text = s->args.items[s->at];

		if (!is_after_end && strcmp(text, "--") == 0) {
			is_after_end = true;
		} else if (!is_after_end && text[0] == '-' && text[1] != '\0') { /* "-" is a standard stream */
			TRY(read_flag(s, err));
			continue;
		} else if (words_allowed(s->set) == 0 && is_harmless_end(s)) {
			break;
		} else if (flags_are_spires()) {
			return drop_rest(s, err);
		} else {
			TRY(read_word(s, is_after_end, err));
		}
		s->previous = NULL;
	}
	return CODE_OK;
}

enum code slips_check(const struct flag_set *set, int argc, char **argv, struct arena *arena, struct sorted_line *out,
		      struct err *err)
{
	struct scan s = { set, { (const char **)argv, (size_t)argc }, arena };

	TRY(scan_line(&s, err));
	push(&s, &s.out.words, NULL);
	s.out.words.n--;
	*out = s.out;
	return CODE_OK;
}

bool slips_accept(const struct flag_set *set, int argc, char **argv)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct scan s = { set, { (const char **)argv, (size_t)argc }, arena };

	return scan_line(&s, &(struct err){ 0 }) == CODE_OK && s.is_complete;
}

static const char *shell_line(const struct scan *s)
{
	OWN_BUF line = { 0 };

	for (const struct flag *flag = s->set->flags; flag->type != FLAG_TYPE_END; flag++)
		if (flag->secret && s->values[flag - s->set->flags] != NULL)
			return NULL;
	for (size_t i = 0; i < s->args.n; i++) {
		if (is_secret(s->args.items[i]))
			return NULL;
		buf_printf(&line, "%s%s", i > 0 ? " " : "", shell_word(s->arena, s->args.items[i]));
	}
	return arena_strdup(s->arena, buf_text(&line));
}

const char *slips_correct(const struct flag_set *set, int argc, char **argv, struct arena *arena)
{
	enum { CORRECTIONS_MAX = 32 }; /* each one scans the line again */
	struct scan s = { set, { (const char **)argv, (size_t)argc }, arena };

	for (int n = 0; n <= CORRECTIONS_MAX; n++) {
		if (scan_line(&s, &(struct err){ 0 }) == CODE_OK)
			return n > 0 && s.is_complete ? shell_line(&s) : NULL;
		if (s.corrected.n == 0)
			return NULL;
		s = (struct scan){ set, s.corrected, arena };
	}
	return NULL;
}
