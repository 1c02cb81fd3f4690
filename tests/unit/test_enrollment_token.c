/* SPDX-License-Identifier: Apache-2.0 */
#include "config/enrollment_token.h"
#include "lib/test.h"

static struct err err;
static const char *addresses[ENROLLMENT_ADDRESSES_MAX + 1];
static const struct enrollment_pin pins[ENROLLMENT_PINS_MAX + 1];

static struct enrollment_token token_with(const char *address)
{
	for (size_t i = 0; i <= ENROLLMENT_ADDRESSES_MAX; i++)
		addresses[i] = address;
	return (struct enrollment_token){
		"example.org", "2511ec1c-847e-4b15-b454-1b1e64dda19b", "/host/a", 1800000000, addresses, 1, pins, 1
	};
}

static const char *letters(size_t n, struct arena *arena)
{
	return memset(arena_zalloc(arena, n + 1), 'a', n);
}

static void check_round_trip(const struct enrollment_token *token, struct arena *arena)
{
	struct enrollment_token decoded;
	const char *text;

	CHECK_CODE(enrollment_token_encode(token, arena, &text, &err), CODE_OK);
	CHECK_CODE(enrollment_token_decode(text, arena, &decoded, &err), CODE_OK);
	CHECK_STR(decoded.alias_path, token->alias_path);
	CHECK_NUM(decoded.n_addresses, token->n_addresses);
	CHECK_NUM(decoded.n_pins, token->n_pins);
	CHECK_NUM(decoded.follow, token->follow);
}

static void check_rejected(struct enrollment_token token, const char *cause, struct arena *arena)
{
	const char *text;

	CHECK_CODE(enrollment_token_encode(&token, arena, &text, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, cause) != NULL);
}

TEST(an_enrollment_token_expires_in_the_same_second_as_on_the_servers)
{
	const struct enrollment_token token = token_with("n1:8081");

	CHECK_CODE(enrollment_token_check(&token, "example.org", token.expires_at - 1, &err), CODE_OK);
	CHECK_CODE(enrollment_token_check(&token, "example.org", token.expires_at, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "expired at 2027-01-15T08:00:00Z") != NULL);
}

TEST(an_enrollment_token_says_whether_its_addresses_are_fixed)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct enrollment_token token = token_with("n1:8081");

	for (token.follow = FOLLOW_NEVER; token.follow <= FOLLOW_IF_DIRECT; token.follow++)
		check_round_trip(&token, arena);
	token.follow = FOLLOW_IF_DIRECT;
	token.n_pins = ENROLLMENT_PINS_MAX + 1; /* the limit of release 0.3.0 */
	check_round_trip(&token, arena);
}

TEST(an_enrollment_token_has_limits)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct enrollment_token largest = token_with("n1:8081"), token;

	largest.n_addresses = ENROLLMENT_ADDRESSES_MAX;
	largest.n_pins = ENROLLMENT_PINS_MAX;
	largest.alias_path = arena_printf(arena, "/%s", letters(254, arena));
	check_round_trip(&largest, arena);
	token = largest;
	token.n_addresses++;
	check_rejected(token, "1 to 16 addresses", arena);
	token = largest;
	token.n_pins++;
	check_rejected(token, "1 to 127 pins", arena);
	token = largest;
	token.alias_path = arena_printf(arena, "/%s", letters(255, arena));
	check_rejected(token, "at most 255 characters", arena);
	token_with(arena_printf(arena, "%s:8081", letters(250, arena)));
	check_rejected(largest, "more than 8192 characters", arena);
}
