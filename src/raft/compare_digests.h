/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_COMPARE_DIGESTS_H
#define RAFT_COMPARE_DIGESTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Members that have applied the same entries hold the same state, and its digest says so (V15). A node judges itself,
 * by what the others say of theirs. Pure. */

/* The digest of a state at an index. */
struct digest_mark {
	uint64_t index; /* 0: none */
	uint8_t sum[32];
};

/* The history of a node is by index modulo its size. What it tells others of it: the latest, then what may be common
 * with them: the multiples of JUDGE_FINE in its last 128 indexes, those of JUDGE_COARSE in all of it. */
enum {
	JUDGE_HISTORY = 1024,
	JUDGE_FINE = 8,
	JUDGE_COARSE = 64,
	JUDGE_MARKS = 1 + 128 / JUDGE_FINE + JUDGE_HISTORY / JUDGE_COARSE + 1,
};
const struct digest_mark *judge_at(const struct digest_mark history[JUDGE_HISTORY],
				   uint64_t index); /* NULL: not known */
unsigned judge_marks(const struct digest_mark history[JUDGE_HISTORY], uint64_t latest,
		     struct digest_mark out[JUDGE_MARKS]);

enum judge_verdict {
	JUDGE_UNKNOWN,  /* nothing common that says more */
	JUDGE_AGREES,   /* a majority of the voters has the same state */
	JUDGE_MINORITY, /* a majority of the voters has another one */
	JUDGE_SPLIT,    /* another voter has another one, and no majority is known */
};

struct judge_other {
	bool voter;
	const struct digest_mark *marks;
	unsigned n_marks;
};

struct judge_result {
	enum judge_verdict verdict;
	uint64_t index; /* where */
	size_t other;   /* MINORITY, SPLIT: one of those that differ */
};

/* voters: of the configuration, this node among them if self_votes. */
struct judge_result judge(const struct digest_mark history[JUDGE_HISTORY], bool self_votes, unsigned voters,
			  const struct judge_other *others, size_t n);

#endif
