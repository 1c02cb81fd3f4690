/* SPDX-License-Identifier: Apache-2.0 */
#include "store/changes.h"

#include "base/rand.h"

#include <pthread.h>
#include <stdatomic.h>

static _Atomic uint64_t counts[STATE_PARTS];
static uint64_t origin;

void changes_publish(unsigned parts)
{
	for (int part = 0; part < STATE_PARTS; part++)
		if (parts & 1u << part)
			counts[part]++;
}

static void choose_origin(void)
{
	origin = rand_u64();
}

uint64_t changes_count(enum state_part part)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, choose_origin);
	return origin + counts[part];
}
