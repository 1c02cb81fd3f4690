/* SPDX-License-Identifier: Apache-2.0 */
/* Three replicas in one process, over real links: founding, joining, the growth from one voter, forwarded changes, confirmed
 * reads, the leader's end and return. Removal ends a process, so it is tested from outside (tests/e2e). */
#include "lib/trio.h"

#include "raft/second_voter.h"

TEST(three_nodes_hold_what_any_of_them_was_told)
{
	struct trio trio;

	make_trio(&trio);
	for (int i = 0; i < 30; i++)
		run(&(struct errand){ .replica = trio.nodes[i % NODES].replica, .fn = make_entry, .n = 1 + i });
	for (int i = 0; i < NODES; i++) {
		run(&(struct errand){ .replica = trio.nodes[i].replica, .fn = barrier });
		CHECK_NUM(count(&trio.nodes[i]), 31);
	}
	end_trio(&trio);
}

static void hurried_barrier(struct errand *errand)
{
	snprintf(errand->text, sizeof errand->text, "%s",
		 code_name(replica_barrier(errand->replica, clock_mono_ms() + 500, &errand->err)));
	errand->code = CODE_OK;
}

TEST(a_confirmed_read_waits_until_this_node_has_applied_it)
{
	struct errand read = { .fn = hurried_barrier };
	struct server *behind;
	struct trio trio;
	int leader;

	make_trio(&trio);
	leader = await_leader(&trio);
	behind = &trio.nodes[(leader + 1) % NODES];
	stand_still(behind, true);
	run(&(struct errand){ .replica = trio.nodes[leader].replica, .fn = make_entry, .n = 1 });
	read.replica = behind->replica;
	run(&read);
	CHECK_STR(read.text, code_name(CODE_UNAVAILABLE));
	stand_still(behind, false);
	run(&(struct errand){ .replica = behind->replica, .fn = barrier });
	CHECK_NUM(count(behind), 2);
	end_trio(&trio);
}

/* Sends method `n` to member 2, with a body that is not a protobuf message.
 * The sender itself refuses a method without a rule, so such a request gets no answer. */
static void send_malformed(struct errand *errand)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct link_answer answer;
	struct err err = { 0 };
	enum code rc;

	do
		rc = link_ask(errand->replica->links, 2, (uint8_t)errand->n,
			      (struct span){ (const uint8_t *)"\xff", 1 }, clock_mono_ms() + WAIT_MS, arena, &answer,
			      &err);
	while (answer.outcome != LINK_ANSWERED && rc != CODE_UNIMPLEMENTED && task_sleep(20) == CODE_OK);
	snprintf(errand->text, sizeof errand->text, "%s: %.100s", code_name(rc), err.text);
	errand->code = CODE_OK;
}

TEST(a_peer_rpc_that_is_unknown_or_malformed_gets_an_error)
{
	static const struct {
		int method;
		const char *text;
	} cases[] = {
		{ 0, "Unimplemented: this version does not support peer request type 0" },
		{ 29, "Unimplemented: this version does not support peer request type 29" },
		{ 200, "Unimplemented: this version does not support peer request type 200" },
		{ METHOD_COPY, "InvalidArgument: malformed request" },
		{ METHOD_HOLDS, "InvalidArgument: malformed request" },
		{ METHOD_REMOVE, "InvalidArgument: malformed request" },
		{ METHOD_JOIN, "InvalidArgument: malformed join request" },
		{ REPLICA_SIGN, "Unavailable: this node has not started yet" },
	};
	struct trio trio;

	make_trio(&trio);
	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		struct errand errand = { .replica = trio.nodes[0].replica, .fn = send_malformed, .n = cases[i].method };

		run(&errand);
		CHECK_STR(errand.text, cases[i].text);
	}
	end_trio(&trio);
}

TEST(an_answer_about_what_a_joiner_held_says_nothing_about_what_it_holds)
{
	const struct second_voter_snapshot none = { .here = false }, first = { .here = true, .attempt = 15 },
					   second = { .here = true, .attempt = 17 };
	Pb__SwitchAnswer no = PB__SWITCH_ANSWER__INIT, under_way = no, switched = no, grown = no;

	under_way.under_way = switched.switched = grown.grown = true;
	CHECK_NUM(second_voter_decide(none, none, &no), SECOND_VOTER_DISCARD);
	CHECK_NUM(second_voter_decide(none, none, &grown), SECOND_VOTER_TAKEN);
	CHECK_NUM(second_voter_decide(none, none, &switched),
		  SECOND_VOTER_DISCARD); /* with a copy that is not here any more */
	CHECK_NUM(second_voter_decide(first, first, &under_way), SECOND_VOTER_WAIT);
	CHECK_NUM(second_voter_decide(first, first, &switched), SECOND_VOTER_SWITCHED);
	CHECK_NUM(second_voter_decide(first, first, &no), SECOND_VOTER_DISCARD);
	CHECK_NUM(second_voter_decide(none, first, &no),
		  SECOND_VOTER_WAIT); /* asked before it came: that copy may be what both stand on by now */
	CHECK_NUM(second_voter_decide(first, second, &no), SECOND_VOTER_WAIT);
	CHECK_NUM(second_voter_decide(first, second, &switched), SECOND_VOTER_WAIT);
}

/* A start that fails ends cleanly, and says why. */
TEST(a_token_of_nobody_is_refused)
{
	struct server node;

	make_node(&node, 2);
	node.token = "join1.none";
	start(&node);
	CHECK_NUM(pthread_join(node.thread, NULL), 0);
	CHECK(node.code != CODE_OK);
	CHECK(strstr(node.err.text, "token") != NULL);
	node_close(node.home);
}

/* What becomes of one entry: its text if it was refused, "" if it was made. */
static void try_entry(struct errand *errand)
{
	make_entry(errand);
	snprintf(errand->text, sizeof errand->text, "%s", errand->code == CODE_OK ? "" : errand->err.text);
	errand->code = CODE_OK;
}

static void hurried_entry(struct errand *errand)
{
	propose_entry(errand, 2000); /* the Raft loop must submit the change before this deadline */
	snprintf(errand->text, sizeof errand->text, "%s", errand->err.text);
	errand->code = CODE_OK;
}

/* Who has given up may be gone, and its loop with it. */
TEST(an_outcome_that_nobody_waits_for_is_told_to_nobody)
{
	struct errand hurried = { .fn = hurried_entry, .n = 1 };
	struct server node;

	make_node(&node, 1);
	start(&node);
	started(&node);
	stand_still(&node, true);
	hurried.replica = node.replica;
	run(&hurried);
	CHECK(strstr(hurried.text, "outcome unknown") != NULL);
	stand_still(&node, false);
	run(&(struct errand){ .replica = node.replica, .fn = make_entry, .n = 2 });
	CHECK_NUM(count(&node), 2);
	stop(&node);
	node_close(node.home);
}

/* Makes entries through it until one has that fate. */
static void try_until(struct server *node, int *made, const char *fate)
{
	int64_t end_ms = clock_mono_ms() + WAIT_MS;
	struct errand errand;

	do {
		CHECK(clock_mono_ms() < end_ms);
		errand = (struct errand){ .replica = node->replica, .fn = try_entry, .n = *made };
		run(&errand);
		*made += errand.text[0] == '\0';
	} while (strcmp(errand.text, fate) != 0);
}

TEST(with_too_little_room_on_most_disks_every_node_says_so_and_nothing_is_changed)
{
	struct trio trio;
	int made = 1;

	make_trio(&trio);
	fault_number_set("log.room", 100);
	for (int i = 0; i < NODES; i++) {
		try_until(&trio.nodes[i], &made,
			  "a majority of the voters have no disk space for the Raft log: nothing was changed");
		run(&(struct errand){ .replica = trio.nodes[i].replica, .fn = barrier }); /* reads go on */
	}
	fault_number_set("log.room", 65535);
	for (int i = 0; i < NODES; i++)
		try_until(&trio.nodes[i], &made, "");
	for (int i = 0; i < NODES; i++) {
		run(&(struct errand){ .replica = trio.nodes[i].replica, .fn = barrier });
		CHECK_NUM(count(&trio.nodes[i]), made);
	}
	end_trio(&trio);
}

struct watcher {
	struct replica *replica;
	atomic_bool over;
	unsigned looks;
	const char *why;
};

/* Entries are only ever made: a view that shows fewer than an earlier one is of a file that had been left. */
static void *watch(void *arg)
{
	struct watcher *w = arg;
	struct err err = { 0 };
	struct reader *reader;
	uint64_t least = 0, n = 0;

	if (replica_reader(w->replica, &reader, &err) != CODE_OK)
		w->why = "no reader";
	while (w->why == NULL && !atomic_load(&w->over)) {
		struct replica_status status;
		struct view *view;

		replica_status(w->replica, &status);
		if (view_open(reader, &view, &err) != CODE_OK || view_entry_count(view, NULL, &n, &err) != CODE_OK)
			w->why = "no view";
		else if (view_revision(view) < status.applied)
			w->why = "a view is older than the index that counts as applied";
		else if (n < least)
			w->why = "entries are gone";
		if (w->why == NULL)
			view_close(view);
		least = n;
		w->looks++;
	}
	reader_close(reader);
	return NULL;
}

TEST(V11_a_member_that_lags_takes_a_copy_under_those_who_read)
{
	enum { MADE = 60, WATCHERS = 2 };
	OWN_STRUCT(arena) arena = arena_new();
	struct watcher watchers[WATCHERS];
	pthread_t threads[WATCHERS];
	struct trio trio;
	struct server *late;
	char former[256];
	int leader;

	fault_number_set("log.trailing", 5);
	fault_number_set("state.checkpoint", 4);
	make_trio(&trio);
	leader = await_leader(&trio);
	late = &trio.nodes[(leader + 1) % NODES];
	snprintf(former, sizeof former, "%s", replica_state_path(late->replica, arena));
	stop(late);
	for (int i = 1; i <= MADE; i++)
		run(&(struct errand){ .replica = trio.nodes[leader].replica, .fn = make_entry, .n = i });
	start(late);
	started(late);
	for (int i = 0; i < WATCHERS; i++) {
		watchers[i] = (struct watcher){ .replica = late->replica };
		CHECK_NUM(pthread_create(&threads[i], NULL, watch, &watchers[i]), 0);
	}
	run(&(struct errand){ .replica = late->replica, .fn = barrier });
	CHECK_NUM(count(late), MADE + 1);
	run(&(struct errand){ .replica = late->replica, .fn = make_entry, .n = MADE + 1 });
	CHECK_NUM(count(late), MADE + 2);
	CHECK(strcmp(former, replica_state_path(late->replica, arena)) != 0);
	for (int i = 0; i < WATCHERS; i++) {
		atomic_store(&watchers[i].over, true);
		CHECK_NUM(pthread_join(threads[i], NULL), 0);
		if (watchers[i].why != NULL)
			fail_msg("%s", watchers[i].why);
		CHECK(watchers[i].looks > 0);
	}
	for (int64_t end_ms = clock_mono_ms() + WAIT_MS; access(former, F_OK) == 0; usleep(10000))
		CHECK(clock_mono_ms() < end_ms);
	end_trio(&trio);
	fault_number_set("log.trailing", 50000);
	fault_number_set("state.checkpoint", 1024);
}

/* V17: one of the known members serves the trust domain, one does not answer, one is this node itself. */
TEST(v17_a_known_member_that_serves_forbids_a_founding)
{
	struct server node, second;
	char nobody[32], want[128];
	const char *known[3];

	make_node(&node, 1);
	start(&node);
	started(&node);
	make_node(&second, 1);
	snprintf(nobody, sizeof nobody, "127.0.0.1:%d", free_port());
	known[0] = second.address;
	known[1] = nobody;
	known[2] = node.address;
	second.config.known_members.items = known;
	second.config.known_members.n = 3;
	for (int i = 0; i < 2; i++) { /* nor at the next try */
		start(&second);
		CHECK_NUM(pthread_join(second.thread, NULL), 0);
		CHECK_NUM(second.code, CODE_FAILED_PRECONDITION);
		snprintf(want, sizeof want, "the known member at %s ('n1') already serves trust domain \"example.org\"",
			 node.address);
		CHECK(strstr(second.err.text, want) != NULL);
	}
	second.founds = false; /* what was refused left nothing that starts by itself */
	start(&second);
	CHECK_NUM(pthread_join(second.thread, NULL), 0);
	CHECK_NUM(second.code, CODE_FAILED_PRECONDITION);
	CHECK(strstr(second.err.text, "-bootstrap") != NULL && strstr(second.err.text, "-join TOKEN") != NULL);
	stop(&node);
	second.founds = true;
	start(&second);
	started(&second);
	stop(&second);
	node_close(node.home);
	node_close(second.home);
}

TEST(the_leader_goes_comes_back_and_leads_again)
{
	struct trio trio;
	struct server *former;
	int leader;

	make_trio(&trio);
	leader = await_leader(&trio);
	former = &trio.nodes[leader];
	stop(former);
	for (int i = 1; i < NODES; i++)
		run(&(struct errand){ .replica = trio.nodes[(leader + i) % NODES].replica, .fn = make_entry, .n = i });
	start(former);
	started(former);
	run(&(struct errand){ .replica = former->replica, .fn = barrier });
	CHECK_NUM(count(former), 3);
	run(&(struct errand){ .replica = former->replica, .fn = transfer, .name = former->name });
	for (int64_t end_ms = clock_mono_ms() + WAIT_MS; await_leader(&trio) != leader; usleep(10000))
		CHECK(clock_mono_ms() < end_ms); /* the one before may not have heard of it yet */
	end_trio(&trio);
}

static void await_no_leader(struct server *node)
{
	for (int64_t end_ms = clock_mono_ms() + WAIT_MS;; usleep(10000)) {
		struct replica_view view;

		replica_view(node->replica, &view);
		if (!view.hears_leader && !view.is_leader)
			return;
		CHECK(clock_mono_ms() < end_ms);
	}
}

static atomic_bool raft_loop_frozen;

static void freeze(struct message *message __attribute__((unused)))
{
	while (atomic_load(&raft_loop_frozen))
		usleep(10000);
}

static void *run_in_thread(void *errand)
{
	run(errand);
	return NULL;
}

TEST(a_change_that_the_next_leader_overwrites_is_applied_once)
{
	struct message frozen = { .deliver = freeze };
	struct errand change = { .fn = make_entry, .n = 1 };
	struct server *former, *others[2];
	struct trio trio;
	pthread_t thread;
	int leader;

	make_trio(&trio);
	leader = await_leader(&trio);
	former = &trio.nodes[leader];
	for (int i = 0; i < 2; i++) {
		others[i] = &trio.nodes[(leader + 1 + i) % NODES];
		stop(others[i]);
	}
	/* The leader appends the change to its own log, and then steps down for lack of a quorum. */
	change.replica = former->replica;
	CHECK_NUM(pthread_create(&thread, NULL, run_in_thread, &change), 0);
	await_no_leader(former);

	atomic_store(&raft_loop_frozen, true);
	loop_post(former->replica->loop, &frozen);
	for (int i = 0; i < 2; i++)
		start(others[i]);
	for (int i = 0; i < 2; i++)
		started(others[i]);
	run(&(struct errand){ .replica = others[0]->replica, .fn = make_entry, .n = 2 });
	CHECK_NUM(count(others[0]), 2);

	atomic_store(&raft_loop_frozen, false);
	CHECK_NUM(pthread_join(thread, NULL), 0);
	for (int i = 0; i < NODES; i++) {
		run(&(struct errand){ .replica = trio.nodes[i].replica, .fn = barrier });
		CHECK_NUM(count(&trio.nodes[i]), 3);
	}
	end_trio(&trio);
}

static void rotate_within(struct errand *errand, int64_t wait_ms)
{
	int64_t deadline_ms = clock_mono_ms() + wait_ms;
	struct replica_peer_key key = { 0 };

	errand->code = replica_rotate_key(errand->replica, errand->n == 1, deadline_ms, &key, &errand->err);
	snprintf(errand->text, sizeof errand->text, "%s", errand->code == CODE_OK ? key.pending : errand->err.text);
	errand->code = CODE_OK;
}

static void rotate(struct errand *errand)
{
	rotate_within(errand, WAIT_MS);
}

static void hurried_rotate(struct errand *errand)
{
	rotate_within(errand, 4000);
}

static size_t pins_of(struct server *node, const char *name)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster;
	struct err err = { 0 };

	CHECK_CODE(replica_cluster(node->replica, arena, &cluster, &err), CODE_OK);
	for (size_t i = 0; i < cluster.n; i++)
		if (strcmp(cluster.members[i].name, name) == 0)
			return cluster.members[i].n_pins;
	return 0;
}

SLOW_TEST(v19_a_former_key_counts_until_all_know_the_new_one)
{
	struct errand errand = { .fn = rotate };
	struct trio trio;

	make_trio(&trio);
	errand.replica = trio.nodes[1].replica;
	run(&errand);
	CHECK_STR(errand.text, "");
	CHECK_NUM(pins_of(&trio.nodes[1], "n2"), 1);
	stop(&trio.nodes[2]);
	await_leader(&trio);
	run(&errand);
	CHECK_STR(errand.text, "n3");
	CHECK_NUM(pins_of(&trio.nodes[1], "n2"), 2);
	errand.fn = hurried_rotate;
	run(&errand); /* a second one waits, then says for whom */
	CHECK(strstr(errand.text, "waiting for n3 to apply the new key") != NULL);
	CHECK_NUM(pins_of(&trio.nodes[1], "n2"), 2);
	errand.fn = rotate;
	errand.n = 1;
	run(&errand);
	CHECK_STR(errand.text, "");
	CHECK_NUM(pins_of(&trio.nodes[1], "n2"), 1);
	start(&trio.nodes[2]);
	started(&trio.nodes[2]);
	run(&(struct errand){ .replica = trio.nodes[2].replica, .fn = barrier });
	for (int64_t end_ms = clock_mono_ms() + WAIT_MS; pins_of(&trio.nodes[2], "n2") != 1; usleep(10000))
		CHECK(clock_mono_ms() < end_ms); /* the table follows the state */
	end_trio(&trio);
}

enum { BOTH = 8 };

struct crowd {
	struct errand each[2 * BOTH];
	struct loop *loop;
	atomic_int given_up, left;
};

static struct crowd crowd;

static void one_of_the_crowd(void *arg)
{
	struct errand *errand = arg;

	propose_entry(errand, errand->n % 2 == 0 ? 300 : WAIT_MS);
	atomic_fetch_add(&crowd.given_up, errand->n % 2 == 0);
	if (atomic_fetch_sub(&crowd.left, 1) == 1)
		loop_stop(crowd.loop);
}

static void *run_crowd(void *arg)
{
	crowd.loop = loop_new("crowd");
	atomic_store(&crowd.left, 2 * BOTH);
	for (int i = 0; i < 2 * BOTH; i++) {
		crowd.each[i] = (struct errand){ .replica = arg, .n = i };
		CHECK(task_spawn(crowd.loop, "one", one_of_the_crowd, &crowd.each[i]) != NULL);
	}
	loop_run(crowd.loop);
	loop_free(crowd.loop);
	return NULL;
}

/* V7: what no leader has taken is not unknown. Those who wait on, in the same parcel, are served. */
TEST(v7_a_change_that_nobody_took_was_not_made)
{
	struct trio trio;
	pthread_t thread;

	make_trio(&trio);
	stop(&trio.nodes[1]);
	stop(&trio.nodes[2]);
	await_no_leader(&trio.nodes[0]);
	CHECK_NUM(pthread_create(&thread, NULL, run_crowd, trio.nodes[0].replica), 0);
	for (int64_t end_ms = clock_mono_ms() + WAIT_MS; atomic_load(&crowd.given_up) < BOTH; usleep(10000))
		CHECK(clock_mono_ms() < end_ms);
	start(&trio.nodes[1]);
	started(&trio.nodes[1]);
	CHECK_NUM(pthread_join(thread, NULL), 0);
	for (int i = 0; i < 2 * BOTH; i++) {
		if (i % 2 == 0)
			CHECK_STR(crowd.each[i].err.text,
				  "the deadline passed while the change was still queued: nothing was changed");
		else
			CHECK_NUM(crowd.each[i].code, CODE_OK);
	}
	CHECK_NUM(count(&trio.nodes[0]), 1 + BOTH);
	start(&trio.nodes[2]);
	started(&trio.nodes[2]);
	end_trio(&trio);
}
