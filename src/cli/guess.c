/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/guess.h"

#include <ctype.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <strings.h>

enum { LEAST_PREFIX = 3, TYPOS_MAX = 2 };

/* What other programs call the same thing. */
static const char *const synonyms[][7] = {
	{ "show", "list", "ls", "get", "status" },
	{ "create", "add", "new", "generate" },
	{ "set", "create", "add", "new" },
	{ "set", "update", "edit" },
	{ "delete", "remove", "rm", "evict" },
	{ "token", "join" },
	{ "save", "backup" },
	{ "run", "start", "serve" },
};

static bool is_among(const char *word, const char *const *list)
{
	for (; *list != NULL; list++)
		if (strcmp(*list, word) == 0)
			return true;
	return false;
}

static bool means_the_same(const char *a, const char *b)
{
	for (size_t i = 0; i < sizeof synonyms / sizeof synonyms[0]; i++)
		if (is_among(a, synonyms[i]) && is_among(b, synonyms[i]))
			return true;
	return false;
}

/* By so many letters that are missing, too many, wrong or swapped, whatever their case. */
static bool is_within(const char *a, const char *b, size_t typos)
{
	for (; *a != '\0' && tolower((unsigned char)*a) == tolower((unsigned char)*b); a++)
		b++;
	if (*a == '\0' || *b == '\0')
		return strlen(a) + strlen(b) <= typos;
	if (typos-- == 0)
		return false;
	return is_within(a + 1, b, typos) || is_within(a, b + 1, typos) || is_within(a + 1, b + 1, typos) ||
	       (a[0] == b[1] && a[1] == b[0] && is_within(a + 2, b + 2, typos));
}

static size_t distance(const char *typed, const char *word)
{
	size_t len = strlen(typed);

	for (size_t typos = 0; typos <= TYPOS_MAX && typos <= len / 3; typos++)
		if (is_within(typed, word, typos))
			return typos;
	if (means_the_same(typed, word) || (len >= LEAST_PREFIX && strncasecmp(typed, word, len) == 0))
		return TYPOS_MAX + 1;
	return SIZE_MAX;
}

void guess_offer(struct guess *guess, const char *word)
{
	size_t far = distance(guess->typed, word);

	if (far == SIZE_MAX || strlen(word) >= GUESS_MAX || (guess->best[0] != '\0' && far >= guess->distance))
		return;
	memcpy(guess->best, word, strlen(word) + 1);
	guess->distance = far;
}
