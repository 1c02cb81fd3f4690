/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_OPTION_H
#define CONFIG_OPTION_H

#include "config/config.h"
#include "config/hcl.h"

/* How keys of the file are described: a table of struct option for each block, which says where in a struct a value
 * goes. config_decode.c follows the tables. Strings that are NULL and numbers that are 0 were not given. */

enum option_type {
	OPTION_STRING,   /* const char *; a number is taken too */
	OPTION_INT,      /* int64_t; a string that holds one is taken too */
	OPTION_LIMIT,    /* like OPTION_INT, but an explicit 0 means no limit, and is stored as INT64_MAX */
	OPTION_BOOL,     /* enum tri */
	OPTION_STRINGS,  /* struct strings; an empty list has items that are not NULL */
	OPTION_BLOCK,    /* the section's struct; its first member is `bool there` */
	OPTION_BLOCKS,   /* struct blocks of the section's struct: a list of objects */
	OPTION_LABELLED, /* struct blocks: one for each label, whose first members are `bool there; const char *label`
			  */
	OPTION_NODE,     /* struct raw_node: read later */
};

enum tri { TRI_UNSET, TRI_FALSE, TRI_TRUE };

struct blocks {
	void *items;
	size_t n;
};

struct raw_node {
	bool there;
	struct hcl_item *items, **tail;  /* what stands in it; several blocks are one */
	const struct hcl_value *literal; /* it is no block */
};

struct option {
	const char *key;
	enum option_type type;
	size_t offset;
	const char *initial; /* what an empty string, 0 or no bool means; NULL: nothing */
	bool empty_counts;   /* an empty string is a value, too */
	const char *help;
	const struct section *section; /* of blocks */
	const char *if_empty;          /* see RESTRICTION */
};

struct section {
	const char *name; /* in "Unknown configuration detected"; NULL: unknown keys are let through */
	int order;        /* of these lines */
	size_t size;
	const struct option *options; /* ended by a NULL key */
	bool once;                    /* a second block is an error; else the two are one, as in SPIRE */
};

/* Of an OPTION_LABELLED: the first label that is there again, as a block of its own; NULL: none is. */
const char *labelled_twice(const struct blocks *blocks, const struct section *section);

#define OPT(type_, of, member, key_, initial_, help_)                                                                  \
	{ .key = (key_),                                                                                               \
	  .type = OPTION_##type_,                                                                                      \
	  .offset = offsetof(struct of, member),                                                                       \
	  .initial = (initial_),                                                                                       \
	  .help = (help_) }
/* A string or list that restricts nothing if it is empty. An unset variable or template value often causes that, so an
 * empty value is refused. The error is the key and IS_EMPTY, which states the effect `if_empty`. */
#define IS_EMPTY " is empty, so %s; give it a value"
#define RESTRICTION(type_, of, member, key_, initial_, if_empty_, help_)                                               \
	{ .key = (key_),                                                                                               \
	  .type = OPTION_##type_,                                                                                      \
	  .offset = offsetof(struct of, member),                                                                       \
	  .initial = (initial_),                                                                                       \
	  .help = (help_),                                                                                             \
	  .if_empty = (if_empty_) }
#define BLOCK(type_, of, member, key_, section_, help_)                                                                \
	{                                                                                                              \
		.key = (key_), .type = OPTION_##type_, .offset = offsetof(struct of, member), .section = (section_),   \
		.help = (help_)                                                                                        \
	}
/* A key of unsupported.c, which has its help, whose value or inner keys are checked all the same. */
#define UNSUPPORTED(type_, of, member, key_, section_) BLOCK(type_, of, member, key_, section_, NULL)
#define END                                                                                                            \
	{                                                                                                              \
		.key = NULL                                                                                            \
	}

#endif
