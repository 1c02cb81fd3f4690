/* SPDX-License-Identifier: Apache-2.0 */
/* Who is right when states differ (V15). */
#include "lib/test.h"

#include "raft/compare_digests.h"

#include <string.h>

static struct digest_mark own[JUDGE_HISTORY];

static struct digest_mark mark(uint64_t index, int sum)
{
	struct digest_mark m = { .index = index };

	memset(m.sum, sum, sizeof m.sum);
	return m;
}

static void know(uint64_t index, int sum)
{
	own[index % JUDGE_HISTORY] = mark(index, sum);
}

/* Each of the others tells one sum at one index; 0: nothing. */
struct said {
	uint64_t index;
	int sum;
	bool signer;
};

static struct judge_result ask(unsigned voters, const struct said *said, size_t n)
{
	struct digest_mark marks[8];
	struct judge_other others[8];

	for (size_t i = 0; i < n; i++) {
		marks[i] = mark(said[i].index, said[i].sum);
		others[i] = (struct judge_other){ !said[i].signer, &marks[i], said[i].index > 0 };
	}
	return judge(own, true, voters, others, n);
}
#define ASK(voters, ...)                                                                                               \
	ask(voters, (const struct said[]){ __VA_ARGS__ }, sizeof((struct said[]){ __VA_ARGS__ }) / sizeof(struct said))

TEST(v15_a_minority_is_who_differs_from_a_majority)
{
	struct judge_result got;

	memset(own, 0, sizeof own);
	for (uint64_t i = 90; i <= 100; i++)
		know(i, 7);
	CHECK_NUM(ASK(3, { 100, 7 }, { 100, 7 }).verdict, JUDGE_AGREES);
	CHECK_NUM(ASK(3, { 100, 7 }, { 0, 0 }).verdict, JUDGE_AGREES);
	CHECK_NUM(ASK(3, { 100, 7 }, { 100, 8 }).verdict, JUDGE_AGREES); /* the other one is it */
	got = ASK(3, { 100, 8 }, { 100, 8 });
	CHECK_NUM(got.verdict, JUDGE_MINORITY);
	CHECK_NUM(got.index, 100);
	CHECK_NUM(ASK(3, { 100, 8 }, { 100, 9 }).verdict, JUDGE_SPLIT); /* three states */
	CHECK_NUM(ASK(3, { 100, 8 }, { 0, 0 }).verdict, JUDGE_SPLIT);
	CHECK_NUM(ASK(3, { 0, 0 }, { 0, 0 }).verdict, JUDGE_UNKNOWN);
	CHECK_NUM(ASK(3, { 101, 8 }, { 101, 8 }).verdict, JUDGE_UNKNOWN); /* this node has not come so far */
	CHECK_NUM(ASK(2, { 100, 8 }).verdict, JUDGE_SPLIT);
	CHECK_NUM(ASK(2, { 100, 7 }).verdict, JUDGE_AGREES);
	CHECK_NUM(ASK(5, { 100, 8 }, { 100, 8 }, { 0, 0 }, { 0, 0 }).verdict,
		  JUDGE_SPLIT); /* two of five are no majority */
	CHECK_NUM(ASK(5, { 100, 8 }, { 100, 8 }, { 100, 8 }, { 0, 0 }).verdict, JUDGE_MINORITY);
	CHECK_NUM(ASK(3, { 100, 8, true }, { 100, 8, true }, { 100, 7 }, { 0, 0 }).verdict,
		  JUDGE_AGREES); /* signers have no say */
	CHECK_NUM(ASK(3, { 100, 8, true }, { 0, 0 }, { 0, 0 }).verdict, JUDGE_UNKNOWN);
}

/* Members tell of different indexes: the highest that says something counts. */
TEST(v15_a_later_difference_outweighs_an_earlier_agreement)
{
	memset(own, 0, sizeof own);
	for (uint64_t i = 90; i <= 100; i++)
		know(i, 7);
	CHECK_NUM(ASK(3, { 100, 8 }, { 96, 7 }).verdict, JUDGE_SPLIT);
	CHECK_NUM(ASK(3, { 100, 7 }, { 96, 8 }).verdict, JUDGE_AGREES);
	CHECK_NUM(ASK(5, { 100, 8 }, { 96, 8 }, { 96, 8 }, { 96, 8 }).verdict, JUDGE_MINORITY);
}

TEST(v15_a_signer_is_judged_by_the_voters)
{
	struct digest_mark marks[] = { mark(100, 8), mark(100, 8) };
	const struct judge_other others[] = { { true, &marks[0], 1 }, { true, &marks[1], 1 } };

	memset(own, 0, sizeof own);
	know(100, 7);
	CHECK_NUM(judge(own, false, 3, others, 2).verdict, JUDGE_MINORITY);
	know(100, 8);
	CHECK_NUM(judge(own, false, 3, others, 2).verdict, JUDGE_AGREES);
	CHECK_NUM(judge(own, false, 3, others, 1).verdict, JUDGE_UNKNOWN);
}

/* What two nodes tell has an index in common unless one is far ahead. */
TEST(v15_what_is_told_has_something_in_common)
{
	struct digest_mark told[JUDGE_MARKS], *last = NULL;
	unsigned n;

	memset(own, 0, sizeof own);
	CHECK_NUM(judge_marks(own, 0, told), 0);
	for (uint64_t i = 1; i <= 3000; i++)
		know(i, (int)(i % 251));
	n = judge_marks(own, 3000, told);
	CHECK(n > 25 && n <= JUDGE_MARKS);
	for (unsigned i = 0; i < n; i++) {
		CHECK_NUM(told[i].sum[0], told[i].index % 251);
		CHECK(last == NULL || told[i].index < last->index);
		last = &told[i];
	}
	CHECK_NUM(told[0].index, 3000);
	CHECK(last->index <= 3000 - JUDGE_HISTORY + 2 * JUDGE_COARSE);
	CHECK(judge_marks(own, 2999, told) > 25); /* the latest is in the middle */
	CHECK(judge_at(own, 3000 - JUDGE_HISTORY) == NULL);
	CHECK(judge_at(own, 0) == NULL);
}
