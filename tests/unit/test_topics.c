/* SPDX-License-Identifier: Apache-2.0 */
/* No change that an agent's sync would show goes by without one of the agent's topics. */
#include "lib/store_model.h"
#include "store/current_file.h"
#include "store/topics.h"

#include <stdlib.h>
#include <string.h>

struct heard {
	struct buf topics, shown;
};

static enum code add_entry(struct span blob, uint32_t, void *out, struct err *err __attribute__((unused)))
{
	buf_hex(out, blob.data, blob.len);
	return CODE_OK;
}

static enum code add_bundle(uint64_t seq __attribute__((unused)), const char *td __attribute__((unused)), struct span blob, void *out,
			    struct err *err)
{
	return add_entry(blob, 0, out, err);
}

static bool meet(const struct buf *a, const struct buf *b)
{
	for (size_t i = 0; i < topics_count(a); i++)
		for (size_t k = 0; k < topics_count(b); k++)
			if (topics_at(a, i) == topics_at(b, k))
				return true;
	return false;
}

/* As a watch does it, the topics are looked up only when one of them has come. True: the agent was left alone. */
static bool check_agent(struct model *m, unsigned n, struct heard *heard, const struct buf *changed)
{
	const char *id = model_id(m, model_agent_path(n));
	struct view *view = state_view(&m->s);
	struct err err = { 0 };
	OWN_BUF shown = { 0 };

	buf_printf(&shown, "%d %d ", m->agents[n].there, m->agents[n].banned);
	CHECK_CODE(view_authorized_blobs(view, id, 0, add_entry, &shown, &err), CODE_OK);
	CHECK_CODE(view_bundles(view, 0, 0, add_bundle, &shown, &err), CODE_OK);
	if (heard->topics.len > 0 && !meet(&heard->topics, changed)) {
		CHECK_STR(buf_text(&shown), buf_text(&heard->shown));
		return true;
	}
	heard->topics.len = heard->shown.len = 0;
	buf_append(&heard->shown, shown.data, shown.len);
	CHECK_CODE(view_authorized_topics(view, id, 0, &heard->topics, &err), CODE_OK);
	return false;
}

static void run(uint64_t seed, int steps)
{
	struct model *m = calloc(1, sizeof *m);
	struct heard heard[AGENTS] = { 0 };
	uint64_t cursor = 0;
	int quiet = 0;

	model_seed(seed);
	state_begin(&m->s);
	m->s.now_ms = INT64_C(1000) * 10000;
	m->arena = m->s.arena;
	for (int i = 0; i < steps; i++) {
		OWN_BUF changed = { 0 };

		model_step(m);
		topics_since(&cursor, &changed);
		for (unsigned n = 0; n < AGENTS; n++)
			quiet += check_agent(m, n, &heard[n], &changed);
	}
	CHECK(quiet > steps * AGENTS / 2);
	for (unsigned n = 0; n < AGENTS; n++) {
		buf_done(&heard[n].topics);
		buf_done(&heard[n].shown);
	}
	state_end(&m->s);
	free(m);
}

TEST(no_random_change_is_missed)
{
	uint64_t first = test_seed();

	for (uint64_t seed = first; seed < first + 5; seed++)
		run(seed, 400);
}

static void check_all_are_told(uint64_t *cursor)
{
	OWN_BUF changed = { 0 };

	topics_since(cursor, &changed);
	CHECK_NUM(topics_count(&changed), 1);
	CHECK_NUM(topics_at(&changed, 0), TOPIC_ALL);
}

TEST(a_flood_and_another_file_concern_all)
{
	OWN_STRUCT(seat) seat = seat_new("/nonexistent/one");
	struct buf flood = { 0 };
	uint64_t cursor = 0;

	for (uint64_t topic = 1; topic < 100000; topic++)
		topics_add(&flood, topic);
	topics_publish(&flood);
	check_all_are_told(&cursor);
	seat_move(seat, "/nonexistent/two");
	check_all_are_told(&cursor);
}
