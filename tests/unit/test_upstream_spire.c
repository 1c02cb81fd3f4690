/* SPDX-License-Identifier: Apache-2.0 */
/* Our side of a server above us: an identity that comes late, changes, or cannot be used; a CA, JWT keys and the bundle
 * from a server that answers, refuses, or is away; an end while something waits. */
#include "authority/upstream_spire.c" /* first: what is in it has names that the tests have, too */

#include "ca/upstream.h"
#include "ca/x509.h"
#include "lib/below.h"
#include "lib/declare.h"
#include "lib/pki.h"
#include "lib/test.h"

#include <arpa/inet.h>
#include <unistd.h>

static struct err err;

struct asked {
	struct below *b;
	int64_t wait_ms;
	const char *kid;
	EVP_PKEY *key;
	struct upstream_minted minted;
	struct upstream_keys published;
};

static struct below open_below(void)
{
	poll_every_ms = 50;
	retry_after_ms = 20;
	return below_open();
}

static enum code mint_task(struct call *call, void *ctx)
{
	struct asked *a = ctx;
	struct upstream *upstream = a->b->config.upstream;
	struct upstream_request request = { .ttl_s = 3600,
					    .deadline_ms = a->wait_ms == 0 ? INT64_MAX : clock_mono_ms() + a->wait_ms };

	TRY(x509_request_ca(pki_signer(a->key), &(struct x509_ca_subject){ 0 }, "example.org", call->arena, &request.csr,
			    call->err));
	return upstream->mint(upstream->self, &request, call->arena, &a->minted, call->err);
}

static enum code ask_for_ca(struct below *b, int64_t wait_ms)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	struct asked a = { .b = b, .wait_ms = wait_ms, .key = key };
	enum code rc = harness_run(b->above->h, harness_local(), mint_task, &a, &err);
	struct span roots[4];

	if (rc != CODE_OK)
		return rc;
	CHECK_NUM(a.minted.n_chain, 1);
	for (size_t i = 0; i < a.minted.n_roots && i < 4; i++)
		roots[i] = (struct span){ a.minted.roots[i]->asn1.data, a.minted.roots[i]->asn1.len };
	CHECK_CODE(upstream_check(pki_signer(key), a.minted.chain, 1, roots, a.minted.n_roots, "example.org", time(NULL), &err),
		   CODE_OK);
	return rc;
}

static enum code publish_task(struct call *call, void *ctx)
{
	struct asked *a = ctx;
	Pb__JWTKey key = PB__JWTKEY__INIT;
	OWN_BUF public = { 0 };

	TRY(key_public_der(a->key, &public, call->err));
	key.public_key = (ProtobufCBinaryData){ public.len, public.data };
	key.key_id = a->kid;
	key.expires_at = clock_wall_s() + 3600;
	return upstream_publish_jwt(a->b->config.upstream, &key, clock_mono_ms() + 10000, call->arena, &a->published,
				    call->err);
}

TEST(a_ca_and_the_bundle_for_who_is_admitted)
{
	struct below b = open_below();

	below_admit(&b, "spiffe://example.org/child");
	CHECK_CODE(ask_for_ca(&b, 0), CODE_OK);
	CHECK_CODE(ask_for_ca(&b, 10000), CODE_OK); /* over the same connection */
	CHECK_NUM(workload_api_headless(b.agent), 0);
	below_close(&b);
}

static void *admit_later(void *arg)
{
	struct below *b = arg;

	while (workload_api_streams(b->agent) == 0)
		nanosleep(&(struct timespec){ .tv_nsec = 1000000 }, NULL);
	workload_api_refuse(b->agent, CODE_PERMISSION_DENIED);
	while (workload_api_streams(b->agent) < 3) /* it tries again */
		nanosleep(&(struct timespec){ .tv_nsec = 1000000 }, NULL);
	below_admit(b, "spiffe://example.org/child");
	return NULL;
}

TEST(an_identity_that_comes_late_is_waited_for)
{
	struct below b = open_below();
	pthread_t thread;

	assert_int_equal(pthread_create(&thread, NULL, admit_later, &b), 0);
	CHECK_CODE(ask_for_ca(&b, 0), CODE_OK);
	pthread_join(thread, NULL);
	below_close(&b);
}

TEST(who_waits_in_vain_is_told_why)
{
	struct below b = open_below();

	workload_api_refuse(b.agent, CODE_PERMISSION_DENIED);
	CHECK_CODE(ask_for_ca(&b, 1), CODE_UNAVAILABLE); /* only now does it look for an identity */
	while (workload_api_streams(b.agent) < 2)
		nanosleep(&(struct timespec){ .tv_nsec = 1000000 }, NULL);
	CHECK_CODE(ask_for_ca(&b, 100), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "unable to request a new Downstream X509CA: rpc error: code = Unavailable desc = no "
			       "X509-SVID received yet from the Workload API at ") == err.text);
	below_close(&b);
}

TEST(an_identity_that_cannot_be_used_is_not)
{
	static const char *const why[] = { "returned no X509-SVID for this server",
					   "trust domain 'other.org'",
					   "do not match",
					   "malformed certificate",
					   "private key is malformed",
					   "cannot parse" };

	for (size_t i = 0; i < sizeof why / sizeof why[0]; i++) {
		struct below b = open_below();
		Pb__WorkloadX509SVID *svid =
			below_svid(&b, i == 1 ? "spiffe://other.org/child" : "spiffe://example.org/child");

		if (i == 2)
			svid->x509_svid_key = below_svid(&b, "spiffe://example.org/child")->x509_svid_key;
		if (i == 3)
			svid->bundle.len = 0;
		if (i == 4)
			svid->x509_svid_key.len /= 2;
		if (i == 5)
			workload_api_give_bytes(b.agent, "\x0a\xff", 2);
		else
			below_give(&b, i == 0 ? NULL : svid);
		CHECK_CODE(ask_for_ca(&b, 1), CODE_UNAVAILABLE);
		while (workload_api_streams(b.agent) < 2)
			nanosleep(&(struct timespec){ .tv_nsec = 1000000 }, NULL);
		CHECK_CODE(ask_for_ca(&b, 50), CODE_UNAVAILABLE);
		if (strstr(err.text, why[i]) == NULL)
			CHECK_STR(err.text, why[i]);
		below_admit(&b, "spiffe://example.org/child");
		CHECK_CODE(ask_for_ca(&b, 10000), CODE_OK);
		below_close(&b);
	}
}

/* The next call goes as who we have become, and back. */
TEST(another_identity_makes_another_connection)
{
	struct below b = open_below();
	enum code rc = CODE_OK;

	below_admit(&b, "spiffe://example.org/child");
	CHECK_CODE(ask_for_ca(&b, 0), CODE_OK);
	below_admit(&b, "spiffe://example.org/web");
	for (int64_t end_ms = clock_mono_ms() + 20000; clock_mono_ms() < end_ms && rc == CODE_OK;)
		rc = ask_for_ca(&b, 10000);
	CHECK_CODE(rc, CODE_INTERNAL);
	CHECK(strstr(err.text,
		     "unable to request a new Downstream X509CA: rpc error: code = PermissionDenied desc = ") ==
	      err.text);
	below_admit(&b, "spiffe://example.org/child");
	for (int64_t end_ms = clock_mono_ms() + 20000; clock_mono_ms() < end_ms && rc != CODE_OK;)
		rc = ask_for_ca(&b, 10000);
	CHECK_CODE(rc, CODE_OK);
	below_close(&b);
}

TEST(a_server_that_is_not_the_one_is_not_called)
{
	struct below b = open_below();
	Pb__WorkloadX509SVID *svid = below_svid(&b, "spiffe://example.org/child");

	harness_authorities(b.above->h); /* another one signs, and the agent's bundle does not have it */
	api_server_rotate(b.above, 600);
	below_give(&b, svid);
	CHECK_CODE(ask_for_ca(&b, 10000), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "authentication handshake failed") != NULL);
	below_admit(&b, "spiffe://example.org/child");
	for (int64_t end_ms = clock_mono_ms() + 20000; ask_for_ca(&b, 10000) != CODE_OK;)
		CHECK(clock_mono_ms() < end_ms);
	CHECK_CODE(ask_for_ca(&b, 10000), CODE_OK);
	below_close(&b);
}

TEST(jwt_keys_go_up_and_all_come_back)
{
	struct below b = open_below();
	OWN(EVP_PKEY) key = pki_key("P-256");
	struct asked a = { .b = &b, .kid = "ours", .key = key };
	bool found = false;

	below_admit(&b, "spiffe://example.org/child");
	CHECK_CODE(harness_run(b.above->h, harness_local(), publish_task, &a, &err), CODE_OK);
	CHECK_NUM(a.published.n, 2);
	for (size_t i = 0; i < 2; i++)
		found |= strcmp(a.published.items[i]->key_id, "ours") == 0;
	CHECK(found);
	a.kid = "";
	CHECK_CODE(harness_run(b.above->h, harness_local(), publish_task, &a, &err), CODE_INTERNAL);
	CHECK_STR(err.text, "failed to push JWT authority: rpc error: code = InvalidArgument desc = invalid JWT "
			    "authority: missing key ID");
	below_close(&b);
}

TEST(a_server_that_is_away_is_said_to_be)
{
	struct below b = open_below();

	below_admit(&b, "spiffe://example.org/child");
	CHECK_CODE(ask_for_ca(&b, 0), CODE_OK);
	api_server_stop(b.above);
	CHECK_CODE(ask_for_ca(&b, 10000), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "connection refused") != NULL);
	below_close(&b);
}

TEST(a_silent_server_does_not_hold_a_request_beyond_its_deadline)
{
	struct below b = open_below();
	struct spire_upstream *plugin = b.config.upstream->self;
	struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	int silent = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	const char *address = plugin->address;
	socklen_t len = sizeof at;

	CHECK(bind(silent, (struct sockaddr *)&at, len) == 0 && listen(silent, 8) == 0);
	CHECK(getsockname(silent, (struct sockaddr *)&at, &len) == 0);
	below_admit(&b, "spiffe://example.org/child");
	CHECK_CODE(ask_for_ca(&b, 0), CODE_OK);
	plugin->address = arena_printf(b.arena, "127.0.0.1:%d", ntohs(at.sin_port));
	CHECK_CODE(ask_for_ca(&b, 100), CODE_DEADLINE_EXCEEDED);
	plugin->address = address;
	CHECK_CODE(ask_for_ca(&b, 0), CODE_OK); /* the abandoned connection attempt is not in the way */
	close(silent);
	below_close(&b);
}

/* --- news --- */

struct heard {
	struct below *b;
	struct wait any;
	unsigned n;
	struct buf last;
	size_t want; /* roots */
};

static void hear(void *ctx, struct span bundle)
{
	struct heard *heard = ctx;

	heard->n++;
	heard->last.len = 0;
	buf_append(&heard->last, bundle.data, bundle.len);
	wait_done(&heard->any);
}

static enum code watch_task(struct call *call, void *ctx)
{
	struct heard *heard = ctx;

	for (;;) {
		Pb__Bundle *bundle = NULL;

		TRY(task_wait(&heard->any, clock_mono_ms() + 10000));
		heard->any.done = false;
		bundle = pb__bundle__unpack(NULL, heard->last.len, heard->last.data);
		CHECK(bundle != NULL);
		if (bundle->n_x509_authorities == heard->want) {
			pb__bundle__free_unpacked(bundle, NULL);
			return CODE_OK;
		}
		pb__bundle__free_unpacked(bundle, NULL);
	}
	(void)call;
}

static enum code begin_watch(struct call *call __attribute__((unused)), void *ctx)
{
	struct heard *heard = ctx;

	upstream_watch(heard->b->config.upstream, loop_self(), hear, heard);
	return CODE_OK;
}

TEST(the_bundle_is_looked_at_again_and_again)
{
	struct below b = open_below();
	struct heard heard = { .b = &b, .want = 1 };

	below_admit(&b, "spiffe://example.org/child");
	CHECK_CODE(harness_run(b.above->h, harness_local(), begin_watch, &heard, &err), CODE_OK);
	CHECK_CODE(harness_run(b.above->h, harness_local(), watch_task, &heard, &err), CODE_OK);
	harness_authorities(b.above->h);
	heard.want = 2;
	CHECK_CODE(harness_run(b.above->h, harness_local(), watch_task, &heard, &err), CODE_OK);
	CHECK(heard.n >= 2);
	below_close(&b);
	buf_done(&heard.last);
}

/* --- the end --- */

static void wait_in_vain(void *arg)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct upstream *upstream = ((struct below *)arg)->config.upstream;
	const struct upstream_request request = { .deadline_ms = INT64_MAX };
	struct upstream_minted minted;

	CHECK_CODE(upstream->mint(upstream->self, &request, arena, &minted, &err), CODE_CANCELLED);
}

static enum code cancel_one(struct call *call __attribute__((unused)), void *ctx)
{
	struct task *task = task_spawn(loop_self(), "in vain", wait_in_vain, ctx);

	TRY(task_sleep(10)); /* it waits by now */
	task_cancel(task);
	return task_sleep(10);
}

TEST(an_end_while_an_identity_is_waited_for)
{
	struct below b = open_below();

	CHECK_CODE(harness_run(b.above->h, harness_local(), cancel_one, &b, &err), CODE_OK);
	below_close(&b);
}

TEST(an_end_without_an_agent)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct config config = { 0 };

	declare_upstream(
		&config, arena,
		"spire { plugin_data { server_address = \"::1\" server_port = 1 workload_api_socket = \"/nonexistent/agent.sock\" } }");
	CHECK_CODE(upstream_open(&config, &err), CODE_OK);
	upstream_close(&config);
	upstream_close(&config);
}
