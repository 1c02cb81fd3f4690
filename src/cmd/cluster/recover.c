/* SPDX-License-Identifier: Apache-2.0 */
/* `cluster recover` (peers.md "Commands"): offline, on a data directory whose server is stopped. */
#include "cmd/commands.h"

#include "base/log.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "raft/offline.h"

#include <inttypes.h>
#include <stdio.h>

struct recover_options {
	struct cli_flags cli;
	struct strings data_dirs;
	bool dry_run, yes;
};

/* --- what each directory holds --- */

/* In the order of consensus: who would be elected. */
static bool is_further(const struct offline_about *a, const struct offline_about *b)
{
	return a->last_term != b->last_term ? a->last_term > b->last_term : a->last > b->last;
}

static void print_about(const struct offline_about *about)
{
	printf("Data directory   : %s\n", about->data_dir);
	printf("Node             : %s (member %" PRIu64 " of cluster %s, epoch %" PRIu64 ")\n",
	       about->name[0] == '\0' ? "-" : about->name, about->member, about->cluster_id, about->epoch);
	printf("Trust domain     : %s\n", about->trust_domain);
	printf("Voters           : %u (%s)\n", about->n_voters, about->voters);
	printf("State            : revision %" PRIu64 "\n", about->applied);
	printf("Log              : up to revision %" PRIu64 " (term %" PRIu64 ")\n", about->last, about->last_term);
}

static void put_about(struct buf *out, const struct offline_about *about)
{
	json_write_object(out, J_STR("data_dir", about->data_dir), J_STR("name", about->name),
			  J_NUM("member", about->member), J_STR("cluster_id", about->cluster_id),
			  J_NUM("epoch", about->epoch), J_STR("trust_domain", about->trust_domain),
			  J_NUM("voters", about->n_voters), J_STR("voter_names", about->voters),
			  J_NUM("applied", about->applied), J_NUM("last", about->last),
			  J_NUM("last_term", about->last_term), J_BOOL("alone", about->alone));
}

static void print_outlook(const struct offline_about *best, size_t n)
{
	if (n > 1)
		printf("\n%s has the most recent Raft log. Recover only that data directory.\n", best->data_dir);
	if (best->alone) {
		printf("\nThis node is already a single-node cluster and needs no recovery. Start the server.\n");
		return;
	}
	printf("\nRecovery would make this node a single-node cluster (epoch %" PRIu64
	       ") and apply its whole Raft log.\nAll other members would be removed permanently.\n"
	       "May be lost           : what other members committed after revision %" PRIu64 "\n"
	       "May come back         : what was written up to that revision but never acknowledged to a client\n"
	       "Agents                : those that renewed after that revision keep working; those that first "
	       "attested after it must attest again\n"
	       "Tokens                : join tokens and cluster tokens are revoked\n",
	       best->epoch + 1, best->last);
}

static enum code dry_run(struct cli *cli, const struct recover_options *o, struct err *err)
{
	struct offline_about best = { 0 };
	OWN_BUF all = { 0 };

	for (size_t i = 0; i < o->data_dirs.n; i++) {
		struct offline_about about;

		TRY(offline_look(o->data_dirs.items[i], cli->arena, &about, err));
		if (i == 0 || is_further(&about, &best))
			best = about;
		put_about(&all, &about);
		if (cli_json(cli))
			continue;
		printf("%s", i == 0 ? "" : "\n");
		print_about(&about);
	}
	if (cli_json(cli))
		print_object(stdout, J_STR("furthest", best.data_dir), J_NUM("epoch", best.epoch + !best.alone),
			     J_ARRAY("directories", J_FROM(&all)));
	else
		print_outlook(&best, o->data_dirs.n);
	return CODE_OK;
}

/* --- doing it --- */

static enum code ask(const struct offline_about *about, struct arena *arena, struct err *err)
{
	print_about(about);
	print_outlook(about, 1);
	return terminal_confirm(arena_printf(arena, "data directory %s", about->data_dir), about->trust_domain,
				"A recovery cannot be undone. It excludes all other members, and stops those that "
				"still run, even if they have a quorum.",
				err);
}

static void print_recovered(const struct cli *cli, const struct offline_about *before,
			    const struct restore_report *report, uint64_t epoch, uint64_t revision)
{
	if (cli_json(cli)) {
		print_object(stdout, J_STR("name", before->name), J_STR("cluster_id", before->cluster_id),
			     J_NUM("epoch", epoch), J_NUM("revision", revision), J_NUM("entries", report->entries),
			     J_NUM("agents", report->agents), J_NUM("agents_marked", report->marked),
			     J_NUM("tokens_withdrawn", report->tokens), J_NUM("members_removed", report->members),
			     J_NUM("last", before->last), J_STR("data_dir", before->data_dir));
		return;
	}
	printf("Recovered        : %s is now a single-node cluster, epoch %" PRIu64 ", revision %" PRIu64 "\n",
	       before->name[0] == '\0' ? before->data_dir : before->name, epoch, revision);
	printf("Entries          : %" PRIu64 "\n", report->entries);
	printf("Agents           : %" PRIu64 " (%" PRIu64
	       " may present one SVID that is newer than the recovered state)\n",
	       report->agents, report->marked);
	printf("Withdrawn        : %" PRIu64 " join tokens, and all cluster tokens\n", report->tokens);
	printf("Removed          : %" PRIu64 " members; run `" NAME " reset -force` on each before it rejoins\n",
	       report->members);
	printf("May be lost      : what other members committed after revision %" PRIu64 "\n", before->last);
	printf("Now start the server, then add nodes with `" NAME " cluster token`\n");
}

static enum code run_recover(struct cli *cli, const void *options, struct err *err)
{
	const struct recover_options *o = options;
	struct offline_about about;
	struct restore_report report;
	uint64_t epoch, revision;

	log_set_level(LOG_ERROR); /* standard output is the report's */
	if (o->data_dirs.n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-dataDir is required: the data directory of the surviving node");
	if (o->dry_run)
		return dry_run(cli, o, err);
	if (o->data_dirs.n > 1)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"only one node can be recovered: pass a single -dataDir, or add -dry-run to compare several");
	TRY(offline_look(o->data_dirs.items[0], cli->arena, &about, err));
	if (!o->yes && !about.alone)
		TRY(ask(&about, cli->arena, err));
	TRY(BUSY("Recovering", offline_recover(about.data_dir, cli->arena, &report, &epoch, &revision, err)));
	print_recovered(cli, &about, &report, epoch, revision);
	return CODE_OK;
}

static const struct flag recover_flags[] = {
	CLI_OUTPUT_FLAG(struct recover_options),
	FLAG_STRINGS(struct recover_options, data_dirs, "dataDir",
		     "Data directory of the surviving node, whose server must be stopped (repeatable with -dry-run)"),
	FLAG_BOOL(struct recover_options, dry_run, "dry-run",
		  "Show the state of each data directory and what may be lost, and change nothing"),
	FLAG_BOOL(struct recover_options, yes, "yes", "Do not ask for confirmation"),
	FLAG_END,
};
const struct cli_command cmd_cluster_recover = { { "cluster recover", recover_flags },
						 sizeof(struct recover_options),
						 run_recover };
