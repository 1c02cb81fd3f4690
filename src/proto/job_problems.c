/* SPDX-License-Identifier: Apache-2.0 */
#include "proto/job_problems.h"

#include "proto/pb.h"

#include <string.h>

enum { DECODED_MAX = 256 << 10, FIELD_BYTES = 4 };
#define TIME_MAX_S INT64_C(253402300799) /* the end of the year 9999 */

/* A cause can quote a file or a response, but must stay one line. */
static const char *clean(const char *text, struct arena *arena)
{
	char *copy = arena_strdup(arena, text);

	for (unsigned char *c = (unsigned char *)copy; *c != '\0'; c++)
		if (*c < ' ')
			*c = ' ';
	return copy;
}

Pb__JobProblems *job_problems_own(struct arena *arena)
{
	Pb__JobProblems *list = pb_new(&pb__job_problems__descriptor, arena);
	struct job_problem *own;

	for (size_t i = 0, n = job_problems(arena, &own); i < n; i++) {
		Pb__JobProblem *problem = pb_new(&pb__job_problem__descriptor, arena);

		problem->code = problem_kinds[own[i].kind].code;
		problem->subject = clean(own[i].subject, arena);
		problem->text = clean(own[i].text, arena);
		problem->deadline = own[i].deadline_s;
		problem->critical = own[i].is_critical;
		ARENA_PUSH(arena, list->problems, list->n_problems, problem);
	}
	return list;
}

struct span job_problems_encode(const Pb__JobProblems *list, size_t max, struct arena *arena)
{
	Pb__JobProblems sent = PB__JOB_PROBLEMS__INIT;
	OWN_BUF bytes = { 0 };

	for (int round = 0; round < 2; round++) {
		bool seen[PROBLEM_KINDS] = { false };

		for (size_t i = 0; i < list->n_problems; i++) {
			size_t size = protobuf_c_message_get_packed_size(&list->problems[i]->base) + FIELD_BYTES;
			bool *is_repeated = &seen[job_kind_of(list->problems[i]->code)];

			if (*is_repeated == (round == 1) && size <= max) {
				ARENA_PUSH(arena, sent.problems, sent.n_problems, list->problems[i]);
				max -= size;
			}
			*is_repeated = true;
		}
	}
	pb_encode(&sent, &bytes);
	return (struct span){ arena_memdup(arena, buf_text(&bytes), bytes.len + 1), bytes.len };
}

Pb__JobProblems *job_problems_decode(struct span bytes, struct arena *arena)
{
	Pb__JobProblems *list;

	if (bytes.len == 0 || pb_parse_within(&pb__job_problems__descriptor, bytes, arena, DECODED_MAX, (void **)&list,
					      &(struct err){ 0 }) != CODE_OK)
		return pb_new(&pb__job_problems__descriptor, arena);
	for (size_t i = 0; i < list->n_problems; i++) {
		Pb__JobProblem *problem = list->problems[i];

		problem->code = clean(problem->code, arena);
		problem->subject = clean(problem->subject, arena);
		problem->text = clean(problem->text, arena);
		if (problem->deadline < 0 || problem->deadline > TIME_MAX_S)
			problem->deadline = 0;
	}
	return list;
}
