/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_INPUT_DESIRED_H
#define CMD_INPUT_DESIRED_H

#include "base/arena.h"
#include "base/err.h"
#include "config/config.h"

#include "types.pb-c.h"

/* Reads the input of `diff`, `apply` and initial_entries: the entries and federation relationships that should exist.
 * docs/reference/file-formats.md describes the formats. Reading blocks the calling thread. */

struct desired_input {
	struct strings paths; /* files, folders, and "-" for standard input */
	const char *set;
	const char *trust_domain; /* of the server; NULL if it is not known */
	bool prune;               /* missing objects will be deleted, so refuse a file that may be cut off */
	struct strings classes;   /* read only the resources with these values of className; none: all resources */
	size_t file_max;          /* in bytes; 0: the usual limit */
	/* Optional. Runs before each file is parsed, and may replace its text. A failure is a mistake of that file. */
	enum code (*prepare)(struct span *text, struct arena *arena, struct err *err);
};

struct desired_place {
	const char *file; /* safe to print */
	size_t line;
};

struct desired_entry {
	/* Valid, with the ID set.SET.NAME, sorted and unique selectors and trust domains, and no revision number or
	 * creation time. */
	Pb__Entry *entry;
	const char *name; /* the ID without set.SET. */
	struct desired_place place;
};

struct desired_relationship {
	Pb__FederationRelationship *relationship; /* as the server stores it, so without a bundle */
	Pb__Bundle *first_bundle;                 /* NULL if the file has none */
	struct desired_place place;
};

enum { DESIRED_MESSAGES_MAX = 50 };

/* Lines of the form "FILE:LINE: text", which are safe to print. */
struct desired_messages {
	const char *lines[DESIRED_MESSAGES_MAX];
	size_t n, total; /* `total` also counts those that did not fit */
};

struct desired {
	struct desired_entry *entries; /* sorted by ID with strcmp; no two have the same ID, and no two are similar */
	size_t n_entries;
	struct desired_relationship *relationships; /* sorted by trust domain, and unique */
	size_t n_relationships;
	struct strings classes; /* of the resources in the files, with "" for no class; the list may be incomplete */
	struct desired_messages mistakes, warnings;
};

/* Reads and checks all files. The messages of *out are also set on failure. INVALID_ARGUMENT: the text is the only
 * mistake, or the number of mistakes. A folder without input files and an empty file are mistakes, but a file with an
 * empty list is not. */
enum code desired_read(const struct desired_input *input, struct arena *arena, struct desired *out, struct err *err);

/* Prints the warnings on standard error, and the mistakes if there are several. Call it after desired_read, whatever
 * that returned. */
void desired_print_messages(const struct desired *desired);

/* The entry with this ID, or NULL. */
const struct desired_entry *desired_find(const struct desired *desired, const char *id);

#endif
