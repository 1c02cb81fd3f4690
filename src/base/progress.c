/* SPDX-License-Identifier: Apache-2.0 */
/* One list for each kind of operation, in the order in which the operations began. */
#include "base/progress.h"

#include "base/clock.h"
#include "base/sort.h"

#include <pthread.h>
#include <string.h>

enum { RECENT = 5 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct link running[PROGRESS_KINDS] = {
	[PROGRESS_DISK] = { &running[PROGRESS_DISK], &running[PROGRESS_DISK] },
	[PROGRESS_SIGNATURE] = { &running[PROGRESS_SIGNATURE], &running[PROGRESS_SIGNATURE] },
	[PROGRESS_KEY_PROCESS] = { &running[PROGRESS_KEY_PROCESS], &running[PROGRESS_KEY_PROCESS] },
};
static struct {
	int64_t ms[RECENT];
	unsigned next;
} recent[PROGRESS_KINDS];

void progress_begin(struct progress *operation, enum progress_kind kind)
{
	operation->kind = kind;
	operation->began_ms = clock_mono_ms();
	pthread_mutex_lock(&lock);
	list_push(&running[kind], &operation->link);
	pthread_mutex_unlock(&lock);
}

int64_t progress_end(struct progress *operation)
{
	int64_t duration_ms = clock_mono_ms() - operation->began_ms;

	pthread_mutex_lock(&lock);
	list_remove(&operation->link);
	recent[operation->kind].ms[recent[operation->kind].next] = duration_ms;
	recent[operation->kind].next = (recent[operation->kind].next + 1) % RECENT;
	pthread_mutex_unlock(&lock);
	return duration_ms;
}

void progress_end_untimed(struct progress *operation)
{
	pthread_mutex_lock(&lock);
	list_remove(&operation->link);
	pthread_mutex_unlock(&lock);
}

int64_t progress_oldest_ms(enum progress_kind kind)
{
	int64_t age_ms = 0;

	pthread_mutex_lock(&lock);
	if (!list_empty(&running[kind]))
		age_ms = clock_mono_ms() - LIST_ITEM(running[kind].next, struct progress, link)->began_ms;
	pthread_mutex_unlock(&lock);
	return age_ms;
}

int64_t progress_typical_ms(enum progress_kind kind)
{
	int64_t ms[RECENT];

	pthread_mutex_lock(&lock);
	memcpy(ms, recent[kind].ms, sizeof ms);
	pthread_mutex_unlock(&lock);
	sort_numbers(ms, RECENT);
	return ms[RECENT / 2];
}
