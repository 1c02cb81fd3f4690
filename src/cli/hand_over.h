/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_HAND_OVER_H
#define CLI_HAND_OVER_H

/* This process becomes the agent's program, which lies beside this one, with the words of `first` and then those of `rest`.
 * Comes back only if that fails: the exit code, and standard error has why. */
int hand_over(char **first, int n_first, char **rest, int n_rest);

#endif
