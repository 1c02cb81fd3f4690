/* SPDX-License-Identifier: Apache-2.0 */
#include "base/urgency.h"

#include "base/clock.h"

enum { URGENT_S = 16 * 60, FAIR_TURN = 4 };

unsigned urgency_of_expiry(int64_t not_after_s)
{
	int64_t left_s = not_after_s - clock_wall_s();
	unsigned urgency = 0;

	while (urgency < URGENCY_MAX && left_s > 0 && left_s <= URGENT_S >> urgency)
		urgency++;
	return urgency;
}

void urgency_queue_init(struct urgency_queue *queue)
{
	queue->turn = 0;
	list_init(&queue->all);
	for (size_t i = 0; i < URGENCY_MAX; i++)
		list_init(&queue->urgent[i]);
}

void urgency_queue_add(struct urgency_queue *queue, struct urgency_item *item, unsigned urgency)
{
	list_push(&queue->all, &item->link);
	list_init(&item->urgent);
	urgency_queue_change(queue, item, urgency);
}

void urgency_queue_change(struct urgency_queue *queue, struct urgency_item *item, unsigned urgency)
{
	list_remove(&item->urgent);
	if (urgency >= 1 && urgency <= URGENCY_MAX)
		list_push(&queue->urgent[URGENCY_MAX - urgency], &item->urgent);
}

void urgency_queue_remove(struct urgency_item *item)
{
	list_remove(&item->link);
	list_remove(&item->urgent);
}

struct urgency_item *urgency_queue_take(struct urgency_queue *queue, bool newest_first)
{
	const struct link *list = queue->urgent, *end = list + URGENCY_MAX;
	struct urgency_item *item;

	while (list < end && list_empty(list))
		list++;
	if (list < end && ++queue->turn % FAIR_TURN != 0)
		item = LIST_ITEM(newest_first ? list->prev : list->next, struct urgency_item, urgent);
	else
		item = LIST_ITEM(newest_first ? queue->all.prev : queue->all.next, struct urgency_item, link);
	urgency_queue_remove(item);
	return item;
}
