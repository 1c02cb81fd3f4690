/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_TEST_H
#define TESTS_LIB_TEST_H

/* Thin macros over cmocka. A file tests/unit/test_X.c is one binary; each TEST(name) in it registers itself. */

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"

void test_register(const char *name, void (*run)(void **state), const char *tier);

#define TEST(name) TEST_OF_TIER("own", name)
/* For a test that needs more than about 1.5 s of CPU, or that a stalled machine can break. */
#define SLOW_TEST(name) TEST_OF_TIER("slow", name)

#define TEST_OF_TIER(tier, name)                                                                                       \
	static void test_##name(void **state);                                                                         \
	__attribute__((constructor)) static void test_register_##name(void)                                            \
	{                                                                                                              \
		test_register(#name, test_##name, tier);                                                               \
	}                                                                                                              \
	static void test_##name(void **state __attribute__((unused)))

/* `err` in scope (struct err err) is shown when the code differs. */
#define CHECK_CODE(call, want)                                                                                         \
	do {                                                                                                           \
		enum code got_ = (call);                                                                               \
		if (got_ != (want)) {                                                                                  \
			print_error("%s: %s, not %s: %s\n", #call, code_name(got_), code_name(want), err.text);        \
			assert_int_equal(got_, want);                                                                  \
		}                                                                                                      \
	} while (0)
#define CHECK_STR(got, want) assert_string_equal((got), (want))
#define CHECK_NUM(got, want) assert_int_equal((got), (want))
#define CHECK(condition) assert_true(condition)
#define CHECK_BYTES(got, want, len) assert_memory_equal((got), (want), (len))

/* The seed for a test's random choices: $SEED, or 1. It is printed, so that a failure can be repeated. */
uint64_t test_seed(void);

/* A directory of its own, removed at the end of the process. */
const char *test_dir(void);
/* Removes a directory and everything in it. */
void test_remove_tree(const char *path);

#endif
