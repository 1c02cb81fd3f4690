/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FUZZ_LOGIN_H
#define TESTS_FUZZ_LOGIN_H

#include "ca/login_keys.h"
#include "lib/harness.h"
#include "proto/pb.h"

#include <stdlib.h>

#define LOGIN_ID "0123456789ab"

static inline void must_apply(struct harness *h, Pb__Command *command)
{
	if (harness_propose(h, command)->code != CODE_OK)
		abort();
}

/* Creates the login that the samples use. Its token's secret is all zeros. */
static inline void add_login(struct harness *h)
{
	Pb__LoginCreate create = PB__LOGIN_CREATE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct login_token_keys keys;

	if (login_token_keys((uint8_t[LOGIN_KEY_LEN]){ 0 }, &keys, NULL) != CODE_OK)
		abort();
	create.id = LOGIN_ID;
	create.name = "fuzz";
	create.lifetime_s = create.token_ttl_s = 86400;
	create.token_public_key = (ProtobufCBinaryData){ LOGIN_KEY_LEN, keys.public_key };
	create.token_proof_key = (ProtobufCBinaryData){ LOGIN_KEY_LEN, keys.proof_key };
	command.kind_case = PB__COMMAND__KIND_LOGIN_CREATE;
	command.login_create = &create;
	must_apply(h, &command);
}

#endif
