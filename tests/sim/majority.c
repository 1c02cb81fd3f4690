/* SPDX-License-Identifier: Apache-2.0 */
/* Checks Raft's promise of progress: any running majority commits.
 *
 * The promise is most at risk while a configuration change is in flight, and a run whose nodes always return cannot
 * break it. So the run forks whenever a node's configuration changes. The child loses a minority for good, heals all
 * other faults, and must commit a new write. The parent continues as if nothing had happened. */
#include "sim.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
	CONFS_MAX = 256,
	SETTLE_MS = 400, /* what was in flight at the fork proves nothing */
	LIMIT_MS = 25000,
	VICTIM_TRIES = 6,
};

/* The configurations that may still take effect. */
struct candidates {
	struct conf confs[CONFS_MAX];
	unsigned n;
};

static bool is_due;

void majority_note_change(void)
{
	is_due = true;
}

static void add_candidate(struct candidates *all, const struct conf *conf)
{
	if (all->n == CONFS_MAX)
		violation("more than %d configuration changes are in flight", CONFS_MAX);
	all->confs[all->n++] = *conf;
}

static void add_unapplied(struct candidates *all, const struct node *node)
{
	struct core_status status;
	struct conf conf;

	for (size_t i = 0; node->exists && i < node->log_n; i++) {
		const struct entry *entry = node->log[i];

		if (entry->type == ENTRY_CHANGE && entry->index > committed_last &&
		    conf_decode(entry->data, entry->len, &conf, NULL) == CODE_OK)
			add_candidate(all, &conf);
	}
	if (!node->up)
		return;
	core_status(node->core, &status);
	if (status.conf_index > committed_last)
		add_candidate(all, &status.conf);
}

/* `lost` has a bit for each node ID. */
static bool leaves_majority(const struct candidates *all, unsigned lost)
{
	for (const struct conf *conf = all->confs; conf < all->confs + all->n; conf++) {
		unsigned left = 0;

		for (unsigned i = 0; i < conf->n; i++) {
			uint64_t id = conf->servers[i].id;

			left += conf->servers[i].role == CONF_VOTER && (lost >> id & 1) == 0 && nodes[id].exists;
		}
		if (left <= conf_voters(conf) / 2)
			return false;
	}
	return true;
}

/* The leaders come first, because only the loss of a leader needs an election. */
static unsigned choose_minority(const struct candidates *all)
{
	unsigned lost = 0;

	for (unsigned id = 1; id <= NODES; id++)
		if (nodes[id].up && nodes[id].role.role == CORE_LEADER && leaves_majority(all, lost | 1u << id))
			lost |= 1u << id;
	for (int i = 0; i < VICTIM_TRIES; i++) {
		unsigned id = 1 + (unsigned)sim_rand(NODES);

		if (nodes[id].exists && leaves_majority(all, lost | 1u << id))
			lost |= 1u << id;
	}
	return lost;
}

static void describe_survivors(struct buf *out)
{
	for (const struct node *node = &nodes[1]; node <= &nodes[NODES]; node++) {
		struct core_status status;

		if (!node->up)
			continue;
		core_status(node->core, &status);
		buf_printf(out, "\n  node %" PRIu64 ": term %" PRIu64 ", last index %" PRIu64 ", voters", node->id,
			   status.now.term, status.last);
		for (unsigned i = 0; i < status.conf.n; i++)
			if (status.conf.servers[i].role == CONF_VOTER)
				buf_printf(out, " %" PRIu64, status.conf.servers[i].id);
	}
}

static void require_progress(const struct candidates *all)
{
	unsigned lost = choose_minority(all);
	int64_t began = now, deadline;
	OWN_BUF survivors = { 0 };
	uint64_t before;

	for (struct node *node = &nodes[1]; node <= &nodes[NODES]; node++) {
		if ((lost >> node->id & 1) == 0)
			continue;
		if (node->up)
			node_crash(node, true);
		node->exists = false;
	}
	deadline = began + LIMIT_MS;
	options.fault_ms = deadline; /* the clients write until then */
	options.verbose = false;
	course_heal();
	while (sim_next(began + SETTLE_MS))
		;
	before = acked;
	while (acked == before && sim_next(deadline))
		;
	if (acked > before)
		return;
	describe_survivors(&survivors);
	violation("a running majority has committed nothing since the other nodes were lost at %" PRId64 " ms:%s",
		  began, buf_text(&survivors));
}

void majority_check(void)
{
	static struct candidates all;
	int status;
	pid_t child;

	if (!is_due || committed_last == 0)
		return;
	is_due = false;
	all.n = 0;
	add_candidate(&all, &committed_triple(committed_last)->conf);
	for (unsigned id = 1; id <= NODES; id++)
		add_unapplied(&all, &nodes[id]);
	if (all.confs[0].n < 2 || !leaves_majority(&all, 0))
		return;
	fflush(stdout);
	child = fork();
	if (child == 0) {
		require_progress(&all);
		_exit(0);
	}
	if (child < 0 || waitpid(child, &status, 0) != child)
		abort();
	if (status != 0)
		_exit(WIFEXITED(status) ? WEXITSTATUS(status) : 2);
	counters.minorities++;
}
