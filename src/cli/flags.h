/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_FLAGS_H
#define CLI_FLAGS_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "config/config.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

/* The flags of a command, as Go's package flag reads and prints them (spire-operation.md 2.1).
 *
 *   struct options { struct api_flags api; const char *spiffe_id; struct strings selectors; int64_t ttl; };
 *
 *   static const struct flag flags[] = {
 *           FLAG_STRING(struct options, spiffe_id, "spiffeID", "", "The SPIFFE ID of the entry"),
 *           FLAG_STRINGS(struct options, selectors, "selector", "A colon-delimited type:value selector"),
 *           FLAG_INT(struct options, ttl, "ttl", 600, "Lifetime in seconds"),
 *           FLAG_END,
 *   };
 *   const struct flag_set entry_create_flags = { "entry create", flags };
 *
 * The order of the table does not matter: usage is sorted by name. Rows that commands share are a macro over the
 * member. */

enum flag_type {
	FLAG_TYPE_END,
	FLAG_TYPE_STRING,   /* const char *; never NULL */
	FLAG_TYPE_BOOL,     /* bool: -x, -x=false; takes no argument of its own */
	FLAG_TYPE_INT,      /* int64_t; 0x10, 0b1, 0o7, 1_000 */
	FLAG_TYPE_DURATION, /* int64_t, nanoseconds; Go's text, such as 1h30m, or days (not under SPIRE's names) */
	FLAG_TYPE_STRINGS,  /* struct strings (config/config.h): each use adds one */
	FLAG_TYPE_VALUE,    /* whatever `set` writes; called once for each use */
};

/* The short forms that a flag also takes, except under SPIRE's names. The order matters. */
enum flag_form {
	FORM_NONE,
	FORM_SECONDS,    /* of an int: a duration */
	FORM_UNIX_TIME,  /* of an int: a duration from now */
	FORM_ID_OR_TEXT, /* a path becomes a SPIFFE ID (cli_expand_ids); the command checks any other text */
	FORM_ID,         /* the same, but any other text must be a SPIFFE ID */
	FORM_PARENT,     /* also an agent's name, which becomes the parent ID for that agent's entries */
	FORM_AGENT,      /* a name or an alias becomes the ID of the only agent that has it */
};

/* Reads `text` into `field`. Its text of error becomes that of the flag: `invalid value "x" for flag -y: <text>`. */
typedef enum code flag_set_fn(void *field, const char *text, struct arena *arena, struct err *err);

struct flag {
	const char *name;
	enum flag_type type;
	size_t offset;    /* of the field in the command's options */
	const char *text; /* default of a string */
	int64_t number;   /* default of the others */
	flag_set_fn *set; /* of a value */
	const char *help;
	const char *spire_help; /* replaces `help` under the name spire-server; NULL: it does not */
	bool ours;              /* SPIRE 1.15.5 lacks the flag: it works under SPIRE's names, but their help omits it */
	bool only_ours; /* under that name it is refused, as SPIRE does */
	bool secret; /* every user of the machine can read our arguments: the text is taken out of them at once */
	enum flag_form form;
};

#define FORM_ID_HELP ". Also takes a path, such as /web"
#define FORM_ID_OR_TEXT_HELP FORM_ID_HELP
#define FORM_PARENT_HELP ". Also takes a path, or an agent's name"
#define FORM_AGENT_HELP FORM_PARENT_HELP
#define FLAG_ID(type_, field, name_, form_, help_, ...)                                                                \
	{ .name = (name_),                                                                                             \
	  .type = FLAG_TYPE_STRING,                                                                                    \
	  .offset = offsetof(type_, field),                                                                            \
	  .text = "",                                                                                                  \
	  .help = help_ form_##_HELP,                                                                                  \
	  .spire_help = (help_),                                                                                       \
	  .form = (form_),                                                                                             \
	  __VA_ARGS__ }
#define FLAG_STRING(type_, field, name_, default_, help_)                                                              \
	{                                                                                                              \
		.name = (name_), .type = FLAG_TYPE_STRING, .offset = offsetof(type_, field), .text = (default_),       \
		.help = (help_)                                                                                        \
	}
#define FLAG_BOOL(type_, field, name_, help_)                                                                          \
	{                                                                                                              \
		.name = (name_), .type = FLAG_TYPE_BOOL, .offset = offsetof(type_, field), .help = (help_)             \
	}
#define FLAG_INT(type_, field, name_, default_, help_)                                                                 \
	{                                                                                                              \
		.name = (name_), .type = FLAG_TYPE_INT, .offset = offsetof(type_, field), .number = (default_),        \
		.help = (help_)                                                                                        \
	}
#define FLAG_DURATION(type_, field, name_, default_ns, help_)                                                          \
	{                                                                                                              \
		.name = (name_), .type = FLAG_TYPE_DURATION, .offset = offsetof(type_, field), .number = (default_ns), \
		.help = (help_)                                                                                        \
	}
#define FLAG_STRINGS(type_, field, name_, help_)                                                                       \
	{                                                                                                              \
		.name = (name_), .type = FLAG_TYPE_STRINGS, .offset = offsetof(type_, field), .help = (help_)          \
	}
#define FLAG_VALUE(type_, field, name_, set_, help_)                                                                   \
	{                                                                                                              \
		.name = (name_), .type = FLAG_TYPE_VALUE, .offset = offsetof(type_, field), .set = (set_),             \
		.help = (help_)                                                                                        \
	}
#define FLAG_END                                                                                                       \
	{                                                                                                              \
		.type = FLAG_TYPE_END                                                                                  \
	}

struct flag_set {
	const char *name;         /* "entry create"; what usage calls the command */
	const struct flag *flags; /* ended by FLAG_END */
	const char *words;        /* what stands beside the flags, as in "OLD [NEW]" or "FILE..."; NULL: nothing */

	/* For cli/slips.h. A text lists the names of flags, separated by spaces. By default, an empty or repeated value
	 * is refused. Allow it only where ignoring it cannot delete more, grant more, skip a check, print a key, or
	 * take a step that cannot be undone. */
	const char *argument;     /* the command's one word sets this flag; a second flag is for a word that is no ID */
	const char *may_be_empty; /* an empty value has a meaning */
	const char *last_wins;    /* a repeated value only causes a warning */
	const char *lenient;      /* so does an empty one */
	bool only_reads;          /* all flags are lenient */
};

/* The words of the command line that are no flags, followed by NULL. */
struct flag_rest {
	int argc;
	char **argv;
	struct strings given; /* the names of the flags that were read */
};

/* Reads a duration of whole seconds that is not negative. */
bool flag_parse_seconds(const char *text, int64_t *out);

/* Writes every default into `options`, then what argv[0..argc) says (the words of the command are gone). Strings are
 * argv's own, lists come from the arena. FLAG_TYPE_VALUE fields are left as the caller set them until used. `rest` may
 * be NULL. Prints only the warnings of cli/slips.h. CODE_CANCELLED: -h, -help or --help was there (text "flag: help
 * requested"). CODE_INVALID_ARGUMENT: a slip, or Go's text, without usage. */
enum code flags_read(const struct flag_set *set, void *options, struct arena *arena, int argc, char **argv,
		     struct flag_rest *rest, struct err *err);

/* The flag with the `len` bytes of this name, or NULL. Except under SPIRE's names, -dry-run is also -dryRun. */
const struct flag *flags_find(const struct flag_set *set, const char *name, size_t len);
bool flag_is_dry_run(const char *name, size_t len);

/* From now on usage shows what spire-server has, and nothing else. */
void flags_as_spire(void);
bool flags_are_spires(void);

/* Sets the command as it was typed, such as "trefoil entry create", and the short text that follows a usage error
 * unless the program runs under one of SPIRE's names. */
void flags_set_usage_hint(const char *command, const char *text);

/* That text. Under SPIRE's names, or without one: "Usage of <name>:" and the flags sorted by name, as Go's
 * PrintDefaults lays them out. */
void flags_usage(const struct flag_set *set, FILE *out);

/* What usage is made of: the flags that it has, sorted by name, and their number; " string", "" for a bool; " (default 30s)" or nothing. */
enum { FLAGS_MAX = 64 }; /* of one command: a table of ours */
size_t flags_sorted(const struct flag_set *set, const struct flag *out[FLAGS_MAX]);
const char *flag_type_word(enum flag_type type);
void flag_put_default(struct buf *out, const struct flag *flag);
bool flag_put_default_value(struct buf *out, const struct flag *flag); /* "30s"; false if there is no default */

/* "Did you mean" on standard error, for flags that the set lacks, and for slips. Not as spire-server. */
void flags_suggest(const struct flag_set *set, int argc, char **argv);

/* flags_read as every spire-server command answers for it on standard error: after a mistake its text and usage, after
 * -h usage and, under SPIRE's names, "flag: help requested". True: continue. False: exit with *status (1 after a
 * mistake, 0 after -h). */
bool flags_parse(const struct flag_set *set, void *options, struct arena *arena, int argc, char **argv,
		 struct flag_rest *rest, int *status);

#endif
