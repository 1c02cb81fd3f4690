/* SPDX-License-Identifier: Apache-2.0 */
/* When the leader calls an authority known, and when propagated (availability.md V8). */
#include "authority/rotation/propagation.h"
#include "lib/test.h"

enum { HOUR_MS = 3600 * 1000, SPREAD_MS = 600 * 1000 };

TEST(v8_known_is_what_every_member_that_may_serve_has_applied)
{
	struct propagation_member members[] = { { 0, 100 }, { 500, 100 }, { 900, 99 } };

	CHECK(!propagation_has_reached_members(members, 3, 100, HOUR_MS));
	members[2].applied = 100;
	CHECK(propagation_has_reached_members(members, 3, 100, HOUR_MS));
	members[2] = (struct propagation_member){ HOUR_MS - 1, 99 }; /* cut off, and serves on */
	CHECK(!propagation_has_reached_members(members, 3, 100, HOUR_MS));
	members[2].silent_ms = HOUR_MS; /* its budget is over */
	CHECK(propagation_has_reached_members(members, 3, 100, HOUR_MS));
	members[2] = (struct propagation_member){ HOUR_MS - 1, 100 }; /* cut off since, but it has it */
	CHECK(propagation_has_reached_members(members, 3, 100, HOUR_MS));
	members[0].applied = 1; /* this node lags behind what it has received */
	CHECK(!propagation_has_reached_members(members, 3, 100, HOUR_MS));
}

TEST(v8_ripe_is_what_has_been_known_for_authority_spread)
{
	struct propagation_watch watch = { .known_ms = -1 };
	struct propagation_facts facts = { .mono_ms = 5000, .wall_ms = 1000000, .spread_ms = SPREAD_MS };

	CHECK(propagation_decide(&watch, &facts) == PROPAGATION_UNCHANGED);
	facts.known = true;
	CHECK(propagation_decide(&watch, &facts) == PROPAGATION_KNOWN);
	facts.mono_ms += 100;
	CHECK(propagation_decide(&watch, &facts) ==
	      PROPAGATION_KNOWN); /* the command was lost: said again, the first time counts */
	facts.stamp_ms = 1000000;
	facts.known = false; /* a member that has gone since takes nothing back */
	facts.mono_ms = 5000 + SPREAD_MS - 1;
	facts.wall_ms += 10 * SPREAD_MS; /* a clock that jumps ripens nothing */
	CHECK(propagation_decide(&watch, &facts) == PROPAGATION_UNCHANGED);
	facts.mono_ms++;
	CHECK(propagation_decide(&watch, &facts) == PROPAGATION_DONE);
}

TEST(v8_a_new_leader_takes_up_the_stamp_of_the_one_before)
{
	struct propagation_watch watch = { .known_ms = -1 };
	struct propagation_facts facts = {
		.mono_ms = 77, .wall_ms = 1000000 + SPREAD_MS - 1, .spread_ms = SPREAD_MS, .stamp_ms = 1000000
	};

	CHECK(propagation_decide(&watch, &facts) == PROPAGATION_UNCHANGED);
	facts.wall_ms++;
	CHECK(propagation_decide(&watch, &facts) == PROPAGATION_DONE);
	facts.spread_ms = 0;
	facts.stamp_ms = 0;
	facts.known = true;
	CHECK(propagation_decide(&watch, &facts) == PROPAGATION_KNOWN);
	facts.stamp_ms = facts.wall_ms;
	CHECK(propagation_decide(&watch, &facts) == PROPAGATION_DONE);
}
