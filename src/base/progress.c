/* SPDX-License-Identifier: Apache-2.0 */
/* One list for each kind of operation, in the order in which the operations began. */
#include "base/progress.h"

#include "base/clock.h"

#include <pthread.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct link running[PROGRESS_KINDS] = {
	[PROGRESS_DISK] = { &running[PROGRESS_DISK], &running[PROGRESS_DISK] },
	[PROGRESS_SIGNATURE] = { &running[PROGRESS_SIGNATURE], &running[PROGRESS_SIGNATURE] },
};

void progress_begin(struct progress *operation, enum progress_kind kind)
{
	operation->began_ms = clock_mono_ms();
	pthread_mutex_lock(&lock);
	list_push(&running[kind], &operation->link);
	pthread_mutex_unlock(&lock);
}

int64_t progress_end(struct progress *operation)
{
	pthread_mutex_lock(&lock);
	list_remove(&operation->link);
	pthread_mutex_unlock(&lock);
	return clock_mono_ms() - operation->began_ms;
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
