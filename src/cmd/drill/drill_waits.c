/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/drill/drill_waits.h"

enum { FIRST_STEP_MS = 5 };

static uint32_t longer(uint32_t a, uint32_t b)
{
	return a > b ? a : b;
}

/* Two columns become one, and there is room for as much time again. */
static void halve(struct drill_waits *waits)
{
	for (size_t i = 0; i < DRILL_COLUMNS; i++)
		waits->slowest_ms[i] = i < DRILL_COLUMNS / 2 ? longer(waits->slowest_ms[2 * i], waits->slowest_ms[2 * i + 1]) : 0;
	waits->n = (waits->n + 1) / 2;
	waits->step_ms *= 2;
}

void drill_waits_add(struct drill_waits *waits, int64_t begin_ms, int64_t took_ms)
{
	size_t last;

	if (waits->step_ms == 0)
		waits->step_ms = FIRST_STEP_MS;
	while ((begin_ms + took_ms) / waits->step_ms >= DRILL_COLUMNS)
		halve(waits);
	last = (size_t)((begin_ms + took_ms) / waits->step_ms);
	for (size_t i = (size_t)(begin_ms / waits->step_ms); i <= last; i++)
		waits->slowest_ms[i] = longer(waits->slowest_ms[i], (uint32_t)took_ms);
	if (last >= waits->n)
		waits->n = last + 1;
	if (took_ms > waits->worst_ms)
		waits->worst_ms = took_ms;
}
