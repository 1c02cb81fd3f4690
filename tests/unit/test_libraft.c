/* SPDX-License-Identifier: Apache-2.0 */
/* The memory ownership that the consensus core expects from the linked libraft. A version number does not show it. */
#include "lib/test.h"
#include "raft/consensus/libraft_private.h"

TEST(libraft_takes_over_a_configuration)
{
	CHECK(libraft_probe().takes_configuration);
}

TEST(libraft_returns_the_callers_entry_array)
{
	CHECK(libraft_probe().returns_entry_array);
}
