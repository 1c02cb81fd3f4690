/* SPDX-License-Identifier: Apache-2.0 */
/* The fair queue, and the semaphore and thread pool that are built on it. An owner is written as up to three letters,
 * such as "axp": group a, its member x, and that member's process p. */
#include "base/fair_queue.h"
#include "base/offload.h"
#include "base/task.h"
#include "base/turns.h"
#include "grpc/account.h"
#include "lib/test.h"

#include <semaphore.h>
#include <string.h>

static struct owner owner_of(const char *word)
{
	struct owner owner = { 0 };

	for (size_t i = 0; i < OWNER_LEVELS && word[i] >= 'a'; i++)
		owner.keys[i] = (uint64_t)word[i];
	return owner;
}

/* Owners in words of three letters. "---" is the program. */
#define WORDS_FOR(word, words) for (const char *word = (words); *word != '\0'; word += 3 + (word[3] == ' '))

struct item {
	struct fair_ticket ticket;
	const char *word;
};

TEST(waiting_owners_take_turns_at_every_level)
{
	static const struct {
		const char *arrive, *served;
	} cases[] = {
		{ "a-- a-- a-- b--", "a-- b-- a-- a--" },         { "axp axq axr bxp", "axp bxp axq axr" },
		{ "axp ayp azp bxp bxp", "axp bxp ayp bxp azp" }, { "axp axq axr ayp", "axp ayp axq axr" },
		{ "axp axp axp axq", "axp axq axp axp" },         { "axp axp --- ---", "axp --- axp ---" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct item items[8], *item = items;
		struct fair_ticket *ticket;
		struct fair_queue queue;
		char served[40] = "";

		fair_init(&queue, 1, 0);
		WORDS_FOR(word, cases[i].arrive)
		{
			struct owner owner = owner_of(item->word = word);

			fair_push(&queue, &item++->ticket, &owner);
		}
		while ((ticket = fair_pop(&queue)) != NULL) {
			struct owner owner = owner_of(((struct item *)ticket)->word);

			CHECK(fair_pop(&queue) == NULL);
			strncat(strcat(served, served[0] != '\0' ? " " : ""), ((struct item *)ticket)->word, 3);
			fair_release(&queue, &owner);
		}
		CHECK_STR(served, cases[i].served);
		CHECK(queue.root.children == NULL);
	}
}

TEST(work_that_hangs_leaves_slots_for_others)
{
	static const struct {
		size_t slots, group_max;
		const char *owners;
		size_t taken[5];
	} cases[] = {
		{ 16, 0, "axp axq ayp azp bxp", { 6, 3, 3, 0, 4 } },
		{ 4, 0, "axp axq axr ayp bxp", { 1, 1, 0, 1, 1 } },
		{ 128, 8, "axp axq ayp bxp ---", { 4, 2, 2, 4, 116 } },
		{ 32, 0, "a-- b--", { 24, 8 } },
		{ 4, 0, "--- axp", { 4, 0 } },
		{ 1, 0, "axp bxp", { 1, 0 } },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const size_t *expected = cases[i].taken;
		struct fair_queue queue;

		fair_init(&queue, cases[i].slots, cases[i].group_max);
		WORDS_FOR(word, cases[i].owners)
		{
			struct owner owner = owner_of(word);
			size_t taken = 0;

			while (fair_try(&queue, &owner))
				taken++;
			CHECK_NUM(taken, *expected++);
		}
		expected = cases[i].taken;
		WORDS_FOR(word, cases[i].owners)
		{
			struct owner owner = owner_of(word);

			for (size_t n = *expected++; n > 0; n--)
				fair_release(&queue, &owner);
		}
		CHECK(queue.root.children == NULL);
	}
}

TEST(a_free_slot_goes_to_the_group_that_holds_the_fewest)
{
	const struct owner a = owner_of("a"), b = owner_of("b"), c = owner_of("c");
	struct fair_ticket of_a, of_b, withdrawn;
	struct fair_queue queue;

	fair_init(&queue, 4, 0);
	CHECK(fair_try(&queue, &a) && fair_try(&queue, &a) && fair_try(&queue, &b) && fair_try(&queue, &c));
	fair_push(&queue, &of_a, &a);
	fair_push(&queue, &withdrawn, &c);
	fair_push(&queue, &of_b, &b);
	fair_cancel(&withdrawn);
	fair_release(&queue, &c);
	CHECK(fair_pop(&queue) == &of_b && fair_pop(&queue) == NULL);
	fair_cancel(&of_a);
	CHECK(!fair_has_tickets(&queue));
	for (int i = 0; i < 4; i++)
		fair_release(&queue, i < 2 ? &a : &b);
	CHECK(queue.root.children == NULL);
}

TEST(an_account_names_its_owner_also_after_it_was_closed)
{
	struct account root = { 0 };
	struct account *one = account_open(&root, "group", "one"), *other = account_open(&root, "group", "other");
	struct owner first = account_owner(one), second = account_owner(other);

	CHECK(first.keys[0] != 0 && first.keys[0] == second.keys[0]);
	CHECK(first.keys[1] != second.keys[1] && first.keys[2] == 0);
	account_close(other);
	account_close(one);
	one = account_open(&root, "group", "one");
	CHECK(account_owner(one).keys[1] == first.keys[1] && account_owner(&root).keys[0] == 0);
	account_close(one);
}

/* --- tasks: the work of a greedy owner hangs until the task of a modest one has finished --- */

enum { GREEDY = 20 };
static struct turns turns;
static sem_t gate;
static bool is_modest_done;
static int n_ended;

static void block(void *is_greedy)
{
	if (is_greedy != NULL)
		sem_wait(&gate);
}

static void use_both(void *is_greedy)
{
	task_set_owner(owner_of(is_greedy != NULL ? "axp" : "axq"));
	CHECK(turns_take(&turns, INT64_MAX) == CODE_OK);
	offload_wait(block, is_greedy);
	turns_give(&turns);
	for (int i = 0; is_greedy == NULL && i < GREEDY; i++)
		sem_post(&gate);
	is_modest_done |= is_greedy == NULL;
	if (++n_ended == GREEDY + 1)
		loop_stop(loop_self());
}

TEST(turns_and_worker_threads_are_shared_by_owner)
{
	struct loop *loop = loop_new("fair");

	sem_init(&gate, 0, 0);
	turns_init(&turns, 16);
	for (int i = 0; i <= GREEDY; i++)
		task_spawn(loop, "work", use_both, i < GREEDY ? &gate : NULL);
	loop_run(loop);
	loop_free(loop);
	CHECK(is_modest_done && turns.queue.root.children == NULL);
	turns_done(&turns);
}
