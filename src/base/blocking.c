/* SPDX-License-Identifier: Apache-2.0 */
/* Passes the declarations of blocking.h to the loop guard, if a test has preloaded it. */
#include "base/blocking.h"

#include <stddef.h>

void loopguard_forbid(bool forbidden) __attribute__((weak));
void loopguard_allow(int change) __attribute__((weak));
void loopguard_allow_long_turn(int change) __attribute__((weak));

void blocking_forbid(bool forbidden)
{
	if (loopguard_forbid != NULL)
		loopguard_forbid(forbidden);
}

int blocking_allow(void)
{
	if (loopguard_allow != NULL)
		loopguard_allow(1);
	return 0;
}

void blocking_allow_end(const int *scope __attribute__((unused)))
{
	if (loopguard_allow != NULL)
		loopguard_allow(-1);
}

int long_turn_allow(void)
{
	if (loopguard_allow_long_turn != NULL)
		loopguard_allow_long_turn(1);
	return 0;
}

void long_turn_allow_end(const int *scope __attribute__((unused)))
{
	if (loopguard_allow_long_turn != NULL)
		loopguard_allow_long_turn(-1);
}
