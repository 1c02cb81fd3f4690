/* SPDX-License-Identifier: Apache-2.0 */
/* Preloaded: counts a process's allocations, and their bytes, in the file $ALLOCATIONS, where a test reads them at any time. */
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

void *__libc_malloc(size_t size);
void *__libc_calloc(size_t n, size_t size);
void *__libc_realloc(void *held, size_t size);

static struct {
	_Atomic uint64_t calls, bytes;
} early, *counts = &early;

__attribute__((constructor)) static void share(void)
{
	int fd = open(getenv("ALLOCATIONS"), O_RDWR);

	counts = mmap(NULL, sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (counts == MAP_FAILED)
		abort();
	close(fd);
}

static void count(size_t size)
{
	counts->calls++;
	counts->bytes += size;
}

void *malloc(size_t size)
{
	count(size);
	return __libc_malloc(size);
}

void *calloc(size_t n, size_t size)
{
	count(n * size);
	return __libc_calloc(n, size);
}

void *realloc(void *held, size_t size)
{
	count(size);
	return __libc_realloc(held, size);
}
