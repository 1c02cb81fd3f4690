/* SPDX-License-Identifier: Apache-2.0 */
#include "base/spelling.h"

#include <ctype.h>
#include <string.h>

bool spelling_is_within(const char *a, const char *b, size_t typos)
{
	for (; *a != '\0' && tolower((unsigned char)*a) == tolower((unsigned char)*b); a++)
		b++;
	if (*a == '\0' || *b == '\0')
		return strlen(a) + strlen(b) <= typos;
	if (typos-- == 0)
		return false;
	return spelling_is_within(a + 1, b, typos) || spelling_is_within(a, b + 1, typos) ||
	       spelling_is_within(a + 1, b + 1, typos) ||
	       (a[0] == b[1] && a[1] == b[0] && spelling_is_within(a + 2, b + 2, typos));
}
