/* SPDX-License-Identifier: Apache-2.0 */
/* Liveness: one fault at a time in an otherwise healthy cluster. The safety checkers run as always. In addition, each
 * fault has a limit for the elections that it may cause and for the longest pause between two commits. */
#include "sim.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FAULT_MS = 3000, SETTLE_MS = 1500, CATCH_UP_MS = 60000, MEAN_LATENCY_MS = 16 };

static unsigned voters;
static bool writing;
static int64_t idle_ms; /* added between two writes: some faults show only when heartbeats come in between */
static const char *fault_name;

/* Since the current fault began. */
static struct {
	int64_t last_commit_ms, longest_pause_ms, latency_sum_ms, commits;
} seen;

static void run_for(int64_t ms)
{
	int64_t until = now + ms;

	while (sim_next(until))
		;
	now = until;
}

/* The leader of the highest term. */
static struct node *leader_now(void)
{
	struct node *leader = NULL;

	for (unsigned i = 1; i <= voters; i++)
		if (nodes[i].up && nodes[i].role.role == CORE_LEADER && nodes[i].paused_until <= now &&
		    (leader == NULL || nodes[i].role.term > leader->role.term))
			leader = &nodes[i];
	return leader;
}

static struct node *other_than(const struct node *node)
{
	return &nodes[1 + (node->id + sim_rand(voters - 1)) % voters];
}

/* Each entry holds the time of its submission. */
static void client(struct node *nobody, void *arg, uint64_t number)
{
	struct node *leader = leader_now();
	struct core_submission submission, *one = &submission;

	(void)nobody, (void)arg, (void)number;
	sim_at(now + idle_ms + sim_between(5, 25), NULL, client, NULL, 0);
	if (leader == NULL || !writing)
		return;
	node_begin_turn(leader);
	submission.entry = entry_new(0, 0, ENTRY_COMMAND, &now, sizeof(now));
	list_init(&submission.link);
	if (core_submit(leader->core, &one, 1, NULL) == CODE_OK)
		list_remove(&submission.link);
	else
		entry_unref(submission.entry);
	node_turn(leader);
}

void gray_committed(const struct entry *entry)
{
	int64_t submitted_ms;

	if (entry->type != ENTRY_COMMAND)
		return;
	memcpy(&submitted_ms, entry->data, sizeof(submitted_ms));
	if (now - seen.last_commit_ms > seen.longest_pause_ms)
		seen.longest_pause_ms = now - seen.last_commit_ms;
	seen.last_commit_ms = now;
	seen.latency_sum_ms += now - submitted_ms;
	seen.commits++;
}

/* -- the faults -- */

static void block_between(const struct node *a, const struct node *b)
{
	net_block(a->id, b->id, true);
	net_block(b->id, a->id, true);
}

static void cut_outgoing(struct node *node)
{
	for (unsigned i = 1; i <= voters; i++)
		if (i != node->id)
			net_block(node->id, i, true);
}

static void cut_incoming(struct node *node)
{
	for (unsigned i = 1; i <= voters; i++)
		if (i != node->id)
			net_block(i, node->id, true);
}

static void cut_off(struct node *node)
{
	cut_outgoing(node);
	cut_incoming(node);
}

static void cut_from_leader(struct node *node)
{
	block_between(node, leader_now());
}

/* A firewall that rejects connections makes a healthy leader look dead to one follower. */
static void reject_leader(struct node *node)
{
	uint64_t leader = leader_now()->id;

	cut_from_leader(node);
	node_begin_turn(node);
	core_leader_died(node->core, leader);
	node_turn(node);
}

static void lose_packets(struct node *node)
{
	for (unsigned i = 1; i <= voters; i++) {
		net_lose(node->id, i, 300);
		net_lose(i, node->id, 300);
	}
}

static void freeze(struct node *node)
{
	node->paused_until = now + FAULT_MS;
}

static void kill_process(struct node *node)
{
	node_crash(node, false);
	course_report_death(node);
}

static void cut_power(struct node *node)
{
	node_crash(node, true);
}

static void hang_disk(struct node *node)
{
	node->disk_hangs_until = now + FAULT_MS;
}

static void slow_disk(struct node *node)
{
	node->disk_slow_until = now + FAULT_MS;
	node->disk_slow_ms = sim_between(100, 800);
}

static void handed_over(struct core_transfer *transfer, enum code code, const char *why)
{
	(void)transfer;
	if (code != CODE_OK)
		violation("%s: the transfer has failed: %s", fault_name, why);
}

static void hand_over(struct node *node)
{
	static struct core_transfer transfer;
	struct err err = { 0 };

	transfer = (struct core_transfer){ node_best_successor(node), handed_over };
	node_begin_turn(node);
	if (core_transfer(node->core, &transfer, &err) != CODE_OK)
		violation("%s: the transfer is refused: %s", fault_name, err.text);
	node_turn(node);
}

static void hang_disk_and_hand_over(struct node *node)
{
	node->disk_hangs_until = now + 1500 + FAULT_MS;
	run_for(500);
	hand_over(node);
	run_for(1000);
	if (leader_now() == NULL || leader_now() == node || node->role.leader != leader_now()->id)
		violation("%s: node %" PRIu64 " does not follow the new leader", fault_name, node->id);
}

static void roll_back(struct node *node)
{
	struct node_image *image = node_save(node);

	run_for(sim_between(50, 4000));
	node_crash(node, false);
	run_for(100); /* the entries that it has acknowledged are committed by now */
	node_restore(node, image);
	node_boot(node);
}

/* The copy is from before the node's last vote. */
static void roll_back_a_term(struct node *node)
{
	struct node_image *image = node_save(node);

	hand_over(leader_now());
	run_for(500);
	kill_process(node);
	run_for(500);
	node_restore(node, image);
	node_boot(node);
}

static const struct fault {
	const char *name;
	void (*begin)(struct node *node);
	bool at_leader;
	unsigned elections; /* at most, healing included. 0: no term rises, and writes stay fast */
	int64_t pause_ms;   /* at most */
} faults[] = {
	{ "leader killed", kill_process, true, 1, 300 },
	{ "leader frozen", freeze, true, 1, 1000 },
	{ "leader without power", cut_power, true, 1, 1000 },
	{ "leader cut off", cut_off, true, 1, 1000 },
	{ "leader cannot send", cut_outgoing, true, 1, 1000 },
	{ "leader cannot receive", cut_incoming, true, 1, 1500 },
	{ "leader's disk hangs", hang_disk, true, 0, 100 },
	{ "leader's disk is slow", slow_disk, true, 0, 100 },
	{ "leader's disk hangs, and it hands over", hang_disk_and_hand_over, true, 1, 150 },
	{ "follower killed", kill_process, false, 0, 100 },
	{ "follower frozen", freeze, false, 0, 100 },
	{ "follower without power", cut_power, false, 0, 100 },
	{ "follower cut off", cut_off, false, 0, 100 },
	{ "follower cannot send", cut_outgoing, false, 0, 100 },
	{ "follower cannot receive", cut_incoming, false, 0, 100 },
	{ "follower cut from the leader", cut_from_leader, false, 0, 100 },
	{ "follower rejected by the leader's firewall", reject_leader, false, 0, 100 },
	{ "follower loses packets", lose_packets, false, 0, 100 },
	{ "follower's disk hangs", hang_disk, false, 0, 100 },
	{ "follower's disk is slow", slow_disk, false, 0, 100 },
	{ "follower rolled back", roll_back, false, 0, 100 },
	{ "follower rolled back by a term", roll_back_a_term, false, 2, 300 },
};

/* -- one fault from beginning to end -- */

static bool has_recovered(void)
{
	struct node *leader = leader_now();

	for (unsigned i = 1; leader != NULL && i <= voters; i++) {
		struct core_status status;

		core_status(nodes[i].core, &status);
		if (status.recovering || status.now.leader != leader->id || status.durable + 5 < committed_last ||
		    nodes[i].state.triple.index + 5 < committed_last)
			return false;
		for (unsigned j = 0; &nodes[i] == leader && j < status.n_peers; j++)
			if (status.peers[j].match + 5 < committed_last)
				return false;
	}
	return leader != NULL;
}

static void heal(void)
{
	int64_t give_up_ms = now + CATCH_UP_MS;

	net_heal();
	for (unsigned i = 1; i <= voters; i++)
		if (!nodes[i].up)
			node_boot(&nodes[i]);
	do {
		if (now > give_up_ms)
			violation("%s: the cluster has not recovered", fault_name);
		run_for(SETTLE_MS);
	} while (!has_recovered());
}

static void try_fault(const struct fault *fault)
{
	struct node *leader = leader_now();
	uint64_t elections = counters.elections, term = leader->role.term;
	int64_t pause_ms = fault->pause_ms + 2 * idle_ms;

	fault_name = fault->name;
	if (options.verbose)
		printf("%8" PRId64 " %s\n", now, fault_name);
	memset(&seen, 0, sizeof(seen));
	seen.last_commit_ms = now;
	fault->begin(fault->at_leader ? leader : other_than(leader));
	run_for(FAULT_MS);
	if (fault->elections == 0 && seen.latency_sum_ms > MEAN_LATENCY_MS * seen.commits)
		violation("%s: a write takes %" PRId64 " ms", fault_name, seen.latency_sum_ms / seen.commits);
	heal();
	if (options.failovers)
		printf("%s: %" PRId64 " ms\n", fault_name, seen.longest_pause_ms);
	if (seen.longest_pause_ms > pause_ms || now - seen.last_commit_ms > pause_ms)
		violation("%s: no commit for %" PRId64 " ms", fault_name, seen.longest_pause_ms);
	if (counters.elections - elections > fault->elections)
		violation("%s: %" PRIu64 " elections", fault_name, counters.elections - elections);
	if (fault->elections == 0 && leader_now()->role.term != term)
		violation("%s: the term has risen", fault_name);
	counters.single_faults++;
}

/* Of five voters, three store some entries. The leader dies, and the second one loses the entries. It forms a majority
 * with the two that never had them, and only the third one can tell it that it must not vote. */
static void roll_back_without_leader(void)
{
	struct node *leader = leader_now(), *node[4];
	struct node_image *image;
	uint64_t elections = counters.elections;

	fault_name = "rollback while the leader is down";
	for (unsigned i = 0; i < 4; i++)
		node[i] = &nodes[1 + (leader->id + i) % voters];
	image = node_save(node[0]);
	run_for(100);
	cut_off(node[2]);
	cut_off(node[3]);
	run_for(500);
	writing = false;
	run_for(300);
	for (unsigned i = 0; i < 4; i++)
		net_reset(leader->id, node[i]->id);
	node_crash(leader, true);
	node_crash(node[0], false);
	node_restore(node[0], image);
	net_heal();
	block_between(node[1], node[2]);
	block_between(node[1], node[3]);
	writing = true;
	run_for(sim_between(0, 1000));
	node_boot(node[0]);
	run_for(FAULT_MS);
	if (counters.elections != elections)
		violation("%s: a node without the acknowledged entries was elected", fault_name);
	node_crash(node[0], false); /* it must remember the rollback without the third one */
	block_between(node[1], node[0]);
	node_boot(node[0]);
	run_for(2 * FAULT_MS);
	if (counters.elections != elections)
		violation("%s: a restart has made a node forget the rollback", fault_name);
	heal();
}

void gray_run(void)
{
	enum { FAULTS = sizeof(faults) / sizeof(faults[0]) };
	uint64_t first = sim_rand(FAULTS);

	voters = options.seed % 2 == 1 ? 3 : 5;
	idle_ms = options.seed % 3 == 1 && !options.failovers ? 110 : 0;
	course_found(voters);
	if (sim_chance(500))
		course_checkpoints();
	writing = true;
	fault_name = "start";
	sim_at(now, NULL, client, NULL, 0);
	heal();
	for (unsigned i = 0; i < FAULTS; i++) {
		run_for(sim_between(0, 100));
		try_fault(&faults[options.failovers ? i % 2 : (first + i) % FAULTS]);
	}
	if (voters == 5 && !options.failovers)
		roll_back_without_leader();
}
