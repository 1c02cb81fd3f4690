/* SPDX-License-Identifier: Apache-2.0 */
/* The authorities of a node over its life: first start, restarts with and without keys, rotation by time, by hand, and
 * steps that fail half-way. */
#include "authority/node_report.h"
#include "authority/rotation/inside.h"
#include "authority/sign.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/task.h"
#include "lib/members.h"
#include "lib/node.h"
#include "lib/test.h"
#include "localauthority.pb-c.h"

#include <time.h>

#define err node_err

static const char *node_jwt_signer(struct node *node)
{
	OWN_STRUCT(keyring) keyring = keyring_current(node->h->server->keyring);

	return arena_strdup(node->h->arena, keyring->jwt->kid);
}

static enum code wait_a_turn(struct call *call __attribute__((unused)), void *ctx __attribute__((unused)))
{
	return task_sleep(1);
}

TEST(the_first_start_publishes_before_it_signs)
{
	struct node node = node_new();
	Pb__Bundle *got;

	CHECK_CODE(node_start(&node), CODE_OK);
	got = node_bundle(&node);
	CHECK_NUM(got->n_x509_authorities, 1);
	CHECK_NUM(got->n_jwt_authorities, 1);
	CHECK_NUM(got->sequence_number, 1);
	CHECK_NUM(strlen(node_signer(&node)), 40);
	node_free(&node);
}

TEST(a_restart_with_its_keys_changes_nothing)
{
	struct node node = node_new();
	const char *before;

	CHECK_CODE(node_start(&node), CODE_OK);
	before = node_signer(&node);
	node_end(&node);
	CHECK_CODE(node_start(&node), CODE_OK);
	CHECK_STR(node_signer(&node), before);
	CHECK_NUM(node_bundle(&node)->sequence_number, 1);
	node_free(&node);
}

TEST(a_restart_without_its_keys_makes_new_authorities)
{
	struct node node = node_new();
	const char *before;

	CHECK_CODE(node_start(&node), CODE_OK);
	before = node_signer(&node);
	node_end(&node);
	key_manager_close(node.keys);
	node.keys = node_keys();
	CHECK_CODE(node_start(&node), CODE_OK);
	CHECK(strcmp(node_signer(&node), before) != 0);
	CHECK_NUM(node_bundle(&node)->n_x509_authorities, 2); /* what the old one signed is still good */
	node_free(&node);
}

/* Each step of the first start fails once; the next start succeeds, and signs with what is published. */
TEST(a_start_that_fails_half_way_is_taken_up_by_the_next)
{
	static const char *const points[] = { "rotate.publish", "rotate.activate" };

	for (size_t p = 0; p < 2; p++)
		for (unsigned nth = 1; nth <= 2; nth++) {
			struct node node = node_new();
			OWN_STRUCT(keyring) keyring = NULL;
			Pb__Bundle *got;
			bool published = false;

			fault_arm(points[p], nth);
			CHECK_CODE(node_start(&node), CODE_INTERNAL);
			CHECK(fault_fired());
			fault_disarm();
			CHECK(keyring_current(node.h->server->keyring) == NULL);
			node_end(&node);
			CHECK_CODE(node_start(&node), CODE_OK);
			got = node_bundle(&node);
			keyring = keyring_current(node.h->server->keyring);
			for (size_t i = 0; i < got->n_x509_authorities; i++)
				published |= got->x509_authorities[i]->asn1.len == keyring->x509->cert.len &&
					     memcmp(got->x509_authorities[i]->asn1.data, keyring->x509->cert.data,
						    keyring->x509->cert.len) == 0;
			CHECK(published);
			CHECK_NUM(got->n_x509_authorities, 1);
			CHECK_NUM(got->n_jwt_authorities, 1);
			node_free(&node);
		}
}

TEST(authorities_rotate_by_time_on_restart)
{
	struct node node = node_new();
	const char *first;

	CHECK_CODE(node_start(&node), CODE_OK);
	first = node_signer(&node);
	node_end(&node);
	node_shift(13LL * 3600 * 1000); /* past half: the next one is prepared */
	CHECK_CODE(node_start(&node), CODE_OK);
	CHECK_STR(node_signer(&node), first);
	CHECK_NUM(node_bundle(&node)->n_x509_authorities, 2);
	CHECK_NUM(node_bundle(&node)->n_jwt_authorities, 2);
	node_end(&node);
	node_shift(21LL * 3600 * 1000); /* past five sixths: it signs */
	CHECK_CODE(node_start(&node), CODE_OK);
	CHECK(strcmp(node_signer(&node), first) != 0);
	CHECK_NUM(node_bundle(&node)->n_x509_authorities, 2);
	node_end(&node);
	node_shift(60LL * 3600 * 1000); /* all has ended: a new one, at once */
	CHECK_CODE(node_start(&node), CODE_OK);
	CHECK_NUM(node_bundle(&node)->n_x509_authorities, 3);
	node_free(&node);
}

/* --- clocks that were wrong --- */

#define HOUR_MS (3600LL * 1000)

static void restart_at(struct node *node, int64_t ahead_ms)
{
	if (node->rotation != NULL)
		node_end(node);
	node_shift(ahead_ms);
	CHECK_CODE(node_start(node), CODE_OK);
}

/* Restarts at the very beginning of that second of the wall clock. */
static void restart_in_second(struct node *node, int64_t second)
{
	node_end(node);
	node_shift(0);
	node_shift(second * 1000 - clock_wall_ms());
	CHECK_CODE(node_start(node), CODE_OK);
}

/* With ca_ttl = "1m" the periodic check falls into these seconds, and the next check comes after the CA has expired. */
TEST(a_step_of_the_rotation_is_due_in_the_second_of_its_threshold)
{
	struct node node = node_new();
	OWN_STRUCT(keyring) keyring = NULL;
	const char *first;

	CHECK_CODE(node_start(&node), CODE_OK);
	first = node_signer(&node);
	keyring = keyring_current(node.h->server->keyring);
	restart_in_second(&node, keyring->x509->not_after_s - 12 * 3600);
	CHECK_NUM(node_bundle(&node)->n_x509_authorities, 2);
	restart_in_second(&node, keyring->x509->not_after_s - 4 * 3600);
	CHECK(strcmp(node_signer(&node), first) != 0);
	node_free(&node);
}

static int64_t fast_wall_ms(void *now_ms)
{
	return __atomic_add_fetch((int64_t *)now_ms, 1000, __ATOMIC_RELAXED);
}

static int64_t system_mono_ms(void *ctx __attribute__((unused)))
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Each reading of this clock is in a new second. */
TEST(the_schedule_does_not_depend_on_how_long_signing_takes)
{
	static int64_t now_ms;
	static const struct clock fast = { .wall_ms = fast_wall_ms, .mono_ms = system_mono_ms, .ctx = &now_ms };
	struct node node;
	const struct slot *ca;

	now_ms = clock_wall_ms();
	clock_use(&fast);
	node = (struct node){ .h = harness_open(), .keys = node_keys() };
	node.h->config->ca_ttl_s = 24 * 3600;
	CHECK_CODE(node_start(&node), CODE_OK);
	ca = slots_current(&node.rotation->x509);
	CHECK_NUM(ca->not_after_s - slot_prepare_after_s(ca), 12 * 3600);
	CHECK_NUM(ca->not_after_s - slot_activate_after_s(ca), 4 * 3600);
	node_free(&node);
}

TEST(unused_jwt_keys_do_not_displace_the_report_on_a_key_with_valid_tokens)
{
	struct node node = node_new();
	int64_t expires_at_s = clock_wall_s() + 3600, reported_s = 0;
	const Pb__AuthorityNode *report;

	node_report_jwt_signed("used", expires_at_s);
	for (int i = 0; i < 30; i++)
		node_report_jwt_key_created(arena_printf(node.h->arena, "unused-%d", i));
	report = node_report(node.h->server, node.h->arena);
	for (size_t i = 0; i < report->n_jwt_usage; i++)
		if (strcmp(report->jwt_usage[i]->id, "used") == 0)
			reported_s = report->jwt_usage[i]->tokens_expire_at;
	CHECK_NUM(reported_s, expires_at_s);
	node_free(&node);
}

/* As after a restore: agents cannot know a CA that this start has prepared. */
TEST(a_late_start_signs_with_the_authorities_that_agents_know)
{
	struct node node = node_new();
	const char *ca, *jwt;

	restart_at(&node, 0);
	ca = node_signer(&node);
	jwt = node_jwt_signer(&node);
	restart_at(&node, 21 * HOUR_MS);
	CHECK_NUM(node_bundle(&node)->n_x509_authorities, 2);
	CHECK_STR(node_signer(&node), ca);
	CHECK_STR(node_jwt_signer(&node), jwt);
	node_free(&node);
}

TEST(the_server_svid_lasts_longer_if_the_next_ca_was_prepared_late)
{
	static const struct {
		int64_t earlier_start_h, start_h, before_ca_expiry_h;
	} rows[] = { { 0, 13, 10 }, { 13, 17, 6 }, { 0, 17, 0 }, { 0, 21, 0 }, { 13, 32, 0 } };

	for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
		struct node node = node_new();
		OWN_STRUCT(keyring) keyring = NULL;
		int64_t before_ca_expiry_s;

		restart_at(&node, 0);
		restart_at(&node, rows[i].earlier_start_h * HOUR_MS);
		restart_at(&node, rows[i].start_h * HOUR_MS);
		keyring = keyring_current(node.h->server->keyring);
		before_ca_expiry_s = keyring->x509->not_after_s - keyring->server_not_after_s;
		CHECK_NUM((before_ca_expiry_s + 1800) / 3600, rows[i].before_ca_expiry_h);
		node_free(&node);
	}
}

TEST(what_begins_in_the_future_is_made_anew)
{
	struct node node = node_new();
	OWN_STRUCT(keyring) before = NULL;
	OWN_STRUCT(keyring) after = NULL;

	restart_at(&node, 8 * HOUR_MS);
	CHECK_CODE(sign_check_begun(node.h->server, &err), CODE_OK);
	before = keyring_current(node.h->server->keyring);
	node_shift(0);
	CHECK_CODE(sign_check_begun(node.h->server, &err), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "the X.509 CA is not valid until") != NULL);
	restart_at(&node, 0);
	CHECK_CODE(sign_check_begun(node.h->server, &err), CODE_OK);
	after = keyring_current(node.h->server->keyring);
	CHECK(strcmp(after->x509->id, before->x509->id) != 0);
	CHECK(strcmp(after->jwt->kid, before->jwt->kid) != 0);
	CHECK(after->server_not_before_s <= clock_wall_s());
	node_free(&node);
}

/* Its key has been spared: agents know it, and may not know the other one. */
TEST(the_authority_of_before_signs_again_when_the_clock_is_right_again)
{
	static const int64_t off_ms[] = { 365 * 24 * HOUR_MS, -365 * 24 * HOUR_MS };

	for (size_t i = 0; i < 2; i++) {
		struct node node = node_new();
		const char *first, *kid;

		restart_at(&node, 0);
		first = node_signer(&node);
		kid = node_jwt_signer(&node);
		restart_at(&node, off_ms[i]);
		CHECK(strcmp(node_signer(&node), first) != 0);
		restart_at(&node, off_ms[i]);
		restart_at(&node, 0);
		CHECK_STR(node_signer(&node), first);
		CHECK_STR(node_jwt_signer(&node), kid);
		CHECK_CODE(sign_check_begun(node.h->server, &err), CODE_OK);
		node_free(&node);
	}
}

TEST(a_tainted_authority_does_not_come_back)
{
	struct node node = node_new();
	Pb__AuthorityTaint taint = PB__AUTHORITY_TAINT__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	const char *first;

	restart_at(&node, 0);
	first = node_signer(&node);
	restart_at(&node, 365 * 24 * HOUR_MS);
	taint.trust_domain = node.h->server->td;
	taint.x509_subject_key_id = first;
	command.kind_case = PB__COMMAND__KIND_AUTHORITY_TAINT;
	command.authority_taint = &taint;
	CHECK_NUM(harness_propose(node.h, &command)->code, CODE_OK);
	restart_at(&node, 0);
	CHECK(strcmp(node_signer(&node), first) != 0);
	node_free(&node);
}

/* --- by hand, through the LocalAuthority service --- */

TEST(an_operator_moves_authorities_by_hand)
{
	struct node node = node_new();
	Pb__PrepareX509AuthorityRequest none = PB__PREPARE_X509_AUTHORITY_REQUEST__INIT;
	Pb__PrepareX509AuthorityResponse *prepared;
	const char *first, *second;

	CHECK_CODE(node_start(&node), CODE_OK);
	node_rotate(&node);
	harness_run(node.h, harness_local(), wait_a_turn, NULL, &err);
	first = node_signer(&node);
	CHECK_CODE(node_act(&node, "ActivateX509Authority", "", NULL), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "no authority ID provided");
	CHECK_CODE(node_act(&node, "ActivateX509Authority", first, NULL), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "unexpected authority ID");
	CHECK_CODE(node_act(&node, "TaintX509Authority", first, NULL), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "unable to taint current local authority");
	CHECK_CODE(harness_call(node.h, harness_local(), "LocalAuthority.PrepareX509Authority", &none,
				(void **)&prepared, &err),
		   CODE_OK);
	second = prepared->prepared_authority->authority_id;
	CHECK_CODE(node_act(&node, "TaintX509Authority", second, NULL), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "only Old local authorities can be tainted: unsupported local authority status: PREPARED");
	CHECK_CODE(node_act(&node, "ActivateX509Authority", second, NULL), CODE_OK);
	CHECK_STR(node_signer(&node), second);
	CHECK_CODE(node_act(&node, "ActivateX509Authority", first, NULL), CODE_INTERNAL);
	CHECK_CODE(node_act(&node, "RevokeX509Authority", first, NULL), CODE_INTERNAL);
	CHECK_STR(err.text, "failed to revoke X.509 authority: it is not possible to revoke an untainted root CA");
	CHECK_CODE(node_act(&node, "TaintX509Authority", first, NULL), CODE_OK);
	CHECK(node_bundle(&node)->x509_authorities[0]->tainted);
	CHECK_CODE(node_act(&node, "RevokeX509Authority", first, NULL), CODE_OK);
	CHECK_NUM(node_bundle(&node)->n_x509_authorities, 1);
	node_free(&node);
}

static enum code prepare_and_give_up(struct call *call __attribute__((unused)), void *rotation)
{
	struct authority_answer answer;

	return rotation_ask(rotation, AUTHORITY_X509, AUTHORITY_PREPARE, "", NULL, clock_mono_ms() + 1, &answer, &err);
}

/* Until node_rotate, requests only queue up, as they do behind a KeyManager that hangs. */
TEST(a_queued_request_is_dropped_if_its_caller_has_given_up)
{
	struct node node = node_new();

	CHECK_CODE(node_start(&node), CODE_OK);
	CHECK_CODE(harness_run(node.h, harness_local(), prepare_and_give_up, node.rotation, &err),
		   CODE_DEADLINE_EXCEEDED);
	node_rotate(&node);
	CHECK_CODE(node_act(&node, "PrepareX509Authority", NULL, NULL), CODE_OK);
	CHECK_NUM(node_bundle(&node)->n_x509_authorities, 2);
	node_free(&node);
}

TEST(the_servers_own_svid_leaves_a_tainted_authority)
{
	struct node node = node_new();
	Pb__PrepareX509AuthorityRequest none = PB__PREPARE_X509_AUTHORITY_REQUEST__INIT;
	Pb__PrepareX509AuthorityResponse *prepared;
	struct keyring *before, *after;
	const char *first;

	CHECK_CODE(node_start(&node), CODE_OK);
	node_rotate(&node);
	first = node_signer(&node);
	CHECK_CODE(harness_call(node.h, harness_local(), "LocalAuthority.PrepareX509Authority", &none,
				(void **)&prepared, &err),
		   CODE_OK);
	before = keyring_current(node.h->server->keyring);
	CHECK_CODE(node_act(&node, "ActivateX509Authority", prepared->prepared_authority->authority_id, NULL), CODE_OK);
	after = keyring_current(node.h->server->keyring);
	CHECK(before->server_chain[0].len == after->server_chain[0].len &&
	      memcmp(before->server_chain[0].data, after->server_chain[0].data, after->server_chain[0].len) ==
		      0); /* agents may not know the new one yet */
	keyring_unref(after);
	CHECK_CODE(node_act(&node, "TaintX509Authority", first, NULL), CODE_OK);
	after = keyring_current(node.h->server->keyring);
	CHECK(before->server_chain[0].len != after->server_chain[0].len ||
	      memcmp(before->server_chain[0].data, after->server_chain[0].data, after->server_chain[0].len) != 0);
	keyring_unref(after);
	keyring_unref(before);
	node_free(&node);
}

/* --- when one may be used --- */

/* A member that answers, and has an authority of its own that agents know. */
static struct replica_member member(uint64_t id, bool self)
{
	struct replica_signing signs = { .settled = true, .signs = true };

	return (struct replica_member){
		.id = id,
		.name = "n",
		.self = self,
		.up = true,
		.heard_ms = clock_mono_ms(),
		.x509 = signs,
		.jwt = signs,
	};
}

static enum code prepare(struct call *call __attribute__((unused)), void *ctx)
{
	struct rotation *r = ctx;

	TRY(rotate_prepare(r, &r->x509, slots_next(&r->x509), &err));
	return rotate_prepare(r, &r->jwt, slots_next(&r->jwt), &err);
}

static bool is_propagated(struct rotation *r, struct slots *slots)
{
	struct rotation_facts facts = { 0 };

	return rotate_collect(r, slots, &facts, &err) == CODE_OK && facts.slots[1 - facts.current].is_propagated;
}

/* ABORTED: one of the two. */
static enum code ask_ripe(struct call *call __attribute__((unused)), void *ctx)
{
	struct rotation *r = ctx;
	bool x509 = is_propagated(r, &r->x509), jwt = is_propagated(r, &r->jwt);

	return x509 && jwt ? CODE_OK : x509 || jwt ? CODE_ABORTED : CODE_UNAVAILABLE;
}

static void say_ripe(struct node *node, const char *authority_id)
{
	Pb__AuthorityRipe ripe = PB__AUTHORITY_RIPE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	ripe.node = node->h->server->node;
	ripe.authority_id = authority_id;
	ripe.ripe = true;
	command.kind_case = PB__COMMAND__KIND_AUTHORITY_RIPE;
	command.authority_ripe = &ripe;
	CHECK_NUM(harness_propose(node->h, &command)->code, CODE_OK);
}

TEST(v8_in_a_cluster_an_authority_is_used_when_the_leader_has_said_so)
{
	struct members members = { .facts = { member(1, true), member(2, false) }, .n = 2 };
	struct node node = node_new();

	CHECK_CODE(node_start(&node), CODE_OK);
	CHECK_CODE(harness_run(node.h, harness_local(), prepare, node.rotation, &err), CODE_OK);
	node.h->server->availability = availability_for_test(node.h->server, NODE_LED);
	members_use(&members);
	CHECK_CODE(harness_run(node.h, harness_local(), ask_ripe, node.rotation, &err), CODE_UNAVAILABLE);
	say_ripe(&node, slots_next(&node.rotation->x509)->authority_id);
	CHECK_CODE(harness_run(node.h, harness_local(), ask_ripe, node.rotation, &err), CODE_ABORTED);
	say_ripe(&node, slots_next(&node.rotation->jwt)->authority_id);
	CHECK_CODE(harness_run(node.h, harness_local(), ask_ripe, node.rotation, &err), CODE_OK);
	members_use(NULL);
	availability_close(TAKE(node.h->server->availability));
	node_free(&node);
}
