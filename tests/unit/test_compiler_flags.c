/* SPDX-License-Identifier: Apache-2.0 */
/* Behavior that the source expects, but that the compiler provides only with a flag from the Makefile. */
#include "lib/test.h"

#include <stdint.h>
#include <string.h>

/* Otherwise the old bytes of a buffer could reach a peer or the kernel. */
TEST(a_zero_initializer_clears_the_whole_union)
{
	static const uint8_t zeros[32];
	union small_first {
		uint8_t first;
		uint8_t all[sizeof zeros];
	} value;

	memset(&value, 0xff, sizeof value);
	value = (union small_first){ 0 };
	CHECK_BYTES(value.all, zeros, sizeof zeros);
}
