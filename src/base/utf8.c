/* SPDX-License-Identifier: Apache-2.0 */
/* UTF-8, as strict as RFC 3629. */
#include "base/utf8.h"

#include <unistr.h>

size_t utf8_next(const char *text, size_t len, uint32_t *rune)
{
	uint32_t value;
	int size = len == 0 ? 0 : u8_mbtoucr(&value, (const uint8_t *)text, len);

	if (size <= 0)
		return 0;
	*rune = value;
	return (size_t)size;
}

bool utf8_valid(const char *text, size_t len)
{
	return len == 0 || u8_check((const uint8_t *)text, len) == NULL;
}

bool utf8_prints(uint32_t rune)
{
	return rune >= 0x20 && !(rune >= 0x7f && rune < 0xa0) && rune != 0x61c && rune != 0x200e && rune != 0x200f &&
	       !(rune >= 0x2028 && rune <= 0x202e) && !(rune >= 0x2066 && rune <= 0x2069);
}
