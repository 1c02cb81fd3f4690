/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SPELLING_H
#define BASE_SPELLING_H

#include <stdbool.h>
#include <stddef.h>

/* Whether at most `typos` letters are missing, extra, wrong or swapped. Ignores case. The cost grows exponentially with
 * `typos`. */
bool spelling_is_within(const char *a, const char *b, size_t typos);

#endif
