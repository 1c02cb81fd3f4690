/* SPDX-License-Identifier: Apache-2.0 */
/* The walk along CA handovers. Each refused handover breaks one rule, and differs from an accepted one only in that. */
#include "lib/test.h"

#include "base/span_text.h"
#include "lib/ca_handovers.h"

enum { CAS_MAX = 256 };

static struct arena *arena;
static struct err err;
static struct key *keys[CAS_MAX];
static size_t n_keys;

/* A server's handovers. */
static struct {
	struct span pin;
	Pb__CaHandover *handover;
} served[CAS_MAX];
static size_t n_served, n_requests, fails_after;

static void reset(void)
{
	while (n_keys > 0)
		key_unref(keys[--n_keys]);
	arena_free(arena);
	arena = arena_new();
	n_served = n_requests = 0;
	fails_after = SIZE_MAX;
}

static struct test_ca make_ca(struct ca_plan plan)
{
	struct test_ca ca = test_ca_new(plan, arena);

	keys[n_keys++] = ca.key;
	return ca;
}

#define CA(...) make_ca((struct ca_plan){ __VA_ARGS__ })
#define BUNDLE(sequence, ...)                                                                                          \
	test_bundle(sequence, (struct test_ca[]){ __VA_ARGS__ },                                                       \
		    sizeof(struct test_ca[]){ __VA_ARGS__ } / sizeof(struct test_ca), arena)

static Pb__CaHandover *signed_by(struct test_ca signer, const Pb__Bundle *bundle)
{
	return test_sign(signer.key, test_content(signer, bundle, arena), arena);
}

static struct ca_walk walk_from(const Pb__Bundle *stored, int64_t contact_s, int64_t now_s)
{
	struct ca_walk walk;

	CHECK(ca_walk_begin(&walk, stored, HANDOVER_TD, contact_s, EPOCH_S + now_s, arena));
	return walk;
}

static void check_accepted(struct ca_walk walk, const Pb__CaHandover *handover)
{
	CHECK_CODE(ca_walk_step(&walk, handover, &err), CODE_OK);
}

static void check_refused(struct ca_walk walk, const Pb__CaHandover *handover, const char *cause)
{
	const struct ca_walk before = walk;

	CHECK_CODE(ca_walk_step(&walk, handover, &err), CODE_FAILED_PRECONDITION);
	if (strstr(err.text, cause) == NULL)
		fail_msg("refused for another cause: %s", err.text);
	CHECK(span_equal(walk.pins, before.pins) && walk.sequence_number == before.sequence_number);
}

static void serve(struct test_ca signer, const Pb__Bundle *bundle)
{
	served[n_served].pin = ca_pins_of(BUNDLE(0, signer), arena);
	served[n_served++].handover = signed_by(signer, bundle);
}

static enum code source(void *ctx __attribute__((unused)), const uint8_t pin[CA_PIN_LEN],
			struct arena *scratch __attribute__((unused)), Pb__CaHandover **out, struct err *why)
{
	if (n_requests++ >= fails_after)
		return err_set(why, CODE_DEADLINE_EXCEEDED, "timed out");
	for (size_t i = 0; i < n_served; i++)
		if (memcmp(served[i].pin.data, pin, CA_PIN_LEN) == 0) {
			*out = served[i].handover;
			return CODE_OK;
		}
	return CODE_NOT_FOUND;
}

static bool has_same_roots(const Pb__Bundle *a, const Pb__Bundle *b)
{
	return span_equal(ca_pins_of(a, arena), ca_pins_of(b, arena));
}

TEST(each_type_of_key_signs)
{
	static const enum key_type types[] = { KEY_EC_P256, KEY_EC_P384, KEY_RSA_2048 };

	reset();
	for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
		const struct test_ca old = CA(.type = types[i]);

		CHECK_NUM(ca_handover_until_s(old.cert, HANDOVER_TD), EPOCH_S + DAY_S + ABSENCE_S);
		check_accepted(walk_from(BUNDLE(1, old), 0, 30 * DAY_S), signed_by(old, BUNDLE(2, CA(30 * DAY_S))));
	}
}

TEST(rule_1_needs_a_pinned_signer_its_signature_and_the_trust_domain)
{
	reset();
	const struct test_ca old = CA(0), stranger = CA(0);
	const struct ca_walk walk = walk_from(BUNDLE(1, old), 0, 30 * DAY_S);
	const Pb__Bundle *current = BUNDLE(2, CA(30 * DAY_S));
	Pb__CaHandoverContent content = test_content(old, current, arena);
	Pb__CaHandover *handover = signed_by(old, current);

	check_accepted(walk, handover);
	check_refused(walk, signed_by(stranger, current), "not trusted");
	check_refused(walk, test_sign(stranger.key, content, arena), "signature");
	content.trust_domain = "other.example";
	check_refused(walk, test_sign(old.key, content, arena), "another trust domain");

	/* A signature of the content alone, as another protocol might make it. */
	CHECK_CODE(
		key_sign(old.key, pb_span(handover->content), handover->signature.data, &handover->signature.len, &err),
		CODE_OK);
	check_refused(walk, handover, "signature");
}

TEST(no_changed_byte_is_accepted)
{
	reset();
	const struct test_ca old = CA(0);
	struct ca_walk walk = walk_from(BUNDLE(1, old), 0, DAY_S);
	Pb__CaHandover *handover = signed_by(old, BUNDLE(2, old));

	for (size_t i = 0; i < handover->content.len; i++) {
		handover->content.data[i] ^= 1;
		check_refused(walk, handover, "CA handover");
		handover->content.data[i] ^= 1;
	}
	check_accepted(walk, handover);
}

TEST(rule_2_needs_a_usage_period_that_has_not_ended)
{
	reset();
	const struct test_ca old = CA(0), longer = CA(.ttl_s = 2 * DAY_S), plain = CA(.has_no_period = true),
			     foreign = CA(.trust_domain = "other.example");
	const Pb__Bundle *stored = BUNDLE(1, old, longer, plain, foreign), *current = BUNDLE(2, CA(30 * DAY_S));

	check_accepted(walk_from(stored, 0, DAY_S + ABSENCE_S), signed_by(old, current));
	check_refused(walk_from(stored, 0, DAY_S + ABSENCE_S + 1), signed_by(old, current), "max_absence");
	check_refused(walk_from(stored, 0, HOUR_S), signed_by(plain, current), "not allowed");
	check_refused(walk_from(stored, 0, HOUR_S), signed_by(foreign, current), "not allowed");
}

TEST(rule_3_refuses_a_key_that_had_expired_when_the_newest_root_began)
{
	reset();
	const struct test_ca old = CA(0), later = CA(DAY_S + 60);
	const Pb__CaHandover *handover = signed_by(old, BUNDLE(9, CA(30 * DAY_S)));

	check_accepted(walk_from(BUNDLE(1, old, CA(DAY_S - 60)), 0, 30 * DAY_S), handover);
	check_refused(walk_from(BUNDLE(1, old, later), 0, 30 * DAY_S), handover, "had expired");
	/* A wrong clock has left a root that begins in the future. */
	check_accepted(walk_from(BUNDLE(1, old, CA(365 * DAY_S)), 0, 30 * DAY_S), handover);
	/* Its date has passed since, but the cluster has added a root after it. A foreign root lowers no bound. */
	check_accepted(walk_from(BUNDLE(1, old, CA(2 * DAY_S), CA(12 * HOUR_S)), 0, 30 * DAY_S), handover);
	check_refused(walk_from(BUNDLE(1, old, later, CA(.has_no_period = true)), 0, 30 * DAY_S), handover,
		      "had expired");
}

TEST(rule_3_exposes_a_client_in_contact_for_12_hours_with_any_ca_ttl)
{
	reset();
	const struct test_ca old = CA(.ttl_s = 60 * DAY_S), next = CA(30 * DAY_S, 60 * DAY_S);
	const Pb__CaHandover *handover = signed_by(old, BUNDLE(9, CA(60 * DAY_S)));
	const Pb__Bundle *stored = BUNDLE(1, old, next);
	int64_t limit_s = 60 * DAY_S + 12 * HOUR_S;

	check_accepted(walk_from(stored, EPOCH_S + limit_s, limit_s), handover);
	check_refused(walk_from(stored, EPOCH_S + limit_s + 1, limit_s + 1), handover, "had expired");
	/* No contact is later than the expiry of the last root. */
	check_accepted(walk_from(BUNDLE(1, old), EPOCH_S + 80 * DAY_S, 80 * DAY_S), handover);
	/* A contact in the future is from a wrong clock. */
	check_accepted(walk_from(stored, EPOCH_S + 365 * DAY_S, limit_s), handover);
}

TEST(rule_4_refuses_a_replay)
{
	reset();
	const struct test_ca kept = CA(0), revoked = CA(0), next = CA(HOUR_S);
	struct ca_walk walk = walk_from(BUNDLE(5, kept), 0, DAY_S);

	check_refused(walk, signed_by(kept, BUNDLE(4, kept, revoked)), "sequence number");
	check_refused(walk, signed_by(kept, BUNDLE(5, kept, revoked)), "sequence number");
	CHECK_CODE(ca_walk_step(&walk, signed_by(kept, BUNDLE(8, kept, next)), &err), CODE_OK);
	check_refused(walk, signed_by(kept, BUNDLE(7, kept, revoked)), "sequence number");
	check_accepted(walk, signed_by(kept, BUNDLE(9, next)));
}

TEST(a_step_replaces_the_pins)
{
	reset();
	const struct test_ca kept = CA(0), revoked = CA(0);
	struct ca_walk walk = walk_from(BUNDLE(1, kept, revoked), 0, DAY_S);

	CHECK_CODE(ca_walk_step(&walk, signed_by(kept, BUNDLE(2, kept)), &err), CODE_OK);
	check_refused(walk, signed_by(revoked, BUNDLE(3, revoked)), "not trusted");
}

TEST(some_bundles_begin_no_walk)
{
	struct ca_walk walk;

	reset();
	CHECK(!ca_walk_begin(&walk, NULL, HANDOVER_TD, 0, EPOCH_S, arena));
	CHECK(!ca_walk_begin(&walk, BUNDLE(0, CA(0)), HANDOVER_TD, 0, EPOCH_S, arena));
	CHECK(!ca_walk_begin(&walk, BUNDLE(1, CA(.has_no_period = true)), HANDOVER_TD, 0, EPOCH_S, arena));
	CHECK(!ca_walk_begin(&walk, BUNDLE(1, CA(0)), HANDOVER_TD, 0, EPOCH_S + DAY_S + ABSENCE_S + 1, arena));
}

TEST(ninety_days_of_rotations_take_one_request_for_each_step)
{
	enum { N = 180 };
	struct test_ca cas[N + 1];
	Pb__Bundle *offered;

	reset();
	for (int i = 0; i <= N; i++)
		cas[i] = CA((int64_t)i * 12 * HOUR_S);
	for (int i = 0; i < N; i++)
		serve(cas[i], BUNDLE(2 + i, cas[i], cas[i + 1]));
	offered = BUNDLE(N + 1, cas[N - 1], cas[N]);
	CHECK_CODE(ca_walk_to(walk_from(BUNDLE(1, cas[0]), 0, ABSENCE_S), offered, source, NULL, &err), CODE_OK);
	CHECK(has_same_roots(offered, BUNDLE(0, cas[N - 1], cas[N])));
	CHECK_NUM(n_requests, N);
}

TEST(one_surviving_key_is_enough_and_only_pinned_roots_remain)
{
	reset();
	const struct test_ca survivor = CA(0), lost = CA(60), stale = CA(120), next = CA(30 * DAY_S);
	Pb__Bundle *offered = BUNDLE(9, CA(30 * DAY_S), next);

	serve(stale, BUNDLE(3, survivor, lost, stale));
	serve(survivor, BUNDLE(4, next));
	CHECK_CODE(ca_walk_to(walk_from(BUNDLE(3, survivor, lost, stale), 0, 30 * DAY_S), offered, source, NULL, &err),
		   CODE_OK);
	CHECK(has_same_roots(offered, BUNDLE(0, next)));
}

TEST(a_walk_that_stops_halfway_gives_no_root)
{
	reset();
	const struct test_ca first = CA(0), second = CA(12 * HOUR_S), third = CA(DAY_S);
	const struct ca_walk walk = walk_from(BUNDLE(1, first), 0, 30 * DAY_S);

	CHECK_CODE(ca_walk_to(walk, BUNDLE(3, first, third), source, NULL, &err), CODE_FAILED_PRECONDITION);
	serve(first, BUNDLE(2, second));
	CHECK_CODE(ca_walk_to(walk, BUNDLE(3, third), source, NULL, &err), CODE_FAILED_PRECONDITION);
	serve(second, BUNDLE(3, third));
	fails_after = n_requests + 1;
	CHECK_CODE(ca_walk_to(walk, BUNDLE(3, third), source, NULL, &err), CODE_UNAVAILABLE);
	fails_after = SIZE_MAX;
	CHECK_CODE(ca_walk_to(walk, BUNDLE(3, third), source, NULL, &err), CODE_OK);
}
