/* SPDX-License-Identifier: Apache-2.0 */
/* CA keys that are not in this process: signatures come later, from another thread, or never. */
#include "authority/members/answer_members.h"
#include "base/clock.h"
#include "bundle.pb-c.h"
#include "ca/x509.h"
#include "lib/key_home.h"
#include "lib/node.h"
#include "lib/pki.h"
#include "lib/test.h"
#include "peer.pb-c.h"
#include "proto/pb.h"
#include "svid.pb-c.h"

enum { SEVERAL = 5 };

static struct err err;

static struct harness *open_there(struct key_home *home)
{
	struct harness *h = harness_open();

	harness_authorities(h);
	key_home_take(home, h);
	return h;
}

static Pb__MintX509SVIDRequest request_of(struct harness *h)
{
	Pb__MintX509SVIDRequest request = PB__MINT_X509_SVIDREQUEST__INIT;
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN_BUF der = { 0 };

	pki_csr(&der, key, "/O=x", "URI:spiffe://example.org/a", "SHA256");
	request.csr = (ProtobufCBinaryData){ der.len, arena_memdup(h->arena, der.data, der.len) };
	return request;
}

static void check_signed(struct harness *h, const Pb__MintX509SVIDResponse *reply)
{
	OWN_STRUCT(keyring) keyring = keyring_current(h->server->keyring);
	const uint8_t *at = reply->svid->cert_chain[0].data;
	OWN(X509) cert = d2i_X509(NULL, &at, (long)reply->svid->cert_chain[0].len);

	CHECK_NUM(X509_verify(cert, key_public(keyring->x509->key)), 1);
}

static void bundle_is_served(struct harness *h)
{
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;

	CHECK_CODE(harness_call(h, harness_local(), "Bundle.GetBundle", &request, NULL, &err), CODE_OK);
}

TEST(several_wait_at_once_and_the_loop_serves_others)
{
	struct key_home *home = key_home_open();
	struct harness *h = open_there(home);
	Pb__MintX509SVIDRequest request = request_of(h);
	Pb__MintX509SVIDResponse *reply;
	struct call *calls[SEVERAL];

	key_home_hold(home, true);
	for (size_t i = 0; i < SEVERAL; i++)
		calls[i] = harness_begin(h, harness_local(), "SVID.MintX509SVID", &request);
	key_home_await(home, SEVERAL); /* all of one loop */
	bundle_is_served(h);
	key_home_hold(home, false);
	for (size_t i = 0; i < SEVERAL; i++) {
		CHECK_CODE(harness_end(calls[i], (void **)&reply, &err), CODE_OK);
		check_signed(h, reply);
	}
	harness_close(h);
	key_home_close(home);
}

TEST(one_that_never_comes_is_given_up)
{
	struct key_home *home = key_home_open();
	struct harness *h = open_there(home);
	Pb__MintX509SVIDRequest request = request_of(h);

	key_home_hold(home, true);
	key_home_patience(home, 50);
	CHECK_CODE(harness_call(h, harness_local(), "SVID.MintX509SVID", &request, NULL, &err), CODE_INTERNAL);
	CHECK_STR(err.text, "failed to sign X509-SVID: keymanager(home): no signature");
	bundle_is_served(h);
	key_home_patience(home, INT32_MAX);
	key_home_hold(home, false); /* what comes now finds nobody */
	CHECK_CODE(harness_call(h, harness_local(), "SVID.MintX509SVID", &request, NULL, &err), CODE_OK);
	harness_close(h);
	key_home_close(home);
}

TEST(who_has_gone_waits_no_more)
{
	struct key_home *home = key_home_open();
	struct harness *h = open_there(home);
	Pb__MintX509SVIDRequest request = request_of(h);
	struct call *gone, *stays;

	key_home_hold(home, true);
	gone = harness_begin(h, harness_local(), "SVID.MintX509SVID", &request);
	stays = harness_begin(h, harness_local(), "SVID.MintX509SVID", &request);
	key_home_await(home, 2);
	harness_cancel(h, gone);
	CHECK_CODE(harness_end(gone, NULL, &err), CODE_CANCELLED);
	key_home_hold(home, false);
	CHECK_CODE(harness_end(stays, NULL, &err), CODE_OK);
	harness_close(h);
	key_home_close(home);
}

TEST(a_signature_of_something_else_goes_nowhere)
{
	struct key_home *home = key_home_open();
	struct harness *h = open_there(home);
	Pb__MintX509SVIDRequest request = request_of(h);

	key_home_lie(home, true);
	CHECK_CODE(harness_call(h, harness_local(), "SVID.MintX509SVID", &request, NULL, &err), CODE_INTERNAL);
	CHECK(strstr(err.text, "the KeyManager returned a signature that does not match the key") != NULL);
	harness_close(h);
	key_home_close(home);
}

/* --- for other members --- */

static enum code sign_for_member(struct call *call, void *ctx)
{
	OWN_BUF answer = { 0 };
	const struct buf *body = ctx;

	return deputy_sign(call->server, (struct span){ body->data, body->len }, call->arena, &answer, call->err);
}

TEST(members_are_signed_for_too)
{
	struct key_home *home = key_home_open();
	struct harness *h = open_there(home);
	Pb__SignRequest__JWT jwt = PB__SIGN_REQUEST__JWT__INIT;
	Pb__SignRequest request = PB__SIGN_REQUEST__INIT;
	const char *audience[] = { "a" };
	OWN_BUF body = { 0 };

	jwt.spiffe_id = "spiffe://example.org/a";
	jwt.audience = audience;
	jwt.n_audience = 1;
	jwt.ttl_s = 60;
	request.what_case = PB__SIGN_REQUEST__WHAT_JWT;
	request.jwt = &jwt;
	pb_encode(&request, &body);
	CHECK_CODE(harness_run(h, harness_local(), sign_for_member, &body, &err), CODE_OK);
	key_home_leave(home, true); /* another member may: not INTERNAL */
	CHECK_CODE(harness_run(h, harness_local(), sign_for_member, &body, &err), CODE_UNAVAILABLE);
	harness_close(h);
	key_home_close(home);
}

/* --- a node whose keys are there --- */

#define err node_err

TEST(a_node_makes_finds_and_keeps_its_keys_there)
{
	struct key_home *home = key_home_open();
	struct node node = node_new();
	const char *first;

	key_manager_close(node.keys);
	node.keys = key_home_manager(home);
	CHECK_CODE(node_start(&node), CODE_OK);
	first = node_signer(&node);
	node_end(&node);
	CHECK_CODE(node_start(&node), CODE_OK);
	CHECK_STR(node_signer(&node), first);
	node_rotate(&node);
	CHECK_CODE(node_act(&node, "PrepareX509Authority", NULL, NULL), CODE_OK);

	/* While it is away nothing is given up: what cannot be signed now can be later. */
	key_home_leave(home, true);
	CHECK(node_act(&node, "PrepareX509Authority", NULL, NULL) != CODE_OK);
	CHECK_STR(node_signer(&node), first);
	key_home_leave(home, false);
	CHECK_CODE(node_act(&node, "PrepareX509Authority", NULL, NULL), CODE_OK);
	node_free(&node);
	key_home_close(home);
}
