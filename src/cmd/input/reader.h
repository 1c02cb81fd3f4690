/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_INPUT_READER_H
#define CMD_INPUT_READER_H

#include "cmd/input/desired.h"
#include "cmd/input/json_read.h"

/* The state that the parts of desired_read share. Nothing here stops at a mistake: each part records it, skips the
 * object, and continues. */

struct reader {
	const struct desired_input *input;
	struct desired *out;
	struct arena *arena;   /* of the result */
	struct arena *scratch; /* of the current object */
	size_t skipped;        /* entries of `entry show` that have another owner */
	struct desired_place first_skipped;

	const char *file; /* the current one, safe to print */
	struct span text;
	bool is_yaml, is_utf8;
	size_t known_offset, known_line; /* JSON values have only offsets, so lines are counted from the last one */
};

/* --- reader.c: messages, and the strict reading of objects --- */

/* A line of 0 means the whole file. */
void reader_note(struct reader *r, struct desired_messages *list, struct desired_place place, const char *fmt, ...)
	__attribute__((format(printf, 4, 5)));
struct desired_place reader_place(struct reader *r, const struct json *value); /* NULL: the whole file */
/* Finding a place can take a walk over the input, so the arguments are not evaluated once the list is full. */
#define reader_note_at(r, list, value, ...)                                                                            \
	((list)->n == DESIRED_MESSAGES_MAX ? (void)(list)->total++                                                     \
					   : reader_note((r), (list), reader_place((r), (value)), __VA_ARGS__))
#define reader_mistake(r, value, ...) reader_note_at((r), &(r)->out->mistakes, (value), __VA_ARGS__)
#define reader_warn(r, value, ...) reader_note_at((r), &(r)->out->warnings, (value), __VA_ARGS__)

/* The place to report for a key, or for item `index` of its list: that value, or else the nearest one around it. */
const struct json *reader_member(const struct json *object, const char *key);
const struct json *reader_item(const struct json *object, const char *key, size_t index);

/* SPIRE's files ignore the case of a key, and Kubernetes does not. */
enum key_case { ANY_CASE, EXACT_CASE };

/* Fills `out` like json_read_value, but an unknown or repeated key is a mistake. Returns false after any mistake.
 * `what` names the object in a message. */
bool reader_object(struct reader *r, const struct json *value, const char *what, const struct json_shape *shape,
		   enum key_case key_case, void *out);
/* Whether `value` is a list or null. Anything else is a mistake. */
bool reader_is_list(struct reader *r, const struct json *value);

/* --- reader_files.c --- */

/* Calls `each` with r->file and r->text set, once for each file of the input. */
void reader_each_file(struct reader *r, void (*each)(struct reader *r, const char *path));

/* --- reader_spire.c and reader_kube.c: the formats --- */

/* These return false, and record nothing, if the document has another format. */
bool reader_spire_document(struct reader *r, const struct json *document);
bool reader_kube_document(struct reader *r, const struct json *document);
void reader_spire_entry(struct reader *r, const struct json *item);

/* --- reader_objects.c: the checks that all formats share --- */

struct entry_keys {
	const char *spiffe_id, *parent_id, *federates_with, *dns_names;
};

struct entry_draft {
	Pb__Entry *entry; /* with all fields except the three IDs */
	const char *name, *spiffe_id, *parent_id;
	bool skip_foreign; /* an entry of another owner is left out, and is no mistake */
	const struct json *start, *name_value;
	const struct json *fields; /* the object that has `keys` */
	const struct entry_keys *keys;
};

void reader_add_entry(struct reader *r, const struct entry_draft *draft);
/* `fields` is the object that has the keys of the trust domain and the URL. */
void reader_add_relationship(struct reader *r, Pb__FederationRelationship *relationship, const struct json *start,
			     const struct json *fields, const char *td_key, const char *url_key);

#endif
