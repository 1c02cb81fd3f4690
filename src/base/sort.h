/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SORT_H
#define BASE_SORT_H

#include <stddef.h>
#include <stdint.h>

/* Sorts a handful of numbers in ascending order (insertion sort). */
static inline void sort_numbers(int64_t *numbers, size_t n)
{
	for (size_t i = 1; i < n; i++) {
		int64_t number = numbers[i];
		size_t at = i;

		for (; at > 0 && numbers[at - 1] > number; at--)
			numbers[at] = numbers[at - 1];
		numbers[at] = number;
	}
}

#endif
