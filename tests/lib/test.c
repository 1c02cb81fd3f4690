/* SPDX-License-Identifier: Apache-2.0 */
/* The runner of every unit test binary: what TEST() has registered is one cmocka group. A word on the command line runs
 * only the tests whose names contain it. If UNIT_TIER is set, only the tests of that tier run. */
#include "lib/test.h"

#include "base/invariant.h"

#include <stdlib.h>

enum { TESTS_MAX = 512 };

static struct CMUnitTest tests[TESTS_MAX];
static size_t n_tests;

void test_register(const char *name, void (*run)(void **state), const char *tier)
{
	const char *wanted = getenv("UNIT_TIER");

	if (wanted != NULL && strcmp(wanted, tier) != 0)
		return;
	if (n_tests == TESTS_MAX)
		abort();
	tests[n_tests++] = (struct CMUnitTest){ .name = name, .test_func = run };
}

uint64_t test_seed(void)
{
	const char *given = getenv("SEED");
	uint64_t seed = given != NULL ? strtoull(given, NULL, 10) : 1;

	printf("SEED=%llu\n", (unsigned long long)seed);
	return seed;
}

int main(int argc, char **argv)
{
	invariants_are_strict = true;
	if (argc > 1) {
		size_t kept = 0;

		for (size_t i = 0; i < n_tests; i++)
			if (strstr(tests[i].name, argv[1]) != NULL)
				tests[kept++] = tests[i];
		n_tests = kept;
	}
	return _cmocka_run_group_tests(argv[0], tests, n_tests, NULL, NULL);
}
