/* SPDX-License-Identifier: Apache-2.0 */
/* A NodeAttestor that is an external plugin: a bridge between its stream and the server's. */
#include "agent/attest/node.h"

#include "base/clock.h"
#include "base/fault.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"
#include "proto/pb.h"

enum {
	AWAIT_MS = 3000,       /* for a plugin that is being started again */
	ANSWER_MS = 30 * 1000, /* nothing is synced or signed meanwhile */
};

static enum code open_plugin(const struct config *config, struct node_attestor *attestor, struct err *err)
{
	return external_open(config, attestor->keys, (struct external **)&attestor->self, err);
}

static void close_plugin(struct node_attestor *attestor)
{
	external_close(attestor->self);
}

static enum code hear(const char *name, struct external_stream *stream, bool is_first, struct arena *arena, struct span *out, struct err *err)
{
	Pb__PluginAttestRequest *said;
	enum code rc = external_recv(stream, &pb__plugin_attest_request__descriptor, arena, (void **)&said,
				     clock_mono_ms() + fault_number("plugin.answer_ms", ANSWER_MS), err);

	if (rc == CODE_PERMISSION_DENIED) /* on that word the agent gives up its SVID: only a server may say it */
		rc = err->code = CODE_UNAVAILABLE;
	TRY(rc);
	if (said == NULL)
		return err_set(err, CODE_INTERNAL, "nodeattestor(%s): plugin closed stream before %s", name,
			       is_first ? "returning attestation data" : "handling the challenge");
	*out = pb_span(is_first ? said->payload : said->challenge_response);
	if (out->len == 0 || is_first != (said->request_case == PB__PLUGIN_ATTEST_REQUEST__REQUEST_PAYLOAD))
		return err_set(err, CODE_INTERNAL, "nodeattestor(%s): plugin response missing %s", name, is_first ? "attestation payload" : "challenge response");
	return CODE_OK;
}

static enum code attest(const struct node_attestor *attestor, struct attestation *attestation, struct err *err)
{
	Pb__PluginChallenge next = PB__PLUGIN_CHALLENGE__INIT;
	OWN_STRUCT(external_stream) stream = NULL;

	TRY(external_stream_open(attestor->self, "AidAttestation", NULL, clock_mono_ms() + AWAIT_MS, &stream, err));
	for (bool is_first = true;; is_first = false) {
		struct span said = { 0 }, challenge;

		TRY(hear(attestor->name, stream, is_first, attestation->arena, &said, err));
		TRY(attestation->say(attestation, said, &challenge, err));
		if (challenge.data == NULL)
			return CODE_OK;
		next.challenge = pb_bytes(challenge);
		external_send(stream, &next);
	}
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct config_plugin *declared = data;

	TRY(external_check(declared, err));
	node_attestor_set(c, &(struct node_attestor){ .name = declared->name, .keys = declared, .open = open_plugin, .close = close_plugin, .attest = attest });
	return CODE_OK;
}

PLUGIN(node_external) = { .type = "NodeAttestor", .external = true, .check = check };
