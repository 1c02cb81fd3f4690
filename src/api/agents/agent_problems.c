/* SPDX-License-Identifier: Apache-2.0 */
/* Each kind has a list and a count, so no call takes longer in a large fleet. */
#include "api/agents/agent_problems.h"

#include "base/list.h"
#include "proto/pb.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { TEXT_MAX = 512 };

struct agent_problems {
	struct link link;            /* in its group */
	struct agent_problems *next; /* of the same agent */
	enum problem_kind kind;
	const char *agent;
	int64_t deadline_s;
	char text[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct {
	struct link problems; /* valid if n > 0 */
	uint64_t n;
} groups[PROBLEM_KINDS];

static void add(struct agent_problems **own, const char *id, const Pb__JobProblem *reported)
{
	enum problem_kind kind = job_kind_of(reported->code);
	size_t size = MIN(strlen(reported->text) + 1, TEXT_MAX);

	/* The code selects the remedy and the severity, so an agent must not use one of the server's. */
	if (problem_kinds[kind].reporter == REPORTED_BY_SERVER)
		return;
	for (; *own != NULL; own = &(*own)->next)
		if ((*own)->kind == kind)
			return;
	*own = xmalloc(sizeof **own + size);
	**own = (struct agent_problems){ .kind = kind, .agent = id, .deadline_s = reported->deadline };
	err_shorten((*own)->text, size, reported->text);
	if (groups[kind].n++ == 0)
		list_init(&groups[kind].problems);
	list_push(&groups[kind].problems, &(*own)->link);
}

void agent_problems_set(struct agent_problems **own, const char *id, struct span report)
{
	OWN_STRUCT(arena) arena = report.len > 0 && report.len <= JOB_PROBLEMS_AGENT_MAX ? arena_new() : NULL;
	const Pb__JobProblems *list = arena != NULL ? job_problems_decode(report, arena) : NULL;

	pthread_mutex_lock(&lock);
	while (*own != NULL) {
		struct agent_problems *problem = *own;

		*own = problem->next;
		groups[problem->kind].n--;
		list_remove(&problem->link);
		free(problem);
	}
	for (size_t i = 0; list != NULL && i < list->n_problems; i++)
		add(own, id, list->problems[i]);
	pthread_mutex_unlock(&lock);
}

void agent_problems_add(Pb__JobProblems *list, struct arena *arena)
{
	pthread_mutex_lock(&lock);
	for (enum problem_kind kind = 0; kind < PROBLEM_KINDS; kind++) {
		const struct agent_problems *example;
		Pb__JobProblem *problem;

		if (groups[kind].n == 0)
			continue;
		example = LIST_ITEM(groups[kind].problems.next, struct agent_problems, link);
		problem = pb_new(&pb__job_problem__descriptor, arena);
		problem->code = problem_kinds[kind].code;
		problem->subject = arena_strdup(arena, example->agent);
		problem->text = arena_strdup(arena, example->text);
		problem->deadline = example->deadline_s;
		problem->agents = groups[kind].n;
		ARENA_PUSH(arena, list->problems, list->n_problems, problem);
	}
	pthread_mutex_unlock(&lock);
}
