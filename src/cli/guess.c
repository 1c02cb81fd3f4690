/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/guess.h"

#include "base/spelling.h"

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

static size_t distance(const char *typed, const char *word)
{
	size_t len = strlen(typed);

	for (size_t typos = 0; typos <= TYPOS_MAX && typos <= len / 3; typos++)
		if (spelling_is_within(typed, word, typos))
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
