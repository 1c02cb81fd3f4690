/* SPDX-License-Identifier: Apache-2.0 */
/* The decisions of `ca rotate`: the next step, and whether that step is safe. */
#include "base/fault.h"
#include "base/file.h"
#include "cmd/ca/authorities.h"
#include "cmd/ca/rotation_run.h"
#include "lib/test.h"
#include "proto/pb.h"

#include "agent.pb-c.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

enum { NOW = 1000000, N_NODES = 2 };

struct rotation {
	struct arena *arena;
	Pb__Authorities *all;
	struct rotation_policy policy;
	struct rotation_progress progress;
	struct rotation_agents agents;
	struct rotation_step step;
};

static void answers(struct rotation *r, size_t index)
{
	Pb__AuthorityNode *node = r->all->nodes[index];

	node->error = "";
	node->reports = true;
	node->started_at = node->ca_activated_at = r->all->now;
	node->default_jwt_ttl_s = 300;
	node->bundle_delay_s = 600;
}

static void goes_down(struct rotation *r, size_t index)
{
	Pb__AuthorityNode *node = pb_new(&pb__authority_node__descriptor, r->arena);

	node->name = r->all->nodes[index]->name;
	node->error = "it is unreachable";
	r->all->nodes[index] = node;
}

static struct rotation two_nodes(void)
{
	struct rotation r = { arena_new() };

	r.all = pb_new(&pb__authorities__descriptor, r.arena);
	r.all->now = NOW;
	r.all->bundle_sequence = 7;
	r.all->nodes = arena_alloc(r.arena, N_NODES * sizeof *r.all->nodes);
	for (size_t i = 0; i < N_NODES; i++) {
		r.all->nodes[r.all->n_nodes++] = pb_new(&pb__authority_node__descriptor, r.arena);
		r.all->nodes[i]->name = arena_printf(r.arena, "n%zu", i + 1);
		answers(&r, i);
	}
	return r;
}

/* Only a prepared authority is new. An old authority is tainted. */
static Pb__Authority *add(struct rotation *r, const char *node, Pb__Authority__State state, const char *id)
{
	Pb__Authority *a = pb_new(&pb__authority__descriptor, r->arena);

	a->node = node;
	a->state = state;
	a->id = id;
	a->issued_at = NOW;
	a->revocable = true;
	a->replace = state != PB__AUTHORITY__STATE__PREPARED;
	a->tainted = state == PB__AUTHORITY__STATE__OLD;
	r->all->authorities = arena_grow(r->arena, r->all->authorities, r->all->n_authorities, sizeof a);
	return r->all->authorities[r->all->n_authorities++] = a;
}

static void add_prepared(struct rotation *r, const char *node)
{
	add(r, node, PB__AUTHORITY__STATE__ACTIVE, arena_printf(r->arena, "active-%s", node));
	add(r, node, PB__AUTHORITY__STATE__PREPARED, arena_printf(r->arena, "prepared-%s", node));
}

/* One round of the command, `seconds` after NOW. */
static struct rotation_wait round_at(struct rotation *r, int64_t seconds)
{
	r->all->now = NOW + seconds;
	rotation_policy_update(&r->policy, r->all, r->arena);
	r->step = rotation_next_step(r->all, r->all->authorities[0]->jwt, &(struct strings){ 0 }, r->arena);
	rotation_progress_update(&r->progress, &r->step, r->all, r->arena);
	return rotation_check(&r->policy, &r->progress, &r->step, r->all, &r->agents, r->arena);
}

TEST(a_member_that_stops_answering_does_not_end_the_wait_for_its_bundle_endpoint)
{
	struct rotation r = two_nodes();

	add_prepared(&r, "n1");
	add_prepared(&r, "n2");
	r.all->nodes[1]->bundle_readers = (const char *[]){ "clients of the bundle endpoint" };
	r.all->nodes[1]->n_bundle_readers = 1;
	r.all->nodes[1]->bundle_delay_s = 900;
	CHECK_NUM(round_at(&r, 0).left_s, 900);
	CHECK_NUM(r.step.n, 2);
	goes_down(&r, 1);
	CHECK_NUM(round_at(&r, 899).reason, WAIT_BUNDLE_READERS);
	CHECK_NUM(round_at(&r, 900).reason, WAIT_NOTHING);
	CHECK_NUM(r.step.action, ACTION_ACTIVATE);
	CHECK_NUM(r.step.n, 1);
	arena_free(r.arena);
}

TEST(a_member_that_stops_answering_does_not_end_the_wait_for_its_istio_proxies)
{
	struct rotation r = two_nodes();

	add(&r, "n1", PB__AUTHORITY__STATE__OLD, "old");
	r.all->nodes[1]->istio_ttl_s = 3600;
	CHECK_NUM(round_at(&r, 0).left_s, 3600);
	goes_down(&r, 1);
	CHECK_NUM(round_at(&r, 3599).reason, WAIT_BUNDLE_READERS);
	CHECK_NUM(round_at(&r, 3600).reason, WAIT_NOTHING);
	arena_free(r.arena);
}

TEST(a_reported_token_counts_after_its_node_has_restarted)
{
	struct rotation r = two_nodes();
	Pb__JwtKeyUsage usage = PB__JWT_KEY_USAGE__INIT, *usages[] = { &usage };

	add(&r, "n1", PB__AUTHORITY__STATE__OLD, "old")->jwt = true;
	usage.id = "old";
	usage.tokens_expire_at = NOW + 3600;
	usage.complete = true;
	r.all->nodes[0]->jwt_usage = usages;
	r.all->nodes[0]->n_jwt_usage = 1;
	CHECK_STR(round_at(&r, 0).what, "the JWT-SVIDs of the old keys to expire");
	goes_down(&r, 0);
	CHECK_NUM(round_at(&r, 10).left_s, 3590);
	answers(&r, 0);
	CHECK_NUM(round_at(&r, 3599).reason, WAIT_TOKENS);
	CHECK_NUM(round_at(&r, 3600).reason, WAIT_NOTHING);
	arena_free(r.arena);
}

TEST(a_restart_does_not_extend_the_wait_for_tokens)
{
	struct rotation r = two_nodes();

	add(&r, "n1", PB__AUTHORITY__STATE__OLD, "old")->jwt = true;
	CHECK_NUM(round_at(&r, 0).left_s, 300);
	goes_down(&r, 0);
	CHECK_NUM(round_at(&r, 100).left_s, 200);
	answers(&r, 0);
	CHECK(strstr(round_at(&r, 299).what, "because n1 has restarted") != NULL);
	CHECK_NUM(round_at(&r, 300).reason, WAIT_NOTHING);
	arena_free(r.arena);
}

TEST(the_activation_waits_for_agents_and_then_for_workloads)
{
	struct rotation r = two_nodes();
	struct rotation_agent agent = { "spiffe://example.org/a", "1", NOW + 3600, 6, true };

	add_prepared(&r, "n1");
	r.policy.bundle_wait_s = 10;
	r.agents = (struct rotation_agents){ &agent, 1 };
	CHECK_NUM(round_at(&r, 0).reason, WAIT_AGENTS);
	agent.bundle_sequence = 7;
	r.all->bundle_sequence = 8; /* a later change of the bundle is not needed */
	CHECK_NUM(round_at(&r, 5).reason, WAIT_WORKLOADS);
	CHECK_NUM(round_at(&r, 14).reason, WAIT_WORKLOADS);
	CHECK_NUM(round_at(&r, 15).reason, WAIT_NOTHING);
	arena_free(r.arena);
}

TEST(an_agent_counts_until_its_svid_expires)
{
	CHECK(rotation_agent_counts(&(struct rotation_agent){ .expires_at_s = NOW + 1 }, NOW));
	CHECK(!rotation_agent_counts(&(struct rotation_agent){ .expires_at_s = NOW }, NOW));
	CHECK(rotation_agent_counts(&(struct rotation_agent){ .expires_at_s = NOW, .connected = true }, NOW));
}

static const char *estimate_for(struct rotation *r, size_t n_agents)
{
	struct rotation_agents agents = { arena_alloc(r->arena, n_agents * sizeof *agents.items), n_agents };
	const char *estimate;
	char *text;
	size_t len;
	FILE *out = open_memstream(&text, &len);

	for (size_t i = 0; i < n_agents; i++)
		agents.items[i] = (struct rotation_agent){ .connected = true };
	rotation_print_plan(&(struct rotation_plan){ &r->policy, r->all, agents, .kinds = { true } }, out, r->arena);
	fclose(out);
	estimate = arena_strdup(r->arena, strstr(text, "Estimated time: "));
	free(text);
	return estimate;
}

TEST(the_estimate_grows_with_the_fleet)
{
	struct rotation r = two_nodes();

	add_prepared(&r, "n1");
	CHECK_STR(estimate_for(&r, 100), "Estimated time: 20s\n");
	CHECK_STR(estimate_for(&r, 100000), "Estimated time: 9m30s\n");
	arena_free(r.arena);
}

/* --- the loop --- */

enum { REFUSALS = 10 };

/* A server that refuses each activation. After REFUSALS of them, another client has finished the rotation. */
static struct {
	struct rotation rotation;
	bool prepares_again; /* the other client replaces the prepared CA before each activation */
	unsigned refusals;
	const size_t *n_late; /* the agents that lack the new bundle in each round, until 0 */
} fake;

static Pb__ListAgentsResponse *late_agents(struct arena *arena)
{
	Pb__ListAgentsResponse *page = pb_new(&pb__list_agents_response__descriptor, arena);
	Pb__Agent *agent = pb_new(&pb__agent__descriptor, arena);

	agent->id = pb_new(&pb__spiffeid__descriptor, arena);
	agent->x509svid_expires_at = NOW + 3600;
	page->n_agents = *fake.n_late > 0 ? *fake.n_late++ : 0;
	page->agents = arena_alloc(arena, page->n_agents * sizeof *page->agents);
	for (size_t i = 0; i < page->n_agents; i++)
		page->agents[i] = agent;
	return page;
}

static enum code call_fake(struct cli *cli __attribute__((unused)), struct rpc rpc, struct err *err)
{
	struct rotation *r = &fake.rotation;

	if (strstr(rpc.method, "/ListAgents") != NULL && fake.n_late != NULL) {
		rpc_set_reply(rpc, late_agents(r->arena));
		return CODE_OK;
	}
	if (strstr(rpc.method, "/Activate") == NULL) {
		rpc_set_reply(rpc, rpc.reply_type == r->all->base.descriptor ? (void *)r->all
									     : pb_new(rpc.reply_type, r->arena));
		return CODE_OK;
	}
	if (fake.prepares_again)
		r->all->authorities[1]->id = arena_printf(r->arena, "prepared-%u", fake.refusals);
	if (++fake.refusals == REFUSALS)
		r->all->n_authorities = 0;
	return err_set(err, CODE_INVALID_ARGUMENT, "unexpected authority ID");
}

static enum code carry_out(bool prepares_again, struct err *err)
{
	const Pb__BeginRotationRequest begun = PB__BEGIN_ROTATION_REQUEST__INIT;
	const struct cli_flags flags = { 0 };
	struct rotation *r = &fake.rotation;
	enum code rc;

	fault_number_set("rotation.pause_ms", 0);
	*r = two_nodes();
	add_prepared(r, "n1");
	fake.prepares_again = prepares_again;
	fake.refusals = 0;
	rc = rotation_carry_out(&(struct cli){ r->arena, .flags = &flags, .call = call_fake },
				&(struct rotation_plan){ &r->policy, r->all, .kinds = { true, false } }, &begun, err);
	arena_free(r->arena);
	return rc;
}

TEST(only_repeated_failures_of_the_same_step_end_the_command)
{
	struct err err = { 0 };

	CHECK_CODE(carry_out(true, &err), CODE_OK);
	CHECK_CODE(carry_out(false, &err), CODE_INVALID_ARGUMENT);
	CHECK_NUM(fake.refusals, 3);
}

/* Returns how often the command advises evicting agents. */
static int count_advice(const size_t *n_late)
{
	struct arena *arena = arena_new();
	const char *path = arena_printf(arena, "%s/progress", test_dir()), *text;
	int saved = dup(STDERR_FILENO), fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600), n = 0;
	struct err err = { 0 };
	struct span bytes;
	enum code rc;

	fault_number_set("rotation.repeat_ms", 0);
	fake.n_late = n_late;
	dup2(fd, STDERR_FILENO);
	rc = carry_out(true, &err);
	dup2(saved, STDERR_FILENO);
	close(saved);
	close(fd);
	fake.n_late = NULL;
	CHECK_CODE(rc, CODE_OK);
	CHECK_CODE(file_read(path, arena, &bytes, &err), CODE_OK);
	text = arena_printf(arena, "%.*s", (int)bytes.len, (const char *)bytes.data);
	CHECK(strstr(text, "for 2 of 2 agents") != NULL);
	for (; (text = strstr(text, "evict them")) != NULL; text++)
		n++;
	arena_free(arena);
	return n;
}

TEST(eviction_is_advised_once_and_only_when_the_agents_make_no_progress)
{
	CHECK_NUM(count_advice((const size_t[]){ 4, 3, 2, 1, 0 }), 0);
	CHECK_NUM(count_advice((const size_t[]){ 3, 2, 2, 1, 1, 0 }), 1);
}
