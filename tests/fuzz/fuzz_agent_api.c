/* SPDX-License-Identifier: Apache-2.0 */
/* One call (see call.h) on the agent's public socket, from a process that has an entry. The agent has no server.
 *
 * With the method "Signed", the next two parts are the header and the claims of a JWT-SVID. The target signs that token
 * and has the agent validate it. No other token may be valid, and each connection returns the memory of its quota. */
#include "agent/serve/sockets.h"
#include "agent/sync/uplink.h"
#include "fuzz/call.h"
#include "proto/pb_wire.h"

#include "lib/agent_fixture.h"

static struct sockets sockets;
static const struct key *signer;

REPLACE(uplink_call);
enum code __wrap_uplink_call(struct uplink *uplink, const struct method *method, const void *request,
			     struct arena *memory, void *reply, struct err *why)
{
	(void)uplink, (void)method, (void)request, (void)memory, (void)reply;
	return err_set(why, CODE_UNAVAILABLE, "there is no server");
}

static int64_t real_mono_ms(void *ctx __attribute__((unused)))
{
	return (int64_t)(uv_hrtime() / 1000000);
}

static enum code open_sockets(void *arg __attribute__((unused)))
{
	return sockets_open(&agent, &err);
}

static void stop_agent(void)
{
	loop_stop(loop);
	loop_join(loop);
	loop_free(loop);
}

static void start_agent(void)
{
	static const struct clock clock = { fake_wall_ms, real_mono_ms };
	const struct test_ca *ca;

	agent_fixture_open();
	clock_use(&clock);
	port_open_log();
	CHECK_CODE(open_agent(FORMAT(INSECURE "socket_path = \"%s/port\" allowed_foreign_jwt_claims = [\"team\"]",
				     test_dir()),
			      PLUGINS),
		   CODE_OK);
	ca = new_ca("k");
	signer = pki_signer(ca->key);
	cache_put_bundle(agent.cache, new_bundle(TD, ca));
	cache_put_bundle(agent.cache, new_bundle("other.org", ca));
	cache_put(agent.cache, federated(new_entry("web", FORMAT("unix:uid:%u", geteuid())), "other.org"), 0);
	set_svid(agent.cache, "web", "chain");
	agent.cache->is_known = agent.is_failing = true;
	agent.sockets = &sockets;
	CHECK_CODE(run_task(open_sockets, NULL), CODE_OK);
	loop_start(loop);
	atexit(stop_agent);
}

static void validate_signed(struct span metadata, struct span claims)
{
	struct span header = input_part(&claims);
	OWN_BUF token = { 0 }, request = { 0 };
	uint8_t signature[SIGNATURE_MAX];
	size_t len;

	buf_base64(&token, header.data, header.len, 1);
	buf_put(&token, '.');
	buf_base64(&token, claims.data, claims.len, 1);
	CHECK_CODE(key_sign_jws(signer, buf_span(&token), signature, &len, &err), CODE_OK);
	buf_put(&token, '.');
	buf_base64(&token, signature, len, 1);
	pb_wire_put_text(&request, 1, "audience");
	pb_wire_put_text(&request, 2, buf_text(&token));
	call_exchange(workload_service.name, "ValidateJWTSVID", metadata, buf_span(&request));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct span messages = { data, size }, metadata = input_part(&messages), name = input_until(&metadata, "\n");

	if (signer == NULL)
		start_agent();
	if (input_equal(name, input_text("Signed")))
		validate_signed(metadata, messages);
	for (const struct rpc_service **service = sockets.public.services; *service != NULL; service++)
		for (const struct rpc_method *method = (*service)->methods; method->name != NULL; method++)
			if (input_equal(name, input_text(method->name)) &&
			    call_exchange((*service)->name, method->name, metadata, messages))
				assert(strcmp(method->name, "ValidateJWTSVID") != 0);
	for (int64_t since_ms = clock_mono_ms(); account_used(&sockets.public.total, RESOURCE_BYTES) != 0; usleep(100))
		assert(clock_mono_ms() - since_ms < 200000);
	return 0;
}
