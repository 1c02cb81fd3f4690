/* SPDX-License-Identifier: Apache-2.0 */
#include "ca/age_armor.h"

#include "base/arena.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#define BEGIN_LINE "-----BEGIN AGE ENCRYPTED FILE-----"
#define END_LINE "-----END AGE ENCRYPTED FILE-----"

enum { INPUT_LEN = 16 << 10 };

struct age_armor {
	struct io_reader source;
	const char *name;
	enum { IN_BEGIN_LINE, IN_BODY, IN_END_LINE, AFTER_END_LINE } state;
	size_t matched; /* characters of the present marker line */
	bool ended;
	struct buf digits, decoded;
	size_t used; /* of `decoded` */
	uint8_t input[INPUT_LEN];
};

/* Editors on Windows begin a file with the three bytes of a byte order mark. */
static bool may_precede_armor(uint8_t c)
{
	return isspace(c) || c == 0xef || c == 0xbb || c == 0xbf;
}

bool age_armor_applies(struct span head)
{
	while (head.len > 0 && may_precede_armor(head.data[0]))
		head = (struct span){ head.data + 1, head.len - 1 };
	return head.len >= strlen(BEGIN_LINE) && memcmp(head.data, BEGIN_LINE, strlen(BEGIN_LINE)) == 0;
}

struct age_armor *age_armor_new(struct io_reader source, const char *name)
{
	struct age_armor *a = xcalloc(1, sizeof *a);

	a->source = source;
	a->name = name;
	return a;
}

void age_armor_free(struct age_armor *a)
{
	if (a == NULL)
		return;
	buf_done(&a->digits);
	buf_done(&a->decoded);
	free(a);
}

static bool match_marker(struct age_armor *a, const char *line, uint8_t c)
{
	if (c != (uint8_t)line[a->matched++])
		return false;
	if (line[a->matched] == '\0') {
		a->state = a->state == IN_BEGIN_LINE ? IN_BODY : AFTER_END_LINE;
		a->matched = 0;
	}
	return true;
}

static bool take(struct age_armor *a, uint8_t c)
{
	if (a->matched == 0 && (a->state == IN_BEGIN_LINE ? may_precede_armor(c) : isspace(c)))
		return true;
	if (a->state == IN_BODY && c == '-')
		a->state = IN_END_LINE;
	if (a->state == IN_BODY)
		buf_put(&a->digits, c);
	else if (a->state != AFTER_END_LINE)
		return match_marker(a, a->state == IN_BEGIN_LINE ? BEGIN_LINE : END_LINE, c);
	return a->state == IN_BODY;
}

static enum code decode_more(struct age_armor *a, struct err *err)
{
	bool valid = true;
	size_t got, whole;

	TRY(a->source.read(a->source.ctx, a->input, sizeof a->input, &got, err));
	a->ended = got == 0;
	if (a->ended && a->state != AFTER_END_LINE)
		return err_set(err, CODE_DATA_LOSS, "\"%s\" is truncated: the line " END_LINE " is missing", a->name);
	for (size_t i = 0; i < got && valid; i++)
		valid = take(a, a->input[i]);
	whole = a->state == AFTER_END_LINE ? a->digits.len : a->digits.len / 4 * 4;
	a->decoded.len = a->used = 0;
	if (!valid || (whole > 0 && !buf_unbase64(&a->decoded, (const char *)a->digits.data, whole, 0)))
		return err_set(err, CODE_DATA_LOSS, "\"%s\" is damaged: the armored text is not valid", a->name);
	if (whole > 0)
		buf_consume(&a->digits, whole);
	return CODE_OK;
}

enum code age_armor_read(void *armor, void *out, size_t room, size_t *got, struct err *err)
{
	struct age_armor *a = armor;

	while (a->used == a->decoded.len && !a->ended)
		TRY(decode_more(a, err));
	*got = a->decoded.len - a->used < room ? a->decoded.len - a->used : room;
	if (*got > 0)
		memcpy(out, a->decoded.data + a->used, *got);
	a->used += *got;
	return CODE_OK;
}
