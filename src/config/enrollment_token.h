/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_ENROLLMENT_TOKEN_H
#define CONFIG_ENROLLMENT_TOKEN_H

#include "base/token_text.h"

#include <stdint.h>

/* An enrollment token: a join token, together with all that a new agent needs to find and to verify the servers.
 *
 * The token pins each root CA separately. A hash of the whole trust bundle would stop matching whenever a node prepares
 * a CA. */

enum { ENROLLMENT_ADDRESSES_MAX = 16, ENROLLMENT_PINS_MAX = 127, ENROLLMENT_PIN_LEN = 16 };

struct enrollment_pin {
	uint8_t bytes[ENROLLMENT_PIN_LEN];
};

/* Whether an agent adds the members' addresses to the configured ones. */
enum follow_members {
	FOLLOW_NEVER,
	FOLLOW_ALWAYS,
	FOLLOW_IF_DIRECT, /* only if a configured address is a member's own, and so not that of a load balancer */
};

struct enrollment_token {
	const char *trust_domain;
	const char *join_token; /* a UUID in lowercase */
	const char *alias_path; /* the path of the agent's alias, such as "/host/web1"; "": none */
	int64_t expires_at;
	const char *const *addresses; /* HOST:PORT */
	size_t n_addresses;
	const struct enrollment_pin *pins;
	size_t n_pins;
	enum follow_members follow; /* FOLLOW_IF_DIRECT: the token is from release 0.3.0, which does not say */
};

bool enrollment_is_address(const char *text); /* HOST:PORT, with only the characters of names and IP addresses */

struct enrollment_pin enrollment_pin_of(struct span root_der);
bool enrollment_token_pins(const struct enrollment_token *token, struct span root_der);

/* The result is in the arena. INVALID_ARGUMENT if a field is invalid or too long. */
enum code enrollment_token_encode(const struct enrollment_token *token, struct arena *arena, const char **out,
				  struct err *err);
/* Fails like token_decode. All strings of the result are printable ASCII without quotes, commas or spaces. */
enum code enrollment_token_decode(const char *text, struct arena *arena, struct enrollment_token *out, struct err *err);

/* INVALID_ARGUMENT if the token has expired, or is for another trust domain. */
enum code enrollment_token_check(const struct enrollment_token *token, const char *trust_domain, int64_t now_s,
				 struct err *err);

/* Decodes what an agent was given as its join token. For an ordinary join token, *out is NULL. */
enum code enrollment_token_unwrap(const char *text, struct arena *arena, const struct enrollment_token **out,
				  struct err *err);

#endif
