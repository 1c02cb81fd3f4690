/* SPDX-License-Identifier: Apache-2.0 */
#include "api/conn_age.h"

#include "base/fault.h"

#include <sys/param.h>

enum {
	PERIOD_MS = 3 * 60 * 1000, /* SPIRE's maximum age */
	ALWAYS_REPLACED = 900,     /* in one period, so a small fleet sees the same behavior as with SPIRE */
	PERIODS_PER_RENEWAL = 10,  /* with the default TTL; an agent reconnects after it has renewed its SVID */
	LEAST_PART = 10,           /* of ALWAYS_REPLACED, in case the TTL is much longer */
	TOLERANCE_PART = 10,       /* a node may exceed the mean by this part */
};

int64_t conn_age_period_ms(void)
{
	return fault_number("conn.age_ms", PERIOD_MS);
}

double conn_age_share_to_replace(int64_t own, int64_t mean)
{
	int64_t always = fault_number("conn.always_replaced", ALWAYS_REPLACED);
	int64_t renewals = MAX(own - always, 0) / PERIODS_PER_RENEWAL;
	int64_t replaced = MAX(always - renewals, always / LEAST_PART);

	if (mean >= 0 && own > mean + mean / TOLERANCE_PART)
		replaced += own - mean;
	return replaced >= own ? 1 : (double)replaced / (double)own;
}
