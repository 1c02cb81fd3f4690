/* SPDX-License-Identifier: Apache-2.0 */
/* source -> gunzip -> head -> text stream -> data */
#include "store/spire/dump_input.h"

#include "base/arena.h"
#include "store/spire/spire.h"

#include <stdlib.h>
#include <string.h>

static bool begins_with(const struct dump_input *in, const char *magic)
{
	return memcmp(in->head.bytes, magic, strlen(magic)) == 0;
}

enum code spire_refuse_archive(const char *name, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "dump \"%s\" is an archive in the custom, tar or directory format, not the plain-text output of "
		       "pg_dump: convert it with `pg_restore -f - FILE | " NAME " import spire -dump - ...`",
		       name);
}

enum code dump_input_open(struct io_reader source, const char *name, struct dump_input **out, struct err *err)
{
	OWN_STRUCT(dump_input) in = xcalloc(1, sizeof *in);

	in->name = name;
	in->line = 1;
	in->source = gunzip_new(source, name);
	source = (struct io_reader){ gunzip_read, in->source };
	TRY(io_peek(&source, &in->head, err));
	if (begins_with(in, "PGDMP") || begins_with(in, "toc.dat")) /* the first file of a tar archive */
		return spire_refuse_archive(name, err);
	if (begins_with(in, "SQLite format 3"))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%s\" is an SQLite database, not a dump: omit -dump, and name the file in the "
			       "DataStore's connection_string",
			       name);
	in->reencoded = begins_with(in, "\xff\xfe") || begins_with(in, "\xfe\xff");
	in->text = text_stream_new(source, name, TEXT_EXACT);
	*out = TAKE(in);
	return CODE_OK;
}

void dump_input_close(struct dump_input *in)
{
	if (in->text != NULL)
		text_stream_free(in->text);
	gunzip_free(in->source);
	free(in);
}

struct span dump_input_fill(struct dump_input *in, size_t want)
{
	size_t got = 1;

	if (in->len - in->at < want) {
		memmove(in->data, in->data + in->at, in->len - in->at);
		in->len -= in->at;
		in->at = 0;
	}
	while (in->len - in->at < want && got > 0 && in->failure.code == CODE_OK)
		if (text_stream_read(in->text, in->data + in->len, DUMP_BUFFER - in->len, &got, &in->failure) ==
		    CODE_OK)
			in->len += got;
	return (struct span){ in->data + in->at, in->len - in->at };
}
