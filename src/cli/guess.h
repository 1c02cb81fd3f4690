/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_GUESS_H
#define CLI_GUESS_H

#include <stddef.h>

/* "Did you mean": of the words that are offered, the one that is nearest to what was typed. */

enum { GUESS_MAX = 64 };

struct guess {
	const char *typed;
	char best[GUESS_MAX]; /* "": none is near enough */
	size_t distance;
};

void guess_offer(struct guess *guess, const char *word);

#endif
