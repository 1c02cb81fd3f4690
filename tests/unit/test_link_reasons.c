/* SPDX-License-Identifier: Apache-2.0 */
/* The reason of an error on a connection between members. */
#include "base/reason.h"
#include "lib/link_nodes.h"
#include "raft/link/link_inside.h"

static struct node *a, *b;
static struct link_call call;
static struct link_answer answer;
static struct buf received;

static void note_answer(struct link_call *done __attribute__((unused)), const struct link_answer *got)
{
	answer = *got;
	buf_done(&received);
	buf_append(&received, got->body.data, got->body.len);
}

/* Returns the request as it has arrived at b. */
static struct incoming *request(void)
{
	call = (struct link_call){ .done = note_answer };
	link_call(a->links, 2, M_LATER, (struct span){ 0 }, INT64_MAX, &call);
	UNTIL(b->later != NULL);
	return LIST_ITEM(TAKE(b->later), struct incoming, pub);
}

static int refuse(struct incoming *incoming, const struct err *err)
{
	link_answer(&incoming->pub, CODE_UNAVAILABLE, (struct span){ 0 }, err);
	UNTIL(call.inside == NULL);
	CHECK(answer.outcome == LINK_ANSWERED);
	return answer.reason;
}

static int refuse_with_bytes(const char *bytes, size_t len)
{
	struct incoming *incoming = request();

	buf_append(&incoming->answer, bytes, len);
	return refuse(incoming, NULL);
}

#define REFUSE_WITH(literal) refuse_with_bytes(literal, sizeof(literal) - 1)

TEST(only_the_reasons_of_the_protocol_cross_a_link)
{
	static const int cases[][2] = { { 0, 0 },
					{ REASON_IN_DOUBT, REASON_IN_DOUBT },
					{ REASON_NO_LEADER, REASON_NO_LEADER },
					{ REASON_UNREACHABLE, 0 },
					{ REASON_RETIRED, 0 },
					{ 4, 0 } };

	two_up(&a, &b);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		CHECK_NUM(refuse(request(), &(struct err){ .reason = cases[i][0], .text = "outcome unknown" }),
			  cases[i][1]);
	for (int byte = 3; byte < 256; byte++)
		CHECK_NUM(refuse_with_bytes((const char[]){ 'x', 0, (char)byte }, 3), 0);
	CHECK_NUM(REFUSE_WITH("no\0\2 and what a later release adds"), REASON_NO_LEADER);
	stop_all();
}

TEST(an_error_without_a_reason)
{
	char text[1000];

	two_up(&a, &b);
	CHECK_NUM(REFUSE_WITH(""), 0);
	CHECK_NUM(REFUSE_WITH("no\0"), 0);
	memset(text, 'x', sizeof text); /* it fills its buffer, which has to grow for the NUL */
	CHECK_NUM(refuse_with_bytes(text, sizeof text), 0);
	CHECK_BYTES(received.data, text, sizeof text);
	stop_all();
}
