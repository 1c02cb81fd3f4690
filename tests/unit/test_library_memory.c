/* SPDX-License-Identifier: Apache-2.0 */
/* OpenSSL never answers that something is wrong with a certificate when there is no memory to look at it. */
#include "base/library_memory.c"

#include "lib/test.h"

#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

/* Sanitizers refuse memory as the C library does. */
const char *__asan_default_options(void);
const char *__asan_default_options(void)
{
	return "allocator_may_return_null=1";
}

const char *__tsan_default_options(void);
const char *__tsan_default_options(void)
{
	return "allocator_may_return_null=1";
}

TEST(a_refusal_ends_the_process)
{
	int status;
	pid_t pid;

	fflush(NULL);
	pid = fork();
	if (pid == 0) {
		if (freopen("/dev/null", "w", stderr) != NULL)
			(void)!OPENSSL_malloc(SIZE_MAX / 2 - 8);
		_exit(0);
	}
	CHECK_NUM(waitpid(pid, &status, 0), pid);
	CHECK(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
}

TEST(all_else_is_as_openssl_has_it)
{
	char *held = OPENSSL_realloc(NULL, 4);

	CHECK(held != NULL && OPENSSL_malloc(0) == NULL);
	memcpy(held, "abc", 4);
	held = OPENSSL_realloc(held, 4000);
	CHECK_STR(held, "abc");
	CHECK(OPENSSL_realloc(held, 0) == NULL);
}
