/* SPDX-License-Identifier: Apache-2.0 */
#include "base/foreign_text.h"
#include "lib/test.h"
#include "raft/join_status.h"

TEST(texts_have_their_reason_only_from_their_source)
{
	static const struct {
		enum foreign_source source;
		int reason;
		const char *text;
	} cases[] = {
		{ FOREIGN_SPIRE, REASON_NOT_ALLOWED, "authorization denied for method /a.B/C" },
		{ FOREIGN_SPIRE, 0, "authorization denied for method /a.B/C: no role allows this call" },
		{ FOREIGN_SPIRE, REASON_TOKEN_USED, "join token does not exist or has already been used" },
		{ FOREIGN_SPIRE, REASON_TOKEN_EXPIRED, "failed to attest: join token expired" },
		{ FOREIGN_SERVICE, REASON_NAME_TAKEN, "trefoil exited: a member named 'n1' already exists" },
		{ FOREIGN_SERVICE, REASON_ADDRESS_TAKEN, "trefoil exited: member 'n1' is already running at a:1" },
		{ FOREIGN_SERVICE, REASON_PORT_TAKEN, "trefoil exited: listen tcp a:1: bind: address already in use" },
		{ FOREIGN_SERVICE, REASON_NOT_CONTACTED, JOIN_STATUS_UNREACHED " at a:1" },
		{ FOREIGN_KUBERNETES, REASON_NOT_ALLOWED, "pods is forbidden: User \"x\" cannot list" },
		{ FOREIGN_KUBERNETES, REASON_FUTURE_VERSION, "Timeout: Too large resource version: 9, current: 3" },
		{ FOREIGN_KUBERNETES, 0, "outcome unknown" },
		{ FOREIGN_DUMP_TOOL, REASON_DUMP_FAILED, "pg_dump: ERROR: \xff" },
		{ FOREIGN_DUMP_TOOL, 0, "mysqldump: Error: 'Access denied' when trying to dump tablespaces" },
		{ FOREIGN_ERRNO, REASON_FILE_ACCESS, ": Permission denied (13)" },
		{ FOREIGN_ERRNO, 0, ": open /a: permission denied" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		if (foreign_reason(cases[i].source, cases[i].text) != cases[i].reason)
			fail_msg("wrong reason for: %s", cases[i].text);
}

TEST(the_wrappers_of_grpc_go_are_removed)
{
	char cases[][2][120] = {
		{ "a: connection error: desc = \"transport: Error while dialing: b\" (c)", "a: b (c)" },
		{ "connection error: desc = \"the \\\"b\\\"\"; see \"c\"", "the \"b\"; see \"c\"" },
		{ "connection error: desc = \"cut \\", "cut \\" },
		{ "rpc error: code = Internal desc = a: rpc error: code = Code(17) desc = b", "a: b" },
		{ "rpc error: code = Internal desc =", "rpc error: code = Internal desc =" },
	};

	CHECK_STR(foreign_rpc_message("rpc error: code = NotFound desc = no entry"), "no entry");
	CHECK_STR(foreign_rpc_message("no entry"), "no entry");
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		foreign_unwrap(cases[i][0]);
		CHECK_STR(cases[i][0], cases[i][1]);
	}
}

/* Other releases read these numbers. */
TEST(the_protocol_has_three_reasons)
{
	CHECK_NUM(REASON_IN_DOUBT, -1);
	CHECK_NUM(REASON_NO_LEADER, -2);
	CHECK_NUM(REASON_UNREACHABLE, -3);
	for (int reason = -2000; reason < 2000; reason++)
		CHECK_NUM(reason_shared(reason), reason >= -3 && reason < 0 ? reason : 0);
}
