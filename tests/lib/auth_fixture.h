/* SPDX-License-Identifier: Apache-2.0 */
#ifndef LIB_AUTH_FIXTURE_H
#define LIB_AUTH_FIXTURE_H

/* The states and calls that the tests of authentication and of authorization share. */

#include "api/auth/auth.h"
#include "api/auth/signers.h"
#include "base/clock.h"
#include "entry.pb-c.h"
#include "lib/harness.h"
#include "lib/test.h"
#include "store/state.h"

#include <openssl/sha.h>

#define TD "spiffe://example.org"
#define AGENT TD "/spire/agent/test/a"

/* A fixed start for all certificates, so that their order does not depend on the speed of the test. */
static inline int64_t begun_s(void)
{
	static int64_t s;

	if (s == 0)
		s = clock_wall_s();
	return s;
}

static inline Pb__Outcome *attest_until(struct harness *h, const char *serial, int64_t not_after_s)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__AgentAttest what = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;

	svid.serial = serial;
	svid.not_before = begun_s() - 10;
	svid.not_after = not_after_s;
	what.id = AGENT;
	what.attestation_type = "test";
	what.svid = &svid;
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &what;
	return harness_propose(h, &command);
}

static inline Pb__Outcome *attest(struct harness *h, const char *serial)
{
	return attest_until(h, serial, clock_wall_s() + 3600);
}

static inline void renew_until(struct harness *h, const char *presented, const char *serial, int64_t not_after_s)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__AgentRenew what = PB__AGENT_RENEW__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;

	svid.serial = serial;
	svid.not_before = begun_s();
	svid.not_after = not_after_s;
	what.id = AGENT;
	what.presented = presented;
	what.svid = &svid;
	command.kind_case = PB__COMMAND__KIND_AGENT_RENEW;
	command.agent_renew = &what;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

static inline void renew(struct harness *h, const char *presented, const char *serial)
{
	renew_until(h, presented, serial, clock_wall_s() + 7200);
}

static inline void ban(struct harness *h)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__AgentBan what = PB__AGENT_BAN__INIT;

	what.id = AGENT;
	command.kind_case = PB__COMMAND__KIND_AGENT_BAN;
	command.agent_ban = &what;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

/* Calls the method with an empty request. */
static inline enum code call(struct harness *h, struct caller who, const char *method, struct err *err)
{
	Pb__CountEntriesRequest empty = PB__COUNT_ENTRIES_REQUEST__INIT;

	return harness_call(h, who, method, &empty, NULL, err);
}

static inline void denied(struct harness *h, struct caller who, const char *method, const char *path, int reason)
{
	struct err err = { 0 };
	char text[256];

	CHECK_CODE(call(h, who, method, &err), CODE_PERMISSION_DENIED);
	snprintf(text, sizeof text, "authorization denied for method %s", path);
	CHECK_STR(err.text, text);
	CHECK_NUM(err.reason, reason);
}

/* The server refuses an SVID that its state cannot know, but not finally. */
static inline void unknown(struct harness *h, struct caller who)
{
	struct err err = { 0 };

	CHECK_CODE(call(h, who, "Entry.GetAuthorizedEntries", &err), CODE_UNAVAILABLE);
	CHECK_NUM(err.reason, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED);
}

#define ENTRY "/spire.api.server.entry.v1.Entry/"
#define BUNDLE "/spire.api.server.bundle.v1.Bundle/"

/* This server and another one are members of a cluster. */
static inline void join(struct harness *h)
{
	uint8_t pins[2][32] = { { 1 }, { 2 } }, hash[32] = { 3 };
	ProtobufCBinaryData pin[] = { { 32, pins[0] }, { 32, pins[1] } };
	Pb__Member members[] = { PB__MEMBER__INIT, PB__MEMBER__INIT };
	Pb__ClusterFound found = PB__CLUSTER_FOUND__INIT;
	Pb__JoinCreate create = PB__JOIN_CREATE__INIT;
	Pb__JoinRedeem redeem = PB__JOIN_REDEEM__INIT;
	Pb__Command commands[] = { PB__COMMAND__INIT, PB__COMMAND__INIT, PB__COMMAND__INIT };

	for (int i = 0; i < 2; i++) {
		members[i].name = members[i].node_id = i == 0 ? h->server->node : "node-2";
		members[i].address = members[i].api_address = "127.0.0.1:1";
		members[i].n_pins = 1;
		members[i].pins = &pin[i];
	}
	found.cluster_id = "c";
	found.member = &members[0];
	create.hash = redeem.hash = (ProtobufCBinaryData){ sizeof hash, hash };
	create.expires_at = clock_wall_s() + 60;
	create.uses = 1;
	redeem.member = &members[1];
	commands[0].kind_case = PB__COMMAND__KIND_CLUSTER_FOUND;
	commands[0].cluster_found = &found;
	commands[1].kind_case = PB__COMMAND__KIND_JOIN_CREATE;
	commands[1].join_create = &create;
	commands[2].kind_case = PB__COMMAND__KIND_JOIN_REDEEM;
	commands[2].join_redeem = &redeem;
	for (int i = 0; i < 3; i++)
		CHECK_NUM(harness_propose(h, &commands[i])->code, CODE_OK);
}

static uint8_t anchor[AUTH_ANCHOR_LEN]; /* the hash of the CA certificate in the bundle */

/* Gives this server a CA, in its journal and in the bundle. Returns the CA's ID. */
static inline const char *has_signed(struct harness *h, uint8_t key[AUTH_KEY_LEN])
{
	OWN_STRUCT(keyring) keyring = NULL;

	harness_authorities(h);
	keyring = keyring_current(h->server->keyring);
	harness_journal(h);
	CHECK(signer_key((struct span){ keyring->x509->cert.data, keyring->x509->cert.len }, key));
	SHA256(keyring->x509->cert.data, keyring->x509->cert.len, anchor);
	return arena_strdup(h->arena, keyring->x509->id);
}

#endif
