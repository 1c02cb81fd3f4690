/* SPDX-License-Identifier: Apache-2.0 */
/* The highest common index at which something is certain decides: a difference does not heal by itself, and a lower
 * index may be from before it. A difference above a majority that agreed is not yet decided. */
#include "raft/compare_digests.h"

#include <string.h>

const struct digest_mark *judge_at(const struct digest_mark history[JUDGE_HISTORY], uint64_t index)
{
	const struct digest_mark *mark = &history[index % JUDGE_HISTORY];

	return index > 0 && mark->index == index ? mark : NULL;
}

unsigned judge_marks(const struct digest_mark history[JUDGE_HISTORY], uint64_t latest,
		     struct digest_mark out[JUDGE_MARKS])
{
	uint64_t step = JUDGE_FINE, index = latest;
	unsigned n = 0;

	while (n < JUDGE_MARKS && index > 0 && latest - index < JUDGE_HISTORY) {
		const struct digest_mark *mark = judge_at(history, index);

		if (mark != NULL)
			out[n++] = *mark;
		if (latest - index >= 128)
			step = JUDGE_COARSE;
		index = (index - 1) / step * step;
	}
	return n;
}

static const struct digest_mark *said_at(const struct judge_other *other, uint64_t index)
{
	for (unsigned i = 0; i < other->n_marks; i++)
		if (other->marks[i].index == index)
			return &other->marks[i];
	return NULL;
}

/* The highest index below `below` that somebody else has told of and this node knows. 0: none. */
static uint64_t next_index(const struct digest_mark history[JUDGE_HISTORY], const struct judge_other *others, size_t n,
			   uint64_t below)
{
	uint64_t found = 0;

	for (size_t i = 0; i < n; i++)
		for (unsigned k = 0; k < others[i].n_marks; k++) {
			uint64_t index = others[i].marks[k].index;

			if (index < below && index > found && judge_at(history, index) != NULL)
				found = index;
		}
	return found;
}

static bool equal(const struct digest_mark *a, const struct digest_mark *b)
{
	return memcmp(a->sum, b->sum, sizeof a->sum) == 0;
}

/* How many voters have told this sum at that index. */
static unsigned voters_with(const struct judge_other *others, size_t n, const struct digest_mark *mark)
{
	unsigned count = 0;

	for (size_t i = 0; i < n; i++) {
		const struct digest_mark *said = said_at(&others[i], mark->index);

		count += others[i].voter && said != NULL && equal(said, mark);
	}
	return count;
}

static struct judge_result at_index(const struct digest_mark *own, bool self_votes, unsigned voters,
				    const struct judge_other *others, size_t n)
{
	struct judge_result result = { .index = own->index };

	if (voters_with(others, n, own) + self_votes > voters / 2)
		result.verdict = JUDGE_AGREES;
	for (size_t i = 0; i < n; i++) {
		const struct digest_mark *said = said_at(&others[i], own->index);

		if (!others[i].voter || said == NULL || equal(said, own) || result.verdict == JUDGE_AGREES)
			continue;
		result.other = i;
		result.verdict = JUDGE_SPLIT;
		if (voters_with(others, n, said) > voters / 2) {
			result.verdict = JUDGE_MINORITY;
			break;
		}
	}
	return result;
}

struct judge_result judge(const struct digest_mark history[JUDGE_HISTORY], bool self_votes, unsigned voters,
			  const struct judge_other *others, size_t n)
{
	struct judge_result split = { 0 };

	for (uint64_t index = UINT64_MAX; (index = next_index(history, others, n, index)) > 0;) {
		struct judge_result result = at_index(judge_at(history, index), self_votes, voters, others, n);

		if (result.verdict == JUDGE_MINORITY ||
		    (result.verdict == JUDGE_AGREES && split.verdict == JUDGE_UNKNOWN))
			return result;
		if (result.verdict == JUDGE_AGREES)
			break;
		if (result.verdict == JUDGE_SPLIT && split.verdict == JUDGE_UNKNOWN)
			split = result;
	}
	return split;
}
