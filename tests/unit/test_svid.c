/* SPDX-License-Identifier: Apache-2.0 */
/* Every client that authenticates a server, against one table of server certificates. */
#include "agent/sync/silence.c"
#include "agent/sync/uplink.c"
#include "bundle.pb-c.h"
#include "cli/client.h"
#include "federation/poll.h"
#include "lib/fake_grpc.h"
#include "lib/harness.h"
#include "lib/test.h"
#include "proto/pb.h"

#define TD "other.test"
#define ID "spiffe://" TD "/spire/server"
#define UNVERIFIED "x509svid: could not verify leaf certificate: x509: "

static const struct {
	struct fake_svid svid;
	const char *error; /* NULL: it is valid */
} certificates[] = {
	{ { .san = "URI:" ID }, NULL },
	{ { .san = "URI:" ID ",DNS:elsewhere.test" }, NULL },
	{ { .san = "URI:spiffe://" TD "/workload" }, "unexpected ID " },
	{ { .san = "URI:spiffe://third.test/spire/server", .foreign = true }, "unexpected ID " },
	{ { .san = "IP:127.0.0.1" }, "x509svid: could not get leaf SPIFFE ID: certificate contains no URI SAN" },
	{ { .san = "URI:" ID ",URI:" ID "2" },
	  "x509svid: could not get leaf SPIFFE ID: certificate contains more than one URI SAN" },
	{ { .san = "URI:https://" TD "/spire/server" }, "x509svid: could not get leaf SPIFFE ID: scheme is missing" },
	{ { .san = "URI:" ID, .constraints = "CA:TRUE" }, "x509svid: leaf certificate with CA flag set to true" },
	{ { .san = "URI:" ID, .key_usage = "digitalSignature,keyCertSign" },
	  "x509svid: leaf certificate with KeyCertSign key usage" },
	{ { .san = "URI:" ID, .key_usage = "digitalSignature,cRLSign" },
	  "x509svid: leaf certificate with KeyCrlSign key usage" },
	{ { .san = "URI:" ID, .foreign = true }, UNVERIFIED "certificate signed by unknown authority" },
	{ { .san = "URI:" ID, .not_before = "20200101000000Z", .not_after = "20200102000000Z" },
	  UNVERIFIED "certificate has expired or is not yet valid" },
	{ { .san = "URI:" ID, .not_before = "20980101000000Z", .not_after = "20990101000000Z" },
	  UNVERIFIED "certificate has expired or is not yet valid" },
};

static struct fake_grpc *server;
static struct err err;

/* `connect` sets `err`. Unless it is a federation poll, the reason must tell a bad chain from other faults. */
static void check_client(void (*connect)(void *arg), void *arg, bool in_task)
{
	for (size_t i = 0; i < sizeof certificates / sizeof certificates[0]; i++) {
		const char *error = certificates[i].error;

		server = fake_grpc_start("127.0.0.1", fake_svid(&certificates[i].svid));
		err = (struct err){ 0 };
		if (in_task)
			run_in_task(connect, arg);
		else
			connect(arg);
		fake_grpc_stop(server);
		if (error == NULL ? err.code != CODE_OK : err.code == CODE_OK || strstr(err.text, error) == NULL)
			fail_msg("certificate %zu: expected \"%s\", got \"%s\"", i, error ? error : "", err.text);
		if (arg == NULL && error != NULL)
			CHECK_NUM(err.reason == REASON_UNVERIFIED, strstr(error, UNVERIFIED) != NULL);
	}
}

static void connect_command(void *arg __attribute__((unused)))
{
	const struct span root = pb_span(fake_bundle()->x509_authorities[0]->asn1);
	const struct client_options options = { .tcp = server->address, .server_id = ID, .roots = &root, .n_roots = 1 };
	OWN_STRUCT(client) client = NULL;

	client_open(&options, &client, &err);
}

TEST(a_command)
{
	check_client(connect_command, NULL, false);
}

static void connect_channel(void *arg __attribute__((unused)))
{
	const struct svid_trust trust = { .id = ID, .bundle = fake_bundle() };
	const char *address = server->address;
	const struct channel_options options = { .addresses = &address, .n_addresses = 1, .server = &trust };
	OWN_STRUCT(channel) channel = NULL;

	CHECK_CODE(channel_new(&options, &channel, &err), CODE_OK);
	channel_connect(channel, &err);
}

TEST(the_channel_of_a_nested_server_or_a_probe)
{
	check_client(connect_channel, NULL, true);
}

static void connect_agent(void *arg __attribute__((unused)))
{
	static const char *name = "127.0.0.1";
	OWN_STRUCT(arena) texts = arena_new();
	const char *address = arena_printf(texts, "%s:%d", name, server->port);
	struct config_agent agent = { .addresses = { &address, 1 } };
	const struct config config = { .trust_domain = TD, .agent = &agent };
	struct uplink *uplink;

	CHECK_CODE(uplink_new(&config, NULL, &uplink, &err), CODE_OK);
	uplink_set_bundle(uplink, fake_bundle());
	if (uplink_connect(uplink, &err) != CODE_OK && strstr(err.text, "unexpected ID") != NULL)
		CHECK(strstr(err.text, "expected a server of trust_domain " TD) != NULL);
	uplink_free(uplink);
}

TEST(the_agent)
{
	check_client(connect_agent, NULL, true);
}

static struct reader *poll_reader;

static void poll_task(void *poll)
{
	poll_fetch(poll, poll_reader, &err);
}

static void connect_federation(void *arg)
{
	struct harness *h = arg;
	OWN_STRUCT(arena) arena = arena_new();
	struct loop *loop = loop_new_private("test");
	struct poll poll = { .server = h->server,
			     .fetcher = fetcher_new(loop),
			     .arena = arena,
			     .facts = { .td = TD,
					.url = arena_printf(arena, "https://%s/", server->address),
					.endpoint_id = ID,
					.endpoint_bundle = (Pb__Bundle *)fake_bundle() } };

	poll_reader = h->api->reader;
	CHECK(loop_run_task(loop, poll_task, &poll));
	loop_free(loop);
	fetcher_free(poll.fetcher);
	if (server->calls > 0) /* the handshake has succeeded, but the server has no bundle to offer */
		err = (struct err){ 0 };
}

TEST(a_federation_poll)
{
	struct harness *h = harness_open();

	check_client(connect_federation, h, false);
	harness_close(h);
}
