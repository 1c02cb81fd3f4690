/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SUM_H
#define BASE_SUM_H

#include <stddef.h>
#include <stdint.h>

/* FNV-1a, for keys in tables and to notice a change; no guard against who chooses the bytes. `sum`: 0, or that of what came before. */
static inline uint64_t sum_add(uint64_t sum, const void *data, size_t len)
{
	sum ^= UINT64_C(0xcbf29ce484222325);
	for (size_t i = 0; i < len; i++)
		sum = (sum ^ ((const uint8_t *)data)[i]) * UINT64_C(0x100000001b3);
	return sum;
}

#endif
