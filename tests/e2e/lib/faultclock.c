/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into a server under test: its wall clock is off by as many seconds as the file $FAULTCLOCK says, a number in plain text.
 * Two more may follow: since when (Unix time) the clock runs at another rate, and how many millionths it gains (or, below 0, loses).
 * With $FAULTCLOCK_SUSPENDS, CLOCK_BOOTTIME moves too, as if the machine had been suspended.
 * Nothing else is changed. The file is mapped, so the test moves the clock while the server runs.
 */
#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const char *control;
static bool suspends;

__attribute__((constructor)) static void map_control(void)
{
	const char *path = getenv("FAULTCLOCK");
	int fd = path != NULL ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	void *p;

	if (fd < 0)
		return;
	suspends = getenv("FAULTCLOCK_SUSPENDS") != NULL;
	p = mmap(NULL, 64, PROT_READ, MAP_SHARED, fd, 0);
	if (p != MAP_FAILED)
		control = p;
	close(fd);
}

static void put_off(struct timespec *now)
{
	char *at = (char *)control;
	int64_t off_ns = strtoll(at, &at, 10) * INT64_C(1000000000);
	int64_t since_s = strtoll(at, &at, 10);
	int64_t gains = strtoll(at, NULL, 10);
	int64_t off_us = gains * (now->tv_sec - since_s) + gains * (now->tv_nsec / 1000) / 1000000;
	int64_t now_ns = now->tv_sec * INT64_C(1000000000) + now->tv_nsec + off_ns + off_us * 1000;

	now->tv_sec = now_ns / INT64_C(1000000000);
	now->tv_nsec = now_ns % INT64_C(1000000000);
}

int clock_gettime(clockid_t which, struct timespec *out)
{
	int rc = (int)syscall(SYS_clock_gettime, which, out);

	if (rc == 0 && (which == CLOCK_REALTIME || (which == CLOCK_BOOTTIME && suspends)) && control != NULL)
		put_off(out);
	return rc;
}

time_t time(time_t *out)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	if (out != NULL)
		*out = now.tv_sec;
	return now.tv_sec;
}

int gettimeofday(struct timeval *restrict out, void *restrict zone)
{
	struct timespec now;

	(void)zone;
	clock_gettime(CLOCK_REALTIME, &now);
	out->tv_sec = now.tv_sec;
	out->tv_usec = now.tv_nsec / 1000;
	return 0;
}
