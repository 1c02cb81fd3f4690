/* SPDX-License-Identifier: Apache-2.0 */
/* A new epoch: recovery and restore of a data directory without a server (V20). Processes that are killed in the
 * middle: e2e t_backup.py. */
#include "base/log.h"
#include "lib/state.h"
#include "raft/node.h"
#include "raft/offline.h"
#include "raft/replica.h"
#include "store/restore.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define REQUEST(...) (&(struct offline_request){ __VA_ARGS__ })

static struct err err;

__attribute__((constructor)) static void quiet(void)
{
	log_set_level(LOG_PANIC);
}

static void add_members(struct state *s)
{
	uint8_t hash[32] = { 1 }, pins[3] = { 1, 2, 3 };
	Pb__JoinCreate join = PB__JOIN_CREATE__INIT;

	join.hash = (ProtobufCBinaryData){ 32, hash };
	join.expires_at = INT64_C(1) << 40;
	join.uses = 2;
	for (unsigned i = 0; i < 3; i++) {
		Pb__Member member = PB__MEMBER__INIT;
		Pb__ClusterFound found = PB__CLUSTER_FOUND__INIT;
		Pb__JoinRedeem redeem = PB__JOIN_REDEEM__INIT;
		ProtobufCBinaryData pin = { 1, &pins[i] };

		member.name = arena_printf(s->arena, "n%u", i + 1);
		member.node_id = arena_printf(s->arena, "%u1111111-2222-4333-8444-555555555555", i + 1);
		member.n_pins = 1;
		member.pins = &pin;
		found.cluster_id = "c1";
		found.member = redeem.member = &member;
		redeem.hash = join.hash;
		if (i == 0)
			CHECK_NUM(state_do(s, PB__COMMAND__KIND_CLUSTER_FOUND, &found)->code, CODE_OK);
		if (i == 0)
			CHECK_NUM(state_do(s, PB__COMMAND__KIND_JOIN_CREATE, &join)->code, CODE_OK);
		else
			CHECK_NUM(state_do(s, PB__COMMAND__KIND_JOIN_REDEEM, &redeem)->code, CODE_OK);
	}
}

static void fill(struct state *s)
{
	Pb__AgentBan ban = PB__AGENT_BAN__INIT;

	state_add_entries(s, 20);
	state_add_agent(s, "spiffe://example.org/spire/agent/a");
	state_add_agent(s, "spiffe://example.org/spire/agent/b");
	ban.id = "spiffe://example.org/spire/agent/b";
	CHECK_NUM(state_do(s, PB__COMMAND__KIND_AGENT_BAN, &ban)->code, CODE_OK);
	state_add_token(s, "t");
	add_members(s);
}

static void check_agents(struct state *s)
{
	struct agent_record a;

	CHECK_CODE(view_agent(state_view(s), "spiffe://example.org/spire/agent/a", s->arena, &a, &err), CODE_OK);
	CHECK(a.brought_back && strcmp(a.serial, "77") == 0);
	CHECK_CODE(view_agent(state_view(s), "spiffe://example.org/spire/agent/b", s->arena, &a, &err), CODE_OK);
	CHECK(!a.brought_back && a.serial[0] == '\0');
}

static void check_members(struct state *s, uint64_t self, size_t want)
{
	Pb__Member **members;
	size_t n;

	CHECK_CODE(view_members(state_view(s), s->arena, &members, &n, &err), CODE_OK);
	CHECK_NUM(n, want);
	for (size_t i = 0; i < n; i++)
		CHECK_NUM(members[i]->removed, members[i]->id != self);
}

TEST(v20_recovery_begins_an_epoch_in_the_state)
{
	struct restore_place place = { .cluster_id = "c1", .epoch = 2, .term = 9, .member = 2 };
	struct restore_report report;
	Pb__MemberRole role = PB__MEMBER_ROLE__INIT;
	struct store_position triple;
	Pb__Member **members;
	const char *cluster;
	size_t n;
	uint64_t epoch;
	struct state s;

	state_begin(&s);
	fill(&s);
	role.id = 2;
	role.signer = true;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_MEMBER_ROLE, &role)->code, CODE_OK);
	place.index = store_applied(s.store) + 1;
	place.conf = (struct span){ (const uint8_t *)"one", 3 };
	CHECK_CODE(store_recover(s.store, &place, &report, &err), CODE_OK);
	CHECK_NUM(report.marked, 1);
	CHECK_NUM(report.tokens, 1);
	CHECK_NUM(report.members, 2);
	CHECK_NUM(report.entries, 20);
	state_reopen(&s);
	CHECK_CODE(store_position(s.store, s.arena, &triple, &err), CODE_OK);
	CHECK_NUM(triple.index, place.index);
	CHECK_NUM(triple.term, 9);
	CHECK_NUM(triple.conf_index, place.index);
	CHECK_BYTES(triple.conf.data, "one", 3);
	CHECK_CODE(view_cluster(state_view(&s), s.arena, &cluster, &epoch, &err), CODE_OK);
	CHECK(strcmp(cluster, "c1") == 0 && epoch == 2);
	check_agents(&s);
	check_members(&s, 2, 3);
	CHECK_CODE(view_members(state_view(&s), s.arena, &members, &n, &err), CODE_OK);
	CHECK(!members[1]->signer);
	state_check_empty(&s, "token");
	state_check_empty(&s, "join_secret");
	state_check_digest(&s);
	state_end(&s);
}

static bool holds(const char *dir, const char *name, struct arena *arena)
{
	return access(arena_printf(arena, "%s/%s", dir, name), F_OK) == 0;
}

TEST(v20_a_restored_directory_starts_as_a_cluster_of_one)
{
	struct replica_options options = { .trust_domain = "example.org" };
	struct offline_restored made;
	struct snapshot_about about, again;
	struct replica *replica;
	struct node *node;
	const char *file, *dir, *path;
	struct state s, got = { 0 };

	state_begin(&s);
	fill(&s);
	file = state_path(&s, "f.snap");
	dir = state_path(&s, "data");
	CHECK_CODE(snapshot_take(s.path, file, &state_taker, NULL, NULL, s.arena, &about, &err), CODE_OK);
	CHECK_CODE(offline_restore(REQUEST(dir, file, .as = "n3"), s.arena, &made, &err), CODE_OK);
	CHECK_NUM(made.epoch, 2);
	CHECK_NUM(made.revision, about.head->revision + 1);
	CHECK_NUM(made.report.entries, 20);
	CHECK_NUM(made.report.marked, 1);
	CHECK_NUM(made.report.members, 3);
	CHECK_STR(made.name, "n3");
	CHECK(strcmp(made.cluster_id, "c1") != 0);
	CHECK_CODE(offline_restore(REQUEST(dir, file), s.arena, &made, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "already contains server data") != NULL);

	CHECK_CODE(node_open(dir, &node, &err), CODE_OK);
	CHECK_STR(node_id(node), "31111111-2222-4333-8444-555555555555");
	options.data_dir = dir;
	options.node_id = node_id(node);
	CHECK_CODE(replica_start(&options, &replica, &err), CODE_OK);
	path = replica_state_path(replica, s.arena);
	snprintf(got.path, sizeof got.path, "%s", path);
	replica_stop(replica);
	node_close(node);
	got.now_ms = s.now_ms;
	got.arena = arena_new();
	CHECK_CODE(store_open(got.path, "example.org", &got.store, &err), CODE_OK);
	CHECK_CODE(reader_open(got.path, &got.reader, &err), CODE_OK);
	check_agents(&got);
	check_members(&got, 4, 4);
	state_check_digest(&got);
	CHECK(store_stamp_ms(got.store) >= s.now_ms);
	file = state_path(&s, "again.snap");
	CHECK_CODE(snapshot_take(got.path, file, &state_taker, NULL, NULL, s.arena, &again, &err), CODE_OK);
	CHECK_BYTES(again.end->content.data, about.end->content.data, 32);
	state_end(&got);
	state_end(&s);
}

TEST(a_member_that_a_recovery_has_lost_stays_lost_in_a_restore)
{
	struct restore_place place = { .cluster_id = "c1", .epoch = 2, .term = 9, .member = 2 };
	struct restore_report report;
	struct record_source source;
	struct snapshot_about about;
	struct state s, restored;
	Pb__Member **members;
	const char *file;
	size_t n;

	state_begin(&s);
	fill(&s);
	place.index = store_applied(s.store) + 1;
	place.conf = (struct span){ (const uint8_t *)"one", 3 };
	CHECK_CODE(store_recover(s.store, &place, &report, &err), CODE_OK);
	state_reopen(&s);
	file = state_path(&s, "recovered.snap");
	CHECK_CODE(snapshot_take(s.path, file, &state_taker, NULL, NULL, s.arena, &about, &err), CODE_OK);

	state_begin(&restored);
	source = snapshot_records(file);
	place.index++;
	place.epoch++;
	place.member = 4;
	CHECK_CODE(store_restore(restored.store, &source, &place, "41111111-2222-4333-8444-555555555555", "n4", &report,
				 &err),
		   CODE_OK);
	CHECK_NUM(report.members, 1);
	state_reopen(&restored);
	CHECK_CODE(view_members(state_view(&restored), restored.arena, &members, &n, &err), CODE_OK);
	CHECK_NUM(n, 4);
	for (size_t i = 0; i < n; i++)
		CHECK_NUM(members[i]->lost, members[i]->id != 4);
	state_end(&restored);
	state_end(&s);
}

TEST(v20_restore_refuses_by_name)
{
	struct offline_restored made;
	struct snapshot_about about;
	struct node *node;
	const char *file, *dir;
	struct state s;

	state_begin(&s);
	fill(&s);
	file = state_path(&s, "g.snap");
	dir = state_path(&s, "other");
	CHECK_CODE(snapshot_take(s.path, file, &state_taker, NULL, NULL, s.arena, &about, &err), CODE_OK);
	CHECK_CODE(offline_restore(REQUEST(dir, file, .as = "n9"), s.arena, &made, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "the snapshot has no member named 'n9'");
	CHECK(access(dir, F_OK) != 0);
	CHECK_CODE(offline_restore(REQUEST(dir, s.path), s.arena, &made, &err), CODE_INVALID_ARGUMENT);
	CHECK(access(dir, F_OK) != 0);

	/* cut short: refused at a start, begun anew by the next restore */
	CHECK_CODE(node_make(dir, "", &node, &err), CODE_OK);
	CHECK_NUM(strlen(node_id(node)), 36);
	node_close(node);
	CHECK_CODE(node_open(dir, &node, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "did not finish") != NULL);
	CHECK_CODE(offline_restore(REQUEST(dir, file), s.arena, &made, &err), CODE_OK);
	CHECK(holds(dir, "state.db", s.arena) && holds(dir, "raft/vote", s.arena) &&
	      !holds(dir, "node/unfinished", s.arena));
	state_end(&s);
}

TEST(v20_recovery_refuses_by_name)
{
	struct offline_about about;
	struct restore_report report;
	struct offline_restored made;
	struct snapshot_about taken;
	uint64_t epoch, revision;
	const char *file, *dir;
	struct node *node;
	struct state s;

	state_begin(&s);
	fill(&s);
	dir = state_path(&s, "nothing");
	CHECK_CODE(offline_look(dir, s.arena, &about, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "does not contain a member's data") != NULL);
	CHECK(access(dir, F_OK) != 0);
	file = state_path(&s, "h.snap");
	dir = state_path(&s, "one");
	CHECK_CODE(snapshot_take(s.path, file, &state_taker, NULL, NULL, s.arena, &taken, &err), CODE_OK);
	CHECK_CODE(offline_restore(REQUEST(dir, file), s.arena, &made, &err), CODE_OK);
	CHECK_CODE(offline_look(dir, s.arena, &about, &err), CODE_OK);
	CHECK(about.alone && about.n_voters == 1 && about.epoch == 2 && about.last == made.revision);
	CHECK_CODE(offline_recover(dir, s.arena, &report, &epoch, &revision, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "already belongs to a single-node cluster (epoch 2)") != NULL);
	CHECK_CODE(node_open(dir, &node, &err), CODE_OK);
	CHECK_CODE(offline_look(dir, s.arena, &about, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "is in use by another server") != NULL);
	node_close(node);
	state_end(&s);
}
