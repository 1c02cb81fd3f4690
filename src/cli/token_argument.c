/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/token_argument.h"

#include "base/text_file.h"
#include "base/token_text.h"

#include <string.h>
#include <unistd.h>

enum code token_argument(struct flag_rest words, struct arena *arena, const char **out, struct err *err)
{
	char *word;

	if (words.argc == 2 && strcmp(words.argv[0], "Token:") == 0) /* the whole line that a command printed */
		words = (struct flag_rest){ 1, words.argv + 1 };
	if (words.argc == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "a token is required; run the command with -h for examples");
	if (words.argc > 1)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected one token, got %d arguments: copy the token as one word, without line breaks",
			       words.argc);
	word = words.argv[0];
	if (strcmp(word, "-") == 0)
		return text_file_read_token("/dev/stdin", arena, out, err);
	if (token_kind_of(word) == TOKEN_KINDS && (strchr(word, '/') != NULL || access(word, F_OK) == 0))
		return text_file_read_token(word, arena, out, err);
	*out = arena_strdup(arena, word);
	memset(word, '*', strlen(word));
	return CODE_OK;
}
