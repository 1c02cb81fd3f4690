/* SPDX-License-Identifier: Apache-2.0 */
/* The address of a DogStatsd sink, with the defaults of Datadog's client library. */
#include "config/config_pages.c"

#include "lib/test.h"

TEST(the_environment_completes_an_address)
{
	static const struct {
		const char *address, *agent_host, *agent_port, *host;
		int port;
	} cases[] = {
		{ "dd", "other", "9", "dd", 8125 }, { "dd:7", "other", "9", "dd", 7 }, { "", "dd", "", "dd", 8125 },
		{ "", "dd", "9", "dd", 9 },         { "", "dd:7", "9", "dd", 7 },      { "", "::1", "9", "::1", 9 },
		{ "", "[::1]", "", "::1", 8125 },   { "", "[::1]:7", "9", "::1", 7 },
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct config_statsd sink = { .has_tags = true };

		setenv("DD_AGENT_HOST", cases[i].agent_host, 1);
		setenv("DD_DOGSTATSD_PORT", cases[i].agent_port, 1);
		sink.address = datadog_address(arena, cases[i].address);
		CHECK(parse_collector(arena, &sink));
		CHECK_STR(sink.host, cases[i].host);
		CHECK_NUM(sink.port, cases[i].port);
	}
}
