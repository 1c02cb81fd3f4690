/* SPDX-License-Identifier: Apache-2.0 */
#include "api/conn_age.h"

#include "lib/test.h"

static int64_t replaced(int64_t own, int64_t mean)
{
	return (int64_t)(conn_age_share_to_replace(own, mean) * (double)own * 1.000001);
}

TEST(a_small_fleet_replaces_every_connection)
{
	CHECK_NUM(replaced(1, -1), 1);
	CHECK_NUM(replaced(900, 900), 900);
}

TEST(a_large_fleet_relies_on_the_reconnects_after_renewals)
{
	CHECK_NUM(replaced(1900, 1900), 800);
	CHECK_NUM(replaced(9000, 9000), 90);
	CHECK_NUM(replaced(100000, -1), 90);
}

TEST(a_node_far_above_the_mean_replaces_its_excess)
{
	CHECK_NUM(replaced(33000, 30000), 90);
	CHECK_NUM(replaced(45000, 30000), 15090);
}
